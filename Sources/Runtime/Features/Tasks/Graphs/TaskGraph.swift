public import FlotillaValues

/// A directed acyclic graph (DAG) of tasks for workers. Independent tasks run concurrently.
///
/// ```swift
/// let graph = TaskGraph([
///     "fetch": GraphTask(input: ["url": .from("input.url")]),
///     "resize": GraphTask(input: .from("fetch.photos"), queue: "media"),
/// ])
/// let results = try await context.run(graph, input: ["url": "https://shop.example/photos"])
/// ```
public struct TaskGraph: Hashable, Sendable {
    /// The tasks, by name. A name consists of letters, digits, "-" and "_".
    public var tasks: [String: GraphTask]
    /// The graph's output. If nil, the output contains the results of the tasks that no other task depends on, by name.
    public var output: JSONValue?
    /// The tenant of all tasks. If workers are at capacity, tenants are served round-robin.
    public var tenant: String

    package static let tasksMax = 10_000
    /// Names that stand for what is no task.
    static let (inputName, itemName) = ("input", "item")

    /// Creates a graph from named tasks.
    public init(_ tasks: [String: GraphTask], output: JSONValue? = nil, tenant: String = "") {
        (self.tasks, self.output, self.tenant) = (tasks, output, tenant)
    }
}

/// A task in a graph. Each `JSONValue.from(_:default:)` reference in its values is replaced by the referenced result.
public struct GraphTask: Hashable, Sendable {
    /// The name under which workers know the task. Nil uses the task's name in the graph.
    public var task: String?
    /// The input that the worker receives.
    public var input: JSONValue
    /// The queue whose workers execute the task.
    public var queue: String
    /// Tasks that must finish before this one starts, in addition to those whose results it references.
    public var after: [String]
    /// The task is skipped unless this value resolves to `true`. Nil means no condition.
    public var condition: JSONValue?
    /// A list to fan out over. The task runs once per element, which its input can reference as `item`. The task's
    /// result is the list of those results.
    public var each: JSONValue?
    /// The maximum number of attempts.
    public var attempts: Int
    /// The labels and resources that the worker must have.
    public var needs: TaskNeeds
    /// The priority, from 0 to 3. The highest priority goes first.
    public var priority: Int
    /// Whether a permanent failure of the task counts as a skip, so that the graph continues.
    public var isOptional: Bool
    /// The timeouts of the task, or of each element of `each`.
    public var timeouts: TaskTimeouts
    /// Whether an element of `each` that fails permanently yields `null`, so that the other results are kept.
    public var isPartial: Bool

    /// Creates a task.
    public init(
        _ task: String? = nil, input: JSONValue = .null, queue: String = "default", after: [String] = [],
        condition: JSONValue? = nil, each: JSONValue? = nil, attempts: Int = 5,
        needs: TaskNeeds = TaskNeeds(), priority: Int = 0, isOptional: Bool = false,
        timeouts: TaskTimeouts = TaskTimeouts(), isPartial: Bool = false
    ) {
        (self.task, self.input, self.queue, self.after) = (task, input, queue, after)
        (self.condition, self.each, self.attempts) = (condition, each, attempts)
        (self.needs, self.priority, self.isOptional) = (needs, priority, isOptional)
        (self.timeouts, self.isPartial) = (timeouts, isPartial)
    }
}

extension JSONValue {
    /// Returns a reference to a task's result, to the graph's `input`, or to the current `item` of a list.
    /// - Parameters:
    ///   - path: the name, followed by object keys or array indexes, such as "fetch.photos.0.url".
    ///   - value: the default for a missing value. Without a default, a task is skipped if its source was skipped, and
    ///     fails if a key is missing.
    public static func from(_ path: String, default value: JSONValue? = nil) -> JSONValue {
        var members: [String: JSONValue] = [GraphReference.member: .string(path)]
        members[GraphReference.defaultMember] = value
        return .object(members)
    }
}

/// Where a value of a graph comes from.
struct GraphReference: Hashable, Sendable {
    static let member = "$from"
    static let defaultMember = "default"

    /// A task's name, "input" or "item".
    var source: String
    var path: [String]
    var fallback: JSONValue?

    var text: String { ([source] + path).joined(separator: ".") }

    /// - Returns: nil for values that are no references.
    init?(_ value: JSONValue) {
        guard case .object(let members) = value, case .string(let text)? = members[Self.member],
            members.keys.allSatisfy({ $0 == Self.member || $0 == Self.defaultMember })
        else { return nil }
        let parts = text.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
        (source, path, fallback) = (parts[0], Array(parts.dropFirst()), members[Self.defaultMember])
    }
}

extension JSONValue {
    /// All references in it, with their places.
    func references(at place: String) -> [(place: String, reference: GraphReference)] {
        if let reference = GraphReference(self) { return [(place, reference)] }
        switch self {
        case .array(let elements):
            return elements.enumerated().flatMap { $1.references(at: "\(place)[\($0)]") }
        case .object(let members):
            return members.sorted { $0.key < $1.key }.flatMap { $1.references(at: "\(place).\($0)") }
        default: return []
        }
    }
}
