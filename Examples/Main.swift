import Flotilla
import Glibc

/// `flotilla-examples`: runs one of the examples of this folder on a node of its own.
@main
enum Examples {
    static let all: [any Example.Type] = [
        OrderSaga.self, HumanApproval.self, FanOut.self, NightlyReport.self, KeyedCounter.self, OrderService.self,
    ]

    static var help: String {
        let width = all.map { $0.name.count }.max() ?? 0
        return """
            Runs an example on a node in this process, and prints what happens.

            Usage: flotilla-examples NAME [options]

            Options:
              --data DIR        the node's data directory (default: in memory)
              --http HOST:PORT  also serve the HTTP API and the dashboard
              --help            show this text

            Examples:

            """ + all.map { "  \($0.name.padded(to: width))  \($0.summary)\n" }.joined()
    }

    static func main() async {
        let words = Array(CommandLine.arguments.dropFirst())
        // As a server: a node with the workflows of all examples.
        if words.first == "node" || words.first == "dev" {
            await FlotillaCommand.main(workflows: all.flatMap { $0.init().workflows })
        }
        if words.contains("--help") || words.contains("-h") { return print(help, terminator: "") }
        let (name, options) = parse(words)
        guard let example = all.first(where: { $0.name == name })?.init() else {
            failUsage("unknown example '\(name)'; the examples are " + all.map { $0.name }.joined(separator: ", "))
        }
        let data = options["--data"].map { NodeConfiguration.DataLocation.directory($0) } ?? .memory
        let configuration = NodeConfiguration(listen: "127.0.0.1:0", http: options["--http"], data: data)
        do {
            try await withNode(configuration, workflows: example.workflows) { node in
                try await example.run(on: node) { print($0) }
            }
        } catch {
            fail("\(error)", status: 1)
        }
    }

    private static func parse(_ words: [String]) -> (name: String, options: [String: String]) {
        var (rest, name, options) = (words[...], String?.none, [String: String]())
        while let word = rest.popFirst() {
            let parts = word.split(separator: "=", maxSplits: 1).map(String.init)
            if let option = parts.first, option == "--data" || option == "--http" {
                guard let value = parts.dropFirst().first ?? rest.popFirst() else {
                    failUsage("\(option) needs a value")
                }
                options[option] = value
            } else if name == nil, !word.hasPrefix("-") {
                name = word
            } else {
                failUsage("unexpected argument \(word)")
            }
        }
        guard let name else { failUsage("NAME is missing") }
        return (name, options)
    }

    private static func failUsage(_ message: String) -> Never {
        fail("\(message)\nSee 'flotilla-examples --help'.", status: 64)
    }

    private static func fail(_ message: String, status: Int32) -> Never {
        let text = "flotilla-examples: \(message)\n"
        _ = write(STDERR_FILENO, text, text.utf8.count)
        exit(status)
    }
}

/// Workflows, and what somebody does with them.
protocol Example: Sendable {
    static var name: String { get }
    static var summary: String { get }
    var workflows: [any RegisterableWorkflow] { get }
    init()
    /// - Parameter say: takes what a reader wants to see, a line each.
    func run(on node: Node, say: @escaping @Sendable (String) -> Void) async throws
}

extension String {
    fileprivate func padded(to width: Int) -> String { self + String(repeating: " ", count: max(0, width - count)) }
}
