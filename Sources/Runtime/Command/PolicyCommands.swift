import FlotillaAPI
import FlotillaFleet
import FlotillaIO
import FlotillaValues

/// `flotilla policy describe` and `set`, and the policy that a founder brings with it.
enum PolicyCommands {
    static let all = [show, set]

    /// One option for each field.
    static let options = PolicyField.all.map { CommandDescription.Option.value($0.option, $0.placeholder, $0.help) }

    /// The fields that options name, as JSON; each is checked.
    static func members(_ options: ParsedOptions) throws(UsageError) -> [String: JSONValue] {
        var members: [String: JSONValue] = [:]
        var policy = ExecutionClusterPolicy()
        for field in PolicyField.all {
            guard let text = options.string(field.option) else { continue }
            members[field.name] = field.parse(text)
            do throws(PolicyFieldError) {
                try PolicyField.apply([field.name: field.parse(text)], to: &policy)
            } catch {
                throw options.fail("--\(field.option) \(text): expected \(field.placeholder)")
            }
        }
        if let problem = policy.problem { throw options.fail(StoredWording.management.display(problem)) }
        return members
    }

    private static let show = Subcommand(
        description: CommandDescription(
            "flotilla policy describe", summary: "Shows the policy for cluster placement, rebalancing and voters.",
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        let policy = try APIClient(options).get("/v1/policy")
        if options.has("json") { return Terminal.writeJSON(policy) }
        Terminal.write(FleetTables.policy(policy))
    }

    private static let set = Subcommand(
        description: CommandDescription(
            "flotilla policy set", summary: "Changes the fleet's policy. Fields that you omit stay unchanged.",
            options: Self.options + [APIClient.option, SharedOptions.json])
    ) { options in
        let members = try members(options)
        guard !members.isEmpty else { throw options.fail("specify at least one option, such as --max-workflows 40") }
        let answer = try APIClient(options).send("PATCH", "/v1/policy", body: JSONText(.object(members)))
        let policy = try APIClient.parse(answer.body)
        if options.has("json") { return Terminal.writeJSON(policy) }
        Terminal.write(FleetTables.policy(policy))
        Terminal.writeLine("The policy is in effect. Clusters adapt at the next rebalancing.")
    }
}
