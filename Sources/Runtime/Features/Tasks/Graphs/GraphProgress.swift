import FlotillaValues

/// How far the tasks of a graph are: which of them may begin, with which input. The same results in the same order give the
/// same decisions.
struct GraphProgress: Sendable {
    enum Outcome: Hashable, Sendable {
        case done(GraphValue)
        /// With the reason.
        case leftOut(String)
        case failed(String)
        /// The named task has failed, and this one depends on it, directly or not.
        case blocked(by: String)
    }

    /// What is to be done for a task whose turn it is.
    enum Decision: Hashable, Sendable {
        case run(input: GraphValue)
        /// Once for each of the inputs.
        case runEach([GraphValue])
        case end(Outcome)
    }

    let graph: TaskGraph
    let input: GraphValue
    /// False for runs that an earlier version has started. There a failure skips only the tasks right behind it, and
    /// `optional` does not cover an input that cannot be resolved.
    private let hasCurrentRules: Bool
    private let sources: [String: Set<String>]
    private(set) var outcomes: [String: Outcome] = [:]
    /// What each task still waits for.
    private var open: [String: Set<String>]
    private var users: [String: [String]] = [:]

    init(_ graph: TaskGraph, input: GraphValue, hasCurrentRules: Bool = true) {
        (self.graph, self.input, self.hasCurrentRules) = (graph, input, hasCurrentRules)
        sources = graph.dependencies
        open = sources
        for (name, sources) in open { for source in sources { users[source, default: []].append(name) } }
    }

    /// The tasks that depend on none, in the order of their names.
    var first: [String] { open.filter { $0.value.isEmpty }.map(\.key).sorted() }

    /// Notes what came of a task.
    /// - Returns: the tasks whose turn it is now.
    mutating func end(_ name: String, _ outcome: Outcome) -> [String] {
        outcomes[name] = outcome
        var ready: [String] = []
        for user in users[name] ?? [] {
            open[user]?.remove(name)
            if open[user]?.isEmpty == true { ready.append(user) }
        }
        return ready.sorted()
    }

    var failures: [(name: String, reason: String)] {
        outcomes.sorted { $0.key < $1.key }.compactMap { name, outcome in
            if case .failed(let reason) = outcome { (name, reason) } else { nil }
        }
    }

    /// A value without a source, or a source without the value.
    private enum Missing: Error {
        case leftOut(String)
        case wrong(String)
    }

    func decide(_ name: String) -> Decision {
        guard let task = graph.tasks[name] else { return .end(.failed("there is no task '\(name)'")) }
        for source in hasCurrentRules ? sources[name]?.sorted() ?? [] : task.after {
            switch outcomes[source] {
            case .failed?: return .end(hasCurrentRules ? .blocked(by: source) : .leftOut("\(source) failed"))
            case .blocked(let cause)?: return .end(.blocked(by: cause))
            case .done?, .leftOut?, nil: break
            }
        }
        do throws(Missing) {
            if let condition = task.condition {
                let value = try value(condition)
                if value == .scalar(.bool(false)) { return .end(.leftOut("its condition is false")) }
                guard value == .scalar(.bool(true)) else { throw .wrong("'if' did not evaluate to true or false") }
            }
            guard let each = task.each else { return .run(input: try value(task.input)) }
            guard case .array(let items) = try value(each) else { throw .wrong("'each' did not evaluate to a list") }
            guard items.count <= TaskGraph.tasksMax else {
                throw .wrong("'each' has \(items.count) elements; the limit is \(TaskGraph.tasksMax)")
            }
            var inputs: [GraphValue] = []
            for item in items { inputs.append(try value(task.input, item: item)) }
            return .runEach(inputs)
        } catch {
            switch error {
            case .leftOut(let reason): return .end(.leftOut(reason))
            case .wrong(let reason):
                return .end(task.isOptional && hasCurrentRules ? .leftOut("it failed: \(reason)") : .failed(reason))
            }
        }
    }

    /// What comes of the graph.
    func output() throws(WorkflowError) -> GraphValue {
        let output =
            graph.output
            ?? .object(Dictionary(uniqueKeysWithValues: graph.last.map { ($0, JSONValue.from($0, default: .null)) }))
        do throws(Missing) {
            return try value(output)
        } catch {
            switch error {
            case .leftOut(let reason), .wrong(let reason): throw WorkflowError(.invalidInput, "no output: \(reason)")
            }
        }
    }

    private func value(_ template: JSONValue, item: GraphValue? = nil) throws(Missing) -> GraphValue {
        try GraphValue.filling(template) { reference throws(Missing) in
            let source: GraphValue
            switch reference.source {
            case TaskGraph.inputName: source = input
            case TaskGraph.itemName: source = item ?? .null
            default:
                switch outcomes[reference.source] {
                case .done(let result)?: source = result
                case .leftOut?:
                    guard let fallback = reference.fallback else { throw .leftOut("\(reference.source) was left out") }
                    return GraphValue(fallback)
                case .failed?, .blocked?, nil: throw .leftOut("\(reference.source) failed")
                }
            }
            guard let value = source.part(at: reference.path) ?? reference.fallback.map({ GraphValue($0) }) else {
                throw .wrong("there is no \(reference.text)")
            }
            return value
        }
    }
}
