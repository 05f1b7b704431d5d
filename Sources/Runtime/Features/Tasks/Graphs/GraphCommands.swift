import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// `flotilla graph`: tasks for workers that depend on each other.
enum GraphCommands {
    static let all = [run, validate, show]

    private static let run = Subcommand(
        description: CommandDescription(
            "flotilla graph run",
            summary: "Runs a task graph (DAG) on workers and prints its output.",
            arguments: ["FILE"],
            options: [
                .value("input", "JSON|@FILE|-", "the graph's input (default: null)"),
                .value("id", "ID", "workflow ID, which makes the start idempotent (default: generated)"),
                .flag("detach", "print the ID and do not wait"),
                SharedOptions.attributes("search attributes"),
                SharedOptions.namespace, APIClient.option, SharedOptions.json,
            ])
    ) { options in
        var documents = ["input": try SharedOptions.input(options)]
        documents["graph"] = try read(options.arguments[0])
        var body: [String: JSONValue] = [:]
        for name in ["id", "namespace"] { body[name] = options.string(name).map(JSONValue.string) }
        let attributes = try SharedOptions.attributes(options)
        if !attributes.isEmpty {
            body["attributes"] = .object(Dictionary(attributes.map { ($0.name, JSONValue.string($0.value)) }) { $1 })
        }
        let client = APIClient(options)
        let info = try APIClient.parse(try client.send("POST", "/v1/graphs", body: .object(body, documents)).body)
        let id = info["id"]?.text ?? ""
        guard !options.has("detach") else {
            return options.has("json") ? Terminal.writeJSON(info) : Terminal.writeLine(id)
        }
        var told = ""
        try await WorkflowResult.print(of: id, options) {
            let tasks =
                try client.get(path(id), query: [("namespace", options.string("namespace"))])["tasks"]?.elements ?? []
            let text = "\(id): \(tasks.count { $0["status"]?.text == "done" }) of \(tasks.count) tasks are done"
            if text != told, Terminal.isInteractive(.error) { Terminal.writeLine(text, to: .error) }
            told = text
        }
    }

    private static let validate = Subcommand(
        description: CommandDescription(
            "flotilla graph validate", summary: "Checks a task graph without running it. Needs no node.",
            arguments: ["FILE"],
            options: [.value("input", "JSON|@FILE|-", "also check the graph against this input")])
    ) { options in
        let file = options.arguments[0]
        do {
            let graph = try TaskGraph(read(file).value)
            try graph.validate(input: options.string("input") == nil ? nil : SharedOptions.input(options).value)
        } catch let error as JSONError {
            throw CommandError(error.message)
        } catch let error as WorkflowError {
            throw CommandError(error.message)
        }
        Terminal.writeLine("\(file) is valid.")
    }

    private static func read(_ file: String) throws -> JSONText {
        do {
            return try JSONText(parsing: try InputFile.readText(file))
        } catch let error as JSONError {
            throw CommandError("\(file) is not JSON: \(error.message)")
        }
    }

    private static let show = Subcommand(
        description: CommandDescription(
            "flotilla graph describe", summary: "Shows the progress of a graph's tasks.", arguments: ["ID"],
            options: [
                .flag("dot", "print Graphviz format: flotilla graph describe ID --dot | dot -Tsvg"),
                SharedOptions.namespace, APIClient.option, SharedOptions.json,
            ])
    ) { options in
        let value = try APIClient(options).get(
            path(options.arguments[0]), query: [("namespace", options.string("namespace"))])
        guard !options.has("json") else { return Terminal.writeJSON(value) }
        let drawing = GraphDrawing(value["tasks"]?.elements ?? [])
        Terminal.write(options.has("dot") ? drawing.dot : drawing.tree)
    }

    private static func path(_ id: String) -> String { "/v1/graphs/" + PercentEncoding.encode(id) }
}

/// A graph's tasks as text.
struct GraphDrawing {
    struct Task {
        var status: String
        var after: [String]
        /// What else there is to say.
        var note: String
    }

    private var tasks: [String: Task] = [:]
    /// The tasks behind each one, which stand there in the tree: each task once, behind the first on which it depends.
    private var branches: [String: [String]] = [:]
    private var roots: [String] = []
    private static let indentMax = 60

    init(_ values: [JSONValue]) {
        func number(_ value: JSONValue?) -> Int64 { if case .integer(let number)? = value { number } else { 0 } }
        for value in values {
            let count = value["count"].map { "\(value["done"]?.cell ?? "0") of \($0.cell)" }
            let (queued, done, all) = (number(value["queued"]), number(value["done"]), number(value["count"]))
            let waits = value["queue"].map {
                (all > 1 ? "\(queued) waiting" : "waits") + " for a worker of queue '\($0.cell.printable)'"
            }
            // Nodes of earlier versions call a task running as soon as its dependencies are done.
            let status = queued > 0 && queued >= all - done ? "queued" : value["status"]?.cell ?? ""
            let failed = value["failed"].map { "\($0.cell) failed" }
            let note = [count, failed, waits, value["reason"]?.cell].compactMap(\.self).joined(separator: ", ")
            let after = (value["after"]?.elements ?? []).map(\.cell)
            tasks[value["name"]?.cell ?? ""] = Task(status: status, after: after, note: note)
        }
        for (name, task) in tasks.sorted(by: { $0.key < $1.key }) {
            if let first = task.after.first { branches[first, default: []].append(name) } else { roots.append(name) }
        }
    }

    var tree: String {
        var rows: [(label: String, name: String)] = []
        // Not by recursion: a chain may be as long as a graph.
        var open: [(name: String, lead: String, branch: String)] = roots.reversed().map { ($0, "", "") }
        while let (name, lead, branch) = open.popLast() {
            rows.append((lead + branch + name, name))
            // What is deeper stands below each other.
            let isDeep = lead.count >= Self.indentMax
            let lead = lead + (branch.isEmpty || isDeep ? "" : branch.hasPrefix("├") ? "│  " : "   ")
            let behind = branches[name] ?? []
            for (position, name) in behind.enumerated().reversed() {
                open.append((name, lead, position == behind.count - 1 ? "└─ " : "├─ "))
            }
        }
        var table = TextTable(["TASK", "STATUS", ""])
        for (label, name) in rows {
            guard let task = tasks[name] else { continue }
            let others = task.after.dropFirst()
            let after = others.isEmpty ? "" : "also after \(others.joined(separator: ", "))"
            table.add([label, task.status, [task.note, after].filter { !$0.isEmpty }.joined(separator: "; ")])
        }
        return table.text
    }

    var dot: String {
        let colors = [
            "done": "palegreen", "queued": "khaki", "running": "lightblue", "failed": "salmon", "left out": "lightgray",
            "retrying": "orange", "paused": "khaki", "cancelled": "lightgray",
        ]
        var lines = ["digraph {", "    node [shape=box, style=filled, fillcolor=white]"]
        for (name, task) in tasks.sorted(by: { $0.key < $1.key }) {
            let color = colors[task.status].map { ", fillcolor=\($0)" } ?? ""
            lines.append("    \"\(name)\" [label=\"\(name)\\n\(task.status)\"\(color)]")
            lines += task.after.map { "    \"\($0)\" -> \"\(name)\"" }
        }
        return lines.joined(separator: "\n") + "\n}\n"
    }
}
