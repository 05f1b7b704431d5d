import FlotillaIO
package import FlotillaValues

/// Start options in HTTP bodies, where they are the member `options` of a start or of a schedule.
package enum StartOptionsJSON {
    private static let members: [String: Schema] = [
        "queue?": .text, "key?": .text, "priority?": .number, "delay?": .duration, "debounce?": .duration,
        "debounceMax?": .duration, "timeout?": .duration, "gracePeriod?": .duration,
        "reuseId?": .choice(StartOptions.IDReuse.allCases.map(\.rawValue)),
    ]
    private static let signalMembers: [String: Schema] = ["name": .text, "value?": .any]

    package static let schema = Schema.named("StartOptions", .members(members))
    static let signalSchema = Schema.members(signalMembers)

    /// - Returns: nil if the body has none, or only the defaults.
    package static func options(in body: JSONObject) throws(Problem) -> StartOptions? {
        guard let object = try object("options", in: body, members) else { return nil }
        var options = StartOptions(
            queue: try object.string("queue"), key: try object.string("key"), delay: try duration("delay", in: object),
            debounce: try duration("debounce", in: object), timeout: try duration("timeout", in: object),
            gracePeriod: try duration("gracePeriod", in: object))
        options.debounceMax = try duration("debounceMax", in: object)
        options.priority = try priority(in: object) ?? 0
        if let name = try object.string("reuseId") {
            guard let policy = StartOptions.IDReuse(rawValue: name) else {
                throw .badRequest("reuseId \(name): expected never, ifUnsuccessful or always")
            }
            options.reuseID = policy
        }
        return options.unlessDefault
    }

    static func signal(in body: JSONObject) throws(Problem) -> StartSignal? {
        guard let object = try object("signal", in: body, signalMembers) else { return nil }
        guard let name = try object.string("name") else { throw .badRequest("signal.name is missing") }
        return StartSignal(name: name, value: object.document("value").bytes, sender: "")
    }

    package static func value(_ options: StartOptions) -> JSONValue {
        var object: [String: JSONValue] = [:]
        object["queue"] = options.queue.map(JSONValue.string)
        object["key"] = options.key.map(JSONValue.string)
        if options.priority != 0 { object["priority"] = .integer(Int64(options.priority)) }
        if options.reuseID != .never { object["reuseId"] = .string(options.reuseID.rawValue) }
        for (name, duration) in [
            ("delay", options.delay), ("debounce", options.debounce), ("timeout", options.timeout),
            ("gracePeriod", options.gracePeriod), ("debounceMax", options.debounceMax),
        ] {
            object[name] = duration.map { JSONValue.string(DurationText.text($0)) }
        }
        return .object(object)
    }

    /// A misspelled option must not start a run without its limit.
    private static func object(
        _ name: String, in body: JSONObject, _ schema: [String: Schema]
    ) throws(Problem) -> JSONObject? {
        let document = body.document(name)
        guard document != .null else { return nil }
        guard let found = try? JSONText.members(of: document.bytes) else {
            throw .badRequest("\(name) is not an object")
        }
        let known = Schema.byName(schema)
        var documents: [String: JSONText] = [:]
        for (member, value) in found {
            guard known[member] != nil else {
                throw .badRequest(
                    "unknown member \(name).\(member); valid members: \(known.keys.sorted().joined(separator: ", "))")
            }
            guard documents.updateValue(value, forKey: member) == nil else {
                throw .badRequest("\(name).\(member) appears twice in the body")
            }
        }
        return JSONObject(documents: documents.filter { $0.value != .null })
    }

    package static func priority(in object: JSONObject) throws(Problem) -> Int? {
        switch object["priority"] {
        case nil: return nil
        case .integer(let priority)?: return Int(priority)
        case _?: throw .badRequest("priority is not a whole number")
        }
    }

    package static func duration(_ name: String, in object: JSONObject) throws(Problem) -> Duration? {
        guard let text = try object.string(name) else { return nil }
        guard let duration = DurationText.parse(text, limit: DurationText.ageLimit) else {
            throw .badRequest("\(name) \(text): expected a duration such as 30s, 5m or 2d, of at most ten years")
        }
        return duration
    }
}
