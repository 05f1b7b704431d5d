package import FlotillaAPI
package import FlotillaValues

// Graphs as people write them.

extension TaskGraph {
    package static let schema: Schema = [
        "tasks": .map([
            "task?": .text, "input?": .any, "queue?": .text, "after?": .any, "if?": .any, "each?": .any,
            "attempts?": .whole, "labels?": .map(.text), "resources?": .map(.whole), "priority?": .whole,
            "optional?": .flag, "partial?": .flag,
            "timeouts?": ["queue?": .duration, "run?": .duration, "heartbeat?": .duration],
        ]), "output?": .any, "tenant?": .text,
    ]

    package var json: JSONValue {
        var members: [String: JSONValue] = ["tasks": .object(tasks.mapValues(\.json))]
        members["output"] = output
        if !tenant.isEmpty { members["tenant"] = .string(tenant) }
        return .object(members)
    }

    /// - Throws: `WorkflowError` with `invalidInput` and a line for each mistake, with its place.
    package init(_ json: JSONValue) throws(WorkflowError) {
        var reader = GraphReader()
        let members = reader.members(of: json, at: "the graph", allowing: ["tasks", "output", "tenant"])
        let tenant = reader.read(members["tenant"], "tenant", "a name", string) ?? ""
        var tasks: [String: GraphTask] = [:]
        for (name, value) in reader.members(of: members["tasks"] ?? .null, at: "tasks").sorted(by: { $0.key < $1.key })
        {
            tasks[name] = reader.task(value, at: "tasks.\(name)")
        }
        guard reader.faults.isEmpty else {
            throw WorkflowError(.invalidInput, "the graph cannot be read:\n" + reader.faults.joined(separator: "\n"))
        }
        self.init(tasks, output: members["output"], tenant: tenant)
    }
}

extension TaskGraph: Codable {
    public init(from decoder: any Decoder) throws { try self.init(JSONValue(from: decoder)) }
    public func encode(to encoder: any Encoder) throws { try json.encode(to: encoder) }
}

extension GraphTask {
    /// Without what is as it is anyway.
    fileprivate var json: JSONValue {
        let usual = GraphTask()
        var members: [String: JSONValue] = [:]
        func add(_ name: String, _ value: JSONValue, unless isUsual: Bool) { if !isUsual { members[name] = value } }
        members["task"] = task.map(JSONValue.string)
        add("input", input, unless: input == .null)
        add("queue", .string(queue), unless: queue == usual.queue)
        add("after", .array(after.map(JSONValue.string)), unless: after.isEmpty)
        members["if"] = condition
        members["each"] = each
        add("attempts", .integer(Int64(attempts)), unless: attempts == usual.attempts)
        let (labels, resources) = (needs.labels, needs.resources)
        add("labels", .object(labels.mapValues(JSONValue.string)), unless: labels.isEmpty)
        add("resources", .object(resources.mapValues { .integer(Int64($0)) }), unless: resources.isEmpty)
        add("priority", .integer(Int64(priority)), unless: priority == 0)
        add("optional", .bool(isOptional), unless: !isOptional)
        add("partial", .bool(isPartial), unless: !isPartial)
        let limits = ["queue": timeouts.queue, "run": timeouts.run, "heartbeat": timeouts.heartbeat]
        add(
            "timeouts", .object(limits.compactMapValues { $0.map { .string(DurationText.text($0)) } }),
            unless: timeouts.isEmpty)
        return .object(members)
    }
}

/// Reads on behind a mistake, to find all of them.
private struct GraphReader {
    var faults: [String] = []

    mutating func members(of value: JSONValue, at place: String, allowing names: Set<String>? = nil) -> [String:
        JSONValue]
    {
        guard case .object(let members) = value else {
            faults.append("\(place): expected an object")
            return [:]
        }
        guard let names else { return members }
        for name in members.keys.sorted() where !names.contains(name) {
            faults.append(
                "\(place): unknown member '\(name)'; valid members: \(names.sorted().joined(separator: ", "))")
        }
        return members
    }

    mutating func task(_ value: JSONValue, at place: String) -> GraphTask {
        let members = members(
            of: value, at: place,
            allowing: [
                "task", "input", "queue", "after", "if", "each", "attempts", "labels", "resources", "priority",
                "optional", "partial", "timeouts",
            ])
        var task = GraphTask()
        task.task = read(members["task"], "\(place).task", "a name", string)
        task.input = members["input"] ?? .null
        task.queue = read(members["queue"], "\(place).queue", "a name", string) ?? task.queue
        task.after =
            read(members["after"], "\(place).after", "a list of names") { value in
                if case .array(let names) = value { all(names, string) } else { string(value).map { [$0] } }
            } ?? []
        (task.condition, task.each) = (members["if"], members["each"])
        task.attempts = read(members["attempts"], "\(place).attempts", "an integer", whole) ?? task.attempts
        task.priority = read(members["priority"], "\(place).priority", "an integer", whole) ?? 0
        task.needs.labels =
            read(members["labels"], "\(place).labels", "an object of strings") { table($0, string) } ?? [:]
        task.needs.resources =
            read(members["resources"], "\(place).resources", "an object of integers") { table($0, whole) } ?? [:]
        task.isOptional = read(members["optional"], "\(place).optional", "true or false", flag) ?? false
        task.isPartial = read(members["partial"], "\(place).partial", "true or false", flag) ?? false
        if let value = members["timeouts"] { task.timeouts = timeouts(value, at: "\(place).timeouts") }
        return task
    }

    private mutating func timeouts(_ value: JSONValue, at place: String) -> TaskTimeouts {
        let members = members(of: value, at: place, allowing: ["queue", "run", "heartbeat"])
        func timeout(_ name: String) -> Duration? {
            read(members[name], "\(place).\(name)", "a duration such as \"30s\"") { value in
                string(value).flatMap { DurationText.parse($0, limit: DurationText.ageLimit) }
            }
        }
        return TaskTimeouts(queue: timeout("queue"), run: timeout("run"), heartbeat: timeout("heartbeat"))
    }

    mutating func read<Value>(
        _ value: JSONValue?, _ place: String, _ what: String, _ convert: (JSONValue) -> Value?
    ) -> Value? {
        guard let value else { return nil }
        let converted = convert(value)
        if converted == nil { faults.append("\(place): expected \(what)") }
        return converted
    }
}

private func string(_ value: JSONValue) -> String? {
    if case .string(let text) = value { text } else { nil }
}

private func flag(_ value: JSONValue) -> Bool? {
    if case .bool(let flag) = value { flag } else { nil }
}

private func whole(_ value: JSONValue) -> Int? {
    if case .integer(let number) = value { Int(number) } else { nil }
}

private func all<Value>(_ values: [JSONValue], _ convert: (JSONValue) -> Value?) -> [Value]? {
    let converted = values.compactMap(convert)
    return converted.count == values.count ? converted : nil
}

private func table<Value>(_ value: JSONValue, _ convert: (JSONValue) -> Value?) -> [String: Value]? {
    guard case .object(let members) = value else { return nil }
    let converted = members.compactMapValues(convert)
    return converted.count == members.count ? converted : nil
}
