import Flotilla
import FlotillaIO
import Glibc
import Testing

@testable import FlotillaBenchmarks

/// Workers and graphs as processes, on three nodes.
@Suite("flotilla worker and graph", .timeLimit(.minutes(4)))
struct TaskCommandTests {
    /// A worker that ends with the test.
    private func worker(
        _ desk: CommandDesk, _ name: String, _ words: String..., environment: [String: String] = [:]
    ) async throws -> ChildProcess {
        var addresses: [String] = []
        for node in desk.cluster.nodes { addresses.append(await desk.cluster.api(node).address) }
        return try ChildProcess(
            path: try nodeExecutable(),
            arguments: ["worker", "run", "--join", addresses.joined(separator: ","), "--name", name] + words,
            environment: environment, log: "\(desk.directory)/\(name).log")
    }

    private func untilKnown(_ desk: CommandDesk, _ name: String) async throws {
        let end = ContinuousClock.now + CommandDesk.patience
        while try await !desk.flotilla("worker", "list").contains(name) {
            try #require(ContinuousClock.now < end, "\(name) is not in the list")
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    private static let pipeline = #"""
        {"tasks": {
            "split": {"input": {"$from": "input"}},
            "count": {"each": {"$from": "split"}, "input": {"$from": "item"}},
            "sum": {"task": "sum", "input": {"$from": "count"}}
        }}
        """#

    @Test("a graph goes through workers that run programs, also where one is killed in its middle")
    func graph() async throws {
        try await CommandDesk.with("tasks", files: ["pipeline.json": Self.pipeline]) { desk in
            let tasks = [
                #"split=tr ' ' ',' | sed 's/"//g; s/[^,]*/"&"/g; s/.*/[&]/'"#, "count=sleep 1; tr -d '\"' | wc -c",
                "sum=tr -d '[]' | tr ',' '+' | bc",
            ]
            let first = try await worker(desk, "first", "--concurrency", "2", tasks[0], tasks[1], "sum=cat")
            try await untilKnown(desk, "first")
            _ = try await desk.flotilla("worker", "limit", "mail", "--concurrency", "2", "--rate", "0.5")
            // Any node may be asked, and the others hear of it a moment later.
            let heardBy = ContinuousClock.now + CommandDesk.patience
            while try await !desk.flotilla("worker", "list").contains(#/mail +0 +2 +0.5/#) {
                try #require(ContinuousClock.now < heardBy)
                try await Task.sleep(for: .milliseconds(20))
            }
            let run = Task {
                try await desk.flotilla(
                    "graph", "run", "\(desk.directory)/pipeline.json", "--id", "words", "--input",
                    #""one three five seven nine eleven""#)
            }
            let end = ContinuousClock.now + CommandDesk.patience
            while try await !desk.run(["graph", "show", "words"]).output.contains(#/[1-6] of 6/#) {
                try #require(ContinuousClock.now < end)
                try await Task.sleep(for: .milliseconds(20))
            }
            first.send(signal: SIGKILL)
            let second = try await worker(desk, "second", "--concurrency", "3", tasks[0], tasks[1], "sum=cat")
            // wc also counts the newline that ends the input.
            #expect(try await run.value == "{\"sum\":[4,6,5,6,5,7]}\n")
            let shown = try await desk.flotilla("graph", "show", "words")
            #expect(shown.contains("└─ count") && shown.contains("6 of 6"), "\(shown)")
            #expect(try await desk.flotilla("graph", "show", "words", "--dot").contains(#""split" -> "count""#))
            second.send(signal: SIGTERM)
            #expect(await second.wait(limit: CommandDesk.patience) == .exited(0))
        }
    }

    @Test("a trap in a workflow's code ends its worker and no node, and another worker goes on behind the last step")
    func workflows() async throws {
        let traps = ["FLOTILLA_SAMPLE_TRAPS": "1"]
        try await CommandDesk.with("bodies", nodeArguments: ["--workflows-on", "shop"], environment: traps) { desk in
            let first = try await worker(desk, "first", "--workflows", "--queue", "shop", environment: traps)
            try await desk.flotilla(
                "workflow", "start", "sample_words", "--id", "a", "--input", #"["step:one","signal"]"#)
            try await desk.flotilla("workflow", "start", "sample_words", "--id", "bad", "--input", #"["trap:exit"]"#)
            #expect(await first.wait(limit: CommandDesk.patience) == .exited(1))
            try await desk.flotilla("workflow", "terminate", "bad")
            let second = try await worker(desk, "second", "--workflows", "--queue", "shop")
            try await desk.flotilla("workflow", "signal", "a", "word", "--value", #""two""#)
            #expect(try await desk.json("workflow", "result", "a") == ["one", "two"])
            for node in desk.cluster.nodes { #expect(await desk.cluster.api(node).isReady()) }
            second.send(signal: SIGTERM)
            #expect(await second.wait(limit: CommandDesk.patience) == .exited(0))
            let limited = try await desk.refused("worker", "run", "--workflows", "--sandbox", code: 64)
            #expect(limited.contains("--sandbox applies only to commands"), "\(limited)")
        }
    }

    private static let pythonPath: String? =
        ["/usr/bin/python3", "/usr/local/bin/python3"].first { access($0, X_OK) == 0 }

    @Test("the worker in Python does tasks of a fleet", .enabled(if: pythonPath != nil))
    func python() async throws {
        let (python, folder) = (try #require(Self.pythonPath), "Workers/python")
        let program = """
            import sys
            from flotilla import Worker
            worker = Worker(sys.argv[1:], name="snake")
            worker.task("double")(lambda number: number * 2)
            worker.run(concurrency=4)
            """
        let graph = #"{"tasks": {"double": {"each": {"$from": "input"}, "input": {"$from": "item"}}}}"#
        try await CommandDesk.with("tasks", files: ["worker.py": program, "graph.json": graph]) { desk in
            var addresses: [String] = []
            for node in desk.cluster.nodes { addresses.append("http://\(await desk.cluster.api(node).address)") }
            let worker = try ChildProcess(
                path: python, arguments: ["\(desk.directory)/worker.py"] + addresses,
                environment: ["PYTHONPATH": folder, "PYTHONDONTWRITEBYTECODE": "1"], log: "\(desk.directory)/worker")
            let result = try await desk.flotilla(
                "graph", "run", "\(desk.directory)/graph.json", "--input", "[1, 2.5, -3]")
            #expect(result == "{\"double\":[2,5,-6]}\n")
            worker.send(signal: SIGTERM)
            #expect(await worker.wait(limit: CommandDesk.patience) == .exited(0))
        }
    }

    @Test("a failed graph says what failed, and goes on from there")
    func failure() async throws {
        let graph = #"{"tasks": {"good": {}, "bad": {"attempts": 1}, "worse": {"attempts": 1}}}"#
        try await CommandDesk.with("tasks", files: ["graph.json": graph]) { desk in
            let mark = "\(desk.directory)/mended"
            let bad = "test -e \(mark) || { echo no mark >&2; exit 3; }; echo 1"
            let worker = try await worker(
                desk, "w", "--concurrency", "4", "good=echo >> \(desk.directory)/good; echo 1", "bad=\(bad)",
                "worse=\(bad)")
            let failed = try await desk.refused("graph", "run", "\(desk.directory)/graph.json", "--id", "g")
            #expect(failed.contains("2 tasks failed") && failed.contains("exited with 3: no mark"), "\(failed)")
            try write("", to: mark)
            try await desk.flotilla("workflow", "retry", "g")
            #expect(try await desk.json("workflow", "result", "g") == ["bad": 1, "good": 1, "worse": 1])
            // What was done is not done again.
            #expect(try readText("\(desk.directory)/good") == "\n")
            worker.send(signal: SIGTERM)
            #expect(await worker.wait(limit: CommandDesk.patience) == .exited(0))
        }
    }

    @Test("mistakes are named before anything begins")
    func mistakes() async throws {
        let graph = #"{"tasks": {"a": {"after": ["b"]}, "b": {"after": ["a"]}}}"#
        let good = #"{"tasks": {"a": {"each": {"$from": "input"}}}}"#
        try await CommandDesk.with("tasks", files: ["circle.json": graph, "good.json": good]) { desk in
            let circle = try await desk.refused("graph", "run", "\(desk.directory)/circle.json")
            #expect(circle.contains("a -> b -> a form a dependency cycle"), "\(circle)")
            #expect(
                try await desk.refused("graph", "validate", "\(desk.directory)/circle.json").contains("a -> b -> a"))
            #expect(try await desk.flotilla("graph", "validate", "\(desk.directory)/good.json").contains("is valid"))
            let input = try await desk.refused("graph", "validate", "\(desk.directory)/good.json", "--input", "1")
            #expect(input.contains("tasks.a.each: expected a list"), "\(input)")
            let file = try await desk.refused("graph", "run", "\(desk.directory)/none.json")
            #expect(file.contains("none.json cannot be read"), "\(file)")
            let none = try await desk.refused("worker", "run", code: 64)
            #expect(none.contains("specify either tasks, such as --task resize=./resize.sh"), "\(none)")
            let task = try await desk.refused("worker", "run", "resize", code: 64)
            #expect(task.contains("'resize' is not TASK=COMMAND"), "\(task)")
        }
    }
}
