import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaValues

/// `flotilla fleet ...`: what concerns all nodes at once.
enum FleetCommands {
    static let all = [hold, resume, resetTime]

    private static let hold = Subcommand(
        description: CommandDescription(
            "flotilla fleet hold",
            summary: "Stops all steps, jobs, schedules and services, and waits until the running ones have finished.",
            options: [APIClient.option, .flag("no-wait", "return as soon as the hold is recorded")])
    ) { options in
        let (client, progress) = (APIClient(options), Progress())
        var status = try APIClient.parse(try client.send("POST", "/v1/fleet/hold").body)
        // A busy node may miss an answer.
        var misses = 0
        let start = ContinuousClock.now
        while !options.has("no-wait"),
            let busy = nodes(status["busyNodes"]) ?? (misses < 5 ? nodes(status["unreachableNodes"]) : nil)
        {
            misses = nodes(status["busyNodes"]) == nil ? misses + 1 : 0
            let ids = status["interruptedRuns"]?.elements.compactMap(\.text).prefix(3).joined(separator: ", ")
            progress.update(
                "Waiting for running steps and services on node \(busy)"
                    + (ids.map { "; cut off so far: \($0.printable)" } ?? "")
                    + (start.duration(to: .now) > .seconds(30) ? "; if a step hangs, restart that node" : ""))
            try await Task.sleep(for: .milliseconds(200))
            do { status = try client.get("/v1/fleet/hold") } catch {
                // The operator may have restarted this node to end a step.
                nameRuns(in: status, progress)
                throw error
            }
        }
        guard status["isHeld"] == .bool(true) else { throw CommandError("the fleet was resumed in the meantime") }
        progress.line("The fleet is on hold. It answers reads, and runs nothing until 'flotilla fleet resume'.")
        if let busy = nodes(status["busyNodes"]) {
            progress.line("Steps or services are still finishing on node \(busy).")
        }
        nameRuns(in: status, progress)
        defer { BulkCommands.warnOfRestarts(client) }
        guard let unreachable = nodes(status["unreachableNodes"]) else { return }
        progress.line(
            "Node \(unreachable) did not answer, and stops as soon as it learns of the hold. Its steps may be cut off too."
        )
    }

    private static func nameRuns(in status: JSONValue, _ progress: Progress) {
        let ids = status["interruptedRuns"]?.elements.compactMap(\.text) ?? []
        if !ids.isEmpty {
            progress.line(
                "Steps were cut off, and may have had their effects, in runs such as: \(ids.joined(separator: ", ").printable)"
            )
        }
        if status["omitsRuns"] == .bool(true) {
            progress.line("Too many runs are affected to name them all. Check the other open runs and jobs too.")
        }
        guard ids.contains(where: { !$0.hasPrefix("$job/") }) else { return }
        progress.line(
            "A task, or a step that ignores cancellation, may still be running. Kill its process to end it.")
    }

    private static func nodes(_ list: JSONValue?) -> String? {
        let names = (list?.elements ?? []).map { String(decoding: $0.canonicalBytes, as: UTF8.self) }
        return names.isEmpty ? nil : names.joined(separator: ", ")
    }

    private static let resume = Subcommand(
        description: CommandDescription(
            "flotilla fleet resume", summary: "Ends a hold, such as the one that a restored fleet starts with.",
            options: [APIClient.option])
    ) { options in
        _ = try APIClient(options).send("POST", "/v1/fleet/resume")
        Terminal.writeLine("The fleet is running.")
    }

    private static let resetTime = Subcommand(
        description: CommandDescription(
            "flotilla fleet reset-time",
            summary: "Sets the fleet's time back to the nodes' clocks. Correct the clocks first.",
            options: [APIClient.option])
    ) { options in
        _ = try APIClient(options).send("POST", "/v1/fleet/reset-time", wait: .seconds(600))
        Terminal.writeLine("The fleet's time follows the nodes' clocks again.")
    }
}
