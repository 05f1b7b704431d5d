import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// `--wait`: polls the status until services have settled, or have failed.
struct RolloutWait {
    enum Verdict: Equatable {
        case settled
        /// With what is still to happen.
        case pending(String)
        case failed(String)
    }

    static let options: [CommandDescription.Option] = [
        .flag("wait", "wait until the services are stable; exit with 1 if they fail or are rolled back"),
        .value("timeout", "DURATION", "how long --wait waits (default: 10m)"),
    ]
    static let interval = Duration.milliseconds(250)

    var services: [String]
    /// Services whose instances must have stopped.
    var removed: Set<String> = []
    /// The revision that must stay the current one.
    var blueprint: (name: String, revision: Int64)?
    var failsOnRollback = false

    /// - Returns: nil without `--wait`.
    static func limit(_ options: ParsedOptions) throws(UsageError) -> Duration? {
        guard let text = options.string("timeout") else { return options.has("wait") ? .seconds(600) : nil }
        guard options.has("wait") else { throw options.fail("--timeout needs --wait") }
        guard let limit = DurationText.parse(text) else {
            throw options.fail("--timeout \(text): not a duration such as 30s or 10m")
        }
        return limit
    }

    /// - Throws: `CommandError` unless the services settle in time.
    func run(_ client: APIClient, limit: Duration, isQuiet: Bool) async throws {
        let start = ContinuousClock.now
        var shown = ""
        while true {
            let verdict: Verdict
            do {
                verdict = self.verdict(try client.get("/v1/services"))
            } catch let error as CommandError where error.status ?? 500 >= 500 {
                // The rollout does not depend on this node.
                verdict = .pending(error.description)
            }
            switch verdict {
            case .settled:
                if !isQuiet { Terminal.writeLine("Done.") }
                return
            case .failed(let reason): throw CommandError(reason)
            case .pending(let progress):
                guard start.duration(to: .now) < limit else {
                    throw CommandError("stopped waiting after \(DurationText.text(limit)): \(progress)")
                }
                if !isQuiet, progress != shown { Terminal.writeLine(progress) }
                shown = progress
            }
            try await Task.sleep(for: Self.interval)
        }
    }

    /// - Parameter status: the response to GET /v1/services.
    func verdict(_ status: JSONValue) -> Verdict {
        let all = status["services"]?.elements ?? []
        let ours = all.filter { services.contains($0["name"]?.text ?? "") }
        func name(_ service: JSONValue) -> String { service["name"]?.cell ?? "" }
        func note(_ service: JSONValue) -> String {
            let (own, text) = (name(service), service["note"]?.cell ?? "it was rolled back")
            return text.hasPrefix("\(own): ") || text.hasPrefix("\(own) version ") ? text : "\(own): \(text)"
        }
        let rolledBack = ours.filter { $0["rolledBack"] == true }
        if let blueprint {
            let current = status["blueprints"]?.elements.first { $0["name"]?.text == blueprint.name }
            // Behind a load balancer, this may be another node than the one that applied it.
            guard case .integer(let revision)? = current?["revision"], revision >= blueprint.revision else {
                return .pending("the node does not have revision \(blueprint.revision) of \(blueprint.name)")
            }
            guard revision == blueprint.revision else {
                // An atomic rollback may have removed the failed service, and leaves its reason with the others.
                let noted = all.filter { $0["blueprint"]?.text == blueprint.name && $0["note"] != nil }
                let notes = (rolledBack.isEmpty ? noted : rolledBack).map(note)
                let text = "revision \(blueprint.revision) of \(blueprint.name) was rolled back or replaced"
                return .failed(([text] + notes).joined(separator: "\n"))
            }
        }
        guard ours.count == services.count else { return .failed("the service was removed") }
        if failsOnRollback, let service = rolledBack.first { return .failed(note(service)) }
        var pending: [String] = []
        for service in ours {
            guard let state = service["state"]?.text else { return .failed("--wait needs a newer node") }
            if state == "held" {
                return .failed("the change is stored, and takes effect after 'flotilla fleet resume'")
            }
            let failed = service["instances"]?.elements.first { $0["phase"] == "failed" && $0["current"] == true }
            // Otherwise the rollback is about to follow.
            if let failed, state == "degraded" || state == "rollingBack" {
                return .failed(
                    "\(name(service)) failed on node \(failed["node"]?.cell ?? ""): \(failed["trouble"]?.cell ?? "")")
            }
            guard state != "stable", state != "stopped" else { continue }
            let counts = "\(service["ready"]?.cell ?? "") of \(service["wanted"]?.cell ?? "") ready"
            pending.append("\(name(service)): \(state), \(counts)" + (service["problem"].map { " (\($0.cell))" } ?? ""))
        }
        let stopping = (status["removed"]?.elements ?? []).map(name).filter(removed.contains)
        pending += stopping.map { "\($0): stopping" }
        return pending.isEmpty ? .settled : .pending(pending.joined(separator: "; "))
    }
}
