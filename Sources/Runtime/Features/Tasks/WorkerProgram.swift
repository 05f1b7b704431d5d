import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// `flotilla worker run`: does tasks by programs, whose input is JSON on standard input.
struct WorkerProgram: Sendable {
    /// The commands of the tasks, by their names.
    var commands: [String: String]
    var worker: TaskWorker
    var concurrency: Int
    var limits = ChildProgram.Limits()
    /// The time from a program's SIGTERM to its SIGKILL.
    var killAfter: Duration = .seconds(5)
    /// Nil runs programs as this one runs.
    var sandbox: Sandbox?
    /// How long tasks may go on once the worker is to end.
    var patience: Duration = .seconds(30)
    /// Whether the fleet reassigns the tasks as soon as this worker's connection closes.
    var isWatched = true
    let connection: WorkerConnection

    /// How long a worker that is to end tries to tell of a task.
    private static let farewellTime: Duration = .seconds(5)
    /// An exit status that says that another attempt is of no use: `EX_DATAERR` of sysexits.h.
    static let uselessStatus: Int32 = 65

    /// What is done now, and what is left for more.
    private struct Work: Sendable {
        /// Fulfilled where nobody waits for the task any more, by its token.
        var running: [String: Promise<Void>] = [:]
        var resources: [String: Int]
    }

    /// Until the process is told to end, and what has begun is done or given back.
    func run() async throws {
        _ = try await connection.post("/v1/workers", profile(worker, ["id": .string(worker.id)]))
        Terminal.writeLine("\(worker.name) runs \(worker.tasks.joined(separator: ", ")) from queue \(worker.queue).")
        let work = Lock(Work(resources: worker.resources))
        let (tasks, inbox) = AsyncStream.makeStream(of: GivenTask.self)
        let (failure, freed) = (Lock<(any Error)?>(nil), Bell())
        await withDiscardingTaskGroup { group in
            group.addTask { await beat(work) }
            if isWatched { group.addTask { await connection.watch(worker) } }
            group.addTask {
                do {
                    try await TerminationSignals.cancelling { try await takeTasks(work, freed) { inbox.yield($0) } }
                } catch {
                    if !(error is CancellationError) { failure.withLock { $0 = error } }
                }
                await takeBackQuestions()
                inbox.finish()
            }
            await withDiscardingTaskGroup { running in
                for await task in tasks {
                    running.addTask {
                        await perform(task, work)
                        freed.ring()
                    }
                }
                group.addTask {
                    do { try await Task.sleep(for: patience) } catch { return }
                    for task in work.withLock({ Array($0.running.values) }) { task.fulfill(()) }
                }
            }
            group.cancelAll()
        }
        if let failure = failure.withLock({ $0 }) { throw failure }
    }

    private func takeTasks(
        _ work: Lock<Work>, _ freed: Bell, _ begin: @escaping @Sendable (GivenTask) -> Void
    ) async throws {
        var rings = freed.rings.makeAsyncIterator()
        while true {
            try Task.checkCancellation()
            let now = current(work)
            guard now.slots > 0 else {
                _ = await rings.next()
                continue
            }
            // What the worker has may be more soon: the question says only what it is now.
            let wait: Duration = now.resources == worker.resources ? .seconds(20) : .seconds(1)
            let path = "/v1/workers/\(worker.id)/poll?wait=\(wait.components.seconds)s"
            let answer = try await connection.post(path, profile(now), wait: wait, isPoll: true)
            for document in answer.members["tasks"]?.elements ?? [] {
                let task = GivenTask(document)
                work.withLock { work in
                    work.running[task.token] = Promise()
                    for (name, amount) in task.resources { work.resources[name, default: 0] -= amount }
                }
                begin(task)
            }
        }
    }

    /// What this worker has asked last may still be answered, and nobody would hear it.
    private func takeBackQuestions() async {
        await withDiscardingTaskGroup { group in
            let asked = Promise<Void>()
            group.addTask {
                // Without slots.
                _ = try? await connection.post("/v1/workers/\(worker.id)/poll", profile(worker), isPoll: true)
                asked.fulfill(())
            }
            group.addTask {
                try? await Task.sleep(for: Self.farewellTime)
                asked.fulfill(())
            }
            try? await asked.wait()
            group.cancelAll()
        }
    }

    private func current(_ work: Lock<Work>) -> TaskWorker {
        work.withLock { work in
            var worker = worker
            (worker.running, worker.slots) = (work.running.count, max(0, concurrency - work.running.count))
            worker.resources = work.resources
            return worker
        }
    }

    private func profile(_ worker: TaskWorker, _ more: [String: JSONText] = [:]) -> JSONText {
        .object(
            [
                "name": .string(worker.name), "queue": .string(worker.queue),
                "tasks": .array(worker.tasks.map(JSONValue.string)), "slots": .integer(Int64(worker.slots)),
                "running": .integer(Int64(worker.running)),
                "labels": .object(worker.labels.mapValues(JSONValue.string)),
                "resources": .object(worker.resources.mapValues { .integer(Int64($0)) }),
            ], more)
    }

    /// Says that the worker and its tasks go on, and ends those that nobody waits for.
    private func beat(_ work: Lock<Work>) async {
        while true {
            do {
                try await Task.sleep(for: OwnerTasks.beatInterval)
                let tokens = work.withLock { Array($0.running.keys) }
                guard !tokens.isEmpty else { continue }
                let assignments = tokens.map { JSONText.object(["token": .string($0)]) }
                let answer = try await connection.post(
                    "/v1/workers/\(worker.id)/heartbeat", profile(current(work), ["assignments": .array(assignments)]),
                    limit: OwnerTasks.beatInterval)
                for token in answer.members["cancel"]?.elements ?? [] {
                    let text = try token.value.text ?? ""
                    work.withLock { $0.running[text] }?.fulfill(())
                }
            } catch is CancellationError {
                return
            } catch {
                connection.warn("a heartbeat failed: \(error)")
            }
        }
    }

    // MARK: One task

    private func perform(_ task: GivenTask, _ work: Lock<Work>) async {
        guard let isToEnd = work.withLock({ $0.running[task.token] }) else { return }
        defer {
            work.withLock { work in
                work.running[task.token] = nil
                for (name, amount) in task.resources { work.resources[name, default: 0] += amount }
            }
        }
        let told = Promise<Void>()
        // Nil where it was ended early.
        let answer = await withTaskGroup(of: [String: JSONText]?.self) { group in
            group.addTask { await outcome(of: task) }
            group.addTask {
                try? await isToEnd.wait()
                return nil
            }
            let first = await group.next() ?? nil
            group.cancelAll()
            return first
        }
        await withDiscardingTaskGroup { group in
            group.addTask {
                do {
                    try await report(.object(answer ?? ["released": .bool(true)]), of: task)
                } catch {
                    // Where it was ended early, nobody may wait for it.
                    if answer != nil { Terminal.writeLine("\(task.name): \(error)", to: .error) }
                }
                told.fulfill(())
            }
            group.addTask {
                do { try await isToEnd.wait() } catch { return }
                try? await Task.sleep(for: Self.farewellTime)
                told.fulfill(())
            }
            try? await told.wait()
            group.cancelAll()
        }
    }

    /// Reports an outcome, or else why it cannot be recorded. Silence would have the task run again.
    private func report(_ outcome: JSONText, of task: GivenTask) async throws {
        let (path, limit) = ("/v1/tasks/\(task.token)", HTTPServerLimits().bodyBytesMax)
        var reason = "the result is too large: it takes \(outcome.bytes.count) bytes as JSON"
        do {
            if outcome.bytes.count <= limit {
                _ = try await connection.post(path, outcome)
                return
            }
        } catch let error as CommandError where [400, 413, 422].contains(error.status) {
            reason = "the node refused the result: \(error)"
        }
        _ = try await connection.post(path, .object(Self.refusal(reason)))
    }

    private static func refusal(_ reason: String) -> [String: JSONText] {
        ["failure": .object(["type": .string("ResultRefused"), "message": .string(reason), "retryable": .bool(false)])]
    }

    /// The outcome of a program that has succeeded. What is not JSON is text.
    static func outcome(printing output: [UInt8]) -> [String: JSONText] {
        do throws(JSONError) {
            return ["output": try JSONText(verbatim: output)]
        } catch {
            // A document with a duplicate key or a huge integer must not silently become a string.
            let isDocument = output.first { $0 > 0x20 }.map("{[".utf8.contains) == true
            if isDocument, error.code != .syntax { return refusal("the result cannot be recorded: \(error.message)") }
            return [
                "output": .string(String(String(decoding: output, as: UTF8.self).trimmingSuffix(while: \.isNewline)))
            ]
        }
    }

    private func outcome(of task: GivenTask) async -> [String: JSONText]? {
        let shell = ["/bin/sh", "-c", commands[task.name] ?? "exit \(Self.uselessStatus)"]
        let variables: [String: String?] = [
            "FLOTILLA_TASK": task.name, "FLOTILLA_ATTEMPT": "\(task.attempt)",
            "FLOTILLA_IDEMPOTENCY_KEY": task.idempotencyKey,
            // The worker's own permission is not its programs'.
            CallerToken.environmentName: nil,
        ]
        do {
            // A shell's `read` fails on a line without a newline.
            let end = try await ChildProgram.run(
                sandbox?.words(around: shell) ?? shell, input: task.input.bytes + [UInt8(ascii: "\n")],
                environment: variables.merging(sandbox?.environment ?? [:]) { own, _ in own }, limits: limits,
                grace: killAfter, linger: .seconds(3))
            guard end.limit == nil, end.status == 0 else { return ["failure": failure(end)] }
            // Released programs succeed in both cases, and their results may not matter.
            if end.mayLackOutput {
                Terminal.writeLine(
                    "\(task.name): the result may be incomplete, because a background process that held the output was "
                        + "stopped; wait for that process, or redirect its output", to: .error)
            }
            if String(validating: end.output, as: UTF8.self) == nil {
                Terminal.writeLine(
                    "\(task.name): the output is not UTF-8, so its invalid bytes become U+FFFD", to: .error)
            }
            return Self.outcome(printing: end.output)
        } catch is CancellationError {
            return nil
        } catch {
            return ["failure": .object(["type": .string("NotStarted"), "message": .string("\(error)")])]
        }
    }

    private func failure(_ end: ChildProgram.End) -> JSONText {
        let words = String(decoding: end.errors, as: UTF8.self).trimmingSuffix(while: \.isNewline)
        let (type, reason): (String, String) =
            if let limit = end.limit {
                ("LimitExceeded", "it exceeded its limit of \(limits.text(of: limit))")
            } else if let signal = end.signal {
                ("Signal", "it was killed by signal \(signal)")
            } else {
                ("ExitStatus", "it exited with \(end.status ?? 0)")
            }
        return .object([
            "type": .string(type), "message": .string(words.isEmpty ? reason : "\(reason): \(words)"),
            "retryable": .bool(end.status != Self.uselessStatus),
        ])
    }
}

extension ChildProgram.Limits {
    fileprivate func text(of limit: ChildProgram.Limit) -> String {
        switch limit {
        case .time: "time, \(time ?? .zero)"
        case .processor: "CPU time, \(processor ?? .zero)"
        case .memory: "memory, \((memory ?? 0) >> 20) MiB"
        case .output: "output, \(output >> 20) MiB"
        }
    }
}

extension StringProtocol {
    fileprivate func trimmingSuffix(while isLeftOut: (Character) -> Bool) -> SubSequence {
        var end = endIndex
        while end > startIndex, isLeftOut(self[index(before: end)]) { formIndex(before: &end) }
        return self[..<end]
    }
}

/// A task as a node gave it.
private struct GivenTask: Sendable {
    var token: String
    var name: String
    var input: JSONText
    var attempt: Int64
    var idempotencyKey: String
    var resources: [String: Int]

    init(_ document: JSONText) {
        let members = document.members
        func value(_ name: String) -> JSONValue { (try? members[name]?.value) ?? .null }
        token = value("token").text ?? ""
        name = value("task").text ?? ""
        input = members["input"] ?? .null
        attempt = if case .integer(let number) = value("attempt") { number } else { 1 }
        idempotencyKey = value("idempotencyKey").text ?? ""
        resources = [:]
        if case .object(let amounts) = value("resources") {
            for case (let key, .integer(let amount)) in amounts { resources[key] = Int(amount) }
        }
    }
}
