package import FlotillaAPI
package import FlotillaIO
package import FlotillaRuns
import FlotillaValues

extension Subcommand {
    /// Lets a command about one workflow take `--all` and a filter instead of the ID.
    /// - Parameter action: nil for a move.
    package func withAll(_ action: BulkAction?) -> Subcommand {
        let flag = CommandDescription.Option.flag("internal", "also the runs of jobs, schedules and bulk operations")
        return withAll(action, of: .workflows, filter: FilterOptions.all + [flag]) {
            try FilterOptions.query($0) + [("internal", $0.has("internal") ? "1" : nil)]
        }
    }

    /// - Parameter query: turns the options of `filter` into the request's parameters.
    package func withAll(
        _ action: BulkAction?, of subject: BulkRequest.Subject, filter: [CommandDescription.Option],
        query: @escaping @Sendable (ParsedOptions) throws -> [(String, String?)]
    ) -> Subcommand {
        let noun = subject == .jobs && action == .prune ? "finished jobs" : subject.rawValue
        let all = CommandDescription.Option.flag("all", "instead of an ID: all \(noun) that match the filter")
        let own = description.options.map(\.name)
        let added = ([all] + filter + BulkCommands.options + [SharedOptions.json]).filter { !own.contains($0.name) }
        let shared =
            ["all", "reason", "accept", "value", "to-version", "to-build", "json", APIClient.option.name]
            + filter.map(\.name)
        let arguments = description.arguments
        var command = self
        command.description.arguments[0] = "[ID]"
        command.description.options += added.under("Bulk operation")
        command.run = { [run] options in
            guard options.has("all") else {
                if let option = added.first(where: { options.has($0.name) }) {
                    throw options.fail("--\(option.name) requires --all")
                }
                if let missing = arguments.dropFirst(options.arguments.count).first, !missing.hasPrefix("[") {
                    throw options.fail("\(missing) is missing")
                }
                return try await run(options)
            }
            guard options.arguments.count < arguments.count else { throw options.fail("specify either an ID or --all") }
            if let name = own.first(where: { options.has($0) && !shared.contains($0) }) {
                throw options.fail("--\(name) and --all are mutually exclusive")
            }
            // An empty value is usually an unset variable, and must not select everything.
            for option in filter where option.placeholder != nil {
                let parts = options.string(option.name)?.split(separator: ",", omittingEmptySubsequences: false) ?? []
                let isList = option.name == "status" || option.name.hasPrefix("attribute")
                if parts == [""] || (isList && parts.contains("")) {
                    throw options.fail("--\(option.name) has an empty value")
                }
            }
            try BulkStart(action: action, subject: subject, query: query(options), options: options).run()
        }
        return command
    }
}

/// Counts, asks, starts an operation and follows it.
private struct BulkStart {
    /// Nil for a move.
    let action: BulkAction?
    let subject: BulkRequest.Subject
    let query: [(String, String?)]
    let options: ParsedOptions

    func run() throws {
        let name = action?.rawValue ?? BulkRequest.moveVerb
        let (client, path) = (APIClient(options), "/v1/bulk/\(subject)/\(name)")
        var body = action == nil ? try WorkflowTarget.body(options) : [:]
        body["all"] = true
        body["reason"] = options.string("reason").map(JSONValue.string)
        if action == .resume, subject == .workflows, options.has("accept") { body["accept"] = true }
        body["rate"] = try options.number("rate", in: 1...Int64(BulkRequest.rateMax)).map(JSONValue.integer)
        body["signal"] = options.arguments.first.map(JSONValue.string)
        let value = action == .signal ? ["value": try SharedOptions.input(options, "value")] : [:]

        let count = try client.get(path, query: query)
        let number = count["count"]?.cell ?? "0"
        let verb = action == .prune ? "delete" : name
        let what = "\(verb) \(number) \(number == "1" ? String(subject.rawValue.dropLast()) : subject.rawValue)"
        let unavailable = count.unavailableParts
        if subject == .jobs, [.cancel, .pause, .resume].contains(action), !options.has("json") {
            Terminal.writeLine(
                "note: --all does not \(action == .resume ? verb : "stop") recurring jobs; see 'flotilla job list --recurring', and \(verb) each by its ID",
                to: .error)
        }
        if [.cancel, .terminate, .pause].contains(action) { BulkCommands.warnOfRestarts(client) }
        if options.has("dry-run") || number == "0" {
            if options.has("json") {
                Terminal.writeJSON(count)
            } else {
                Terminal.writeLine(options.has("dry-run") ? "This would \(what)." : "No \(subject) to \(verb).")
            }
            return try CommandError.requireComplete(unavailable)
        }
        // Nobody can confirm a count that lacks a cluster.
        try CommandError.requireComplete(unavailable)
        if !options.has("yes") { try confirm(what) }

        // What has started since the count was not confirmed.
        body["asOf"] = count["asOf"]
        let answer: [UInt8]
        do {
            answer = try client.send("POST", path, query: query, body: .object(body, value)).body
        } catch var error as CommandError where error.status ?? 500 >= 500 {
            error.description += "; the operation may have started, so check 'flotilla bulk list' before you repeat it"
            throw error
        }
        let operation = try APIClient.parse(answer)
        if let total = operation["total"]?.cell, total != number {
            Terminal.writeLine("warning: \(number) were counted, but the operation has selected \(total)", to: .error)
        }
        let id = operation["id"]?.cell ?? ""
        if !options.has("json") {
            Terminal.writeLine("Started operation \(id) to \(what).")
        } else if options.has("detach") {
            Terminal.writeJSON(operation)
        }
        if !options.has("detach") { try BulkCommands.follow(id, options) }
    }

    private func confirm(_ what: String) throws {
        Terminal.write("This will \(what). Continue? [y/N] ", to: .error)
        guard let answer = readLine() else {
            Terminal.writeLine("", to: .error)
            throw CommandError("nothing was changed: there was no answer; use --yes in scripts")
        }
        guard ["y", "yes"].contains(answer.lowercased().filter { !$0.isWhitespace }) else {
            throw CommandError("nothing was changed")
        }
    }
}
