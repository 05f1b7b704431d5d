import FlotillaIO
import FoundationEssentials

/// `flotilla-bench backup`: the size and time of a backup, and what it costs the steps that run meanwhile.
enum BackupBenchmark {
    static let command = CommandDescription(
        "flotilla-bench backup",
        summary: "Backs up three nodes under load, and compares the latency of steps with and without backups.",
        options: [
            .value("workflows", "N", "how many open runs the fleet has (default: 100000)"),
            .value("rounds", "N", "how often the load runs with and without backups, in turns (default: 5)"),
            reportOption,
        ] + HarnessOptions.all)

    static func run(_ options: ParsedOptions) async throws {
        let count = try options.number("workflows", in: 1...10_000_000) ?? 100_000
        let rounds = try options.number("rounds", in: 1...100) ?? 5
        let executable = try HarnessOptions.executable(options)
        try await withReport(
            "backup", options, parameters: ["workflows": "\(count)"],
            conditions: [
                "3 node processes with default settings, fsync on a majority",
                "\(BackupRounds.callers) workflows of \(BackupRounds.steps) steps; backups follow each other without a pause",
            ]
        ) { recorder in
            try await withCluster("backup", options: options) { cluster, directory in
                let load = EngineLoad(cluster: cluster, recorder: recorder, name: "filling")
                try await load.start(count, prefix: "open") { _ in EngineLoad.input(naps: 1, milliseconds: 86_400_000) }
                recorder.progress.update("the runs leave memory")
                try await Task.sleep(for: .seconds(10))
                try await BackupRounds(load: load, executable: executable, directory: directory).measure(rounds)
            }
        }
    }
}

private struct BackupRounds {
    static let callers = 16
    static let steps = 1_000

    let load: EngineLoad
    let executable: String
    let directory: String

    private var file: String { "\(directory)/backup" }

    func measure(_ rounds: Int) async throws {
        for round in 1...rounds {
            load.recorder.progress.update("round \(round) of \(rounds)")
            let alone = try await stepP99(prefix: "alone-\(round)")
            let isOver = Lock(false)
            async let backups: Void = backUp { isOver.withLock { $0 } }
            let beside = try await stepP99(prefix: "beside-\(round)")
            isOver.withLock { $0 = true }
            try await backups
            load.recorder.add(alone, "step p99 without backups, ms")
            load.recorder.add(beside, "step p99 during backups, ms")
            load.recorder.add(beside / alone, "step p99, during backups to without")
        }
        load.recorder.add(try await seconds(of: "verify", file), "verify, s")
        load.recorder.add(try await seconds(of: "restore", file, "--data", "\(directory)/restored"), "restore, s")
    }

    private func backUp(until isOver: @Sendable () -> Bool) async throws {
        let address = await load.cluster.api(2).address
        repeat {
            try? FileManager.default.removeItem(atPath: file)
            load.recorder.add(try await seconds(of: "create", file, "--http", address), "backup under load, s")
            load.recorder.add(Double(try PosixFileSystem().open(file, create: false).size) / 1_048_576, "backup, MiB")
        } while !isOver()
    }

    private func seconds(of words: String...) async throws -> Double {
        let (log, begin) = ("\(directory)/command.log", ContinuousClock.now)
        let process = try ChildProcess(path: executable, arguments: ["backup"] + words, environment: [:], log: log)
        guard await process.wait(limit: .seconds(600)) == .exited(0) else {
            throw BenchError("flotilla backup \(words[0]) failed: \(try readText(log))")
        }
        return (ContinuousClock.now - begin).milliseconds / 1_000
    }

    /// - Returns: the median of the workflows' own p99, in milliseconds.
    private func stepP99(prefix: String) async throws -> Double {
        struct Output: Decodable, Sendable { var latencyP99: UInt64 }
        let (api, ids) = (await load.cluster.api(1), (0..<Self.callers).map { "\(prefix)-\($0)" })
        for id in ids {
            let answer = try await api.start(type: "benchmark_steps", id: id, input: #"{"steps":\#(Self.steps)}"#)
            guard answer.status == 201 else { throw BenchError("a start failed: \(answer.problem)") }
        }
        var latencies: [UInt64] = []
        for id in ids {
            guard let output = try await api.result(of: id, wait: .seconds(60), as: Output.self) else {
                throw BenchError("\(id) does not complete")
            }
            latencies.append(output.latencyP99)
            // Otherwise each round's backup would be larger.
            _ = try await api.delete("/v1/workflows/\(id)")
        }
        return Double(Statistics.median(latencies) ?? 0) / 1e6
    }
}
