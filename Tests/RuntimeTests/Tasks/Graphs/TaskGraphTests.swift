import Testing

@testable import FlotillaFeatures
@testable import FlotillaTasks
@testable import FlotillaValues

extension GraphValue: ExpressibleByIntegerLiteral, ExpressibleByStringLiteral, ExpressibleByBooleanLiteral,
    ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral
{
    init(integerLiteral value: Int64) { self = .scalar(.integer(value)) }
    init(stringLiteral value: String) { self = .scalar(.string(value)) }
    init(booleanLiteral value: Bool) { self = .scalar(.bool(value)) }
    init(arrayLiteral elements: GraphValue...) { self = .array(elements) }
    init(dictionaryLiteral members: (String, GraphValue)...) { self.init(members: members) }
}

@Suite("Graphs of tasks") struct TaskGraphTests {
    private func graph(_ text: String) throws -> TaskGraph { try TaskGraph(JSONValue(parsing: Array(text.utf8))) }

    private func faults(_ text: String, input: JSONValue = .null) -> [Substring] {
        do {
            try graph(text).validate(input: input)
            return []
        } catch {
            return "\(error)".split(separator: "\n").dropFirst().map { $0 }
        }
    }

    @Test("a graph is the same whether it is written or built")
    func reading() throws {
        let written = try graph(
            #"""
            {"tasks": {
                "fetch": {"input": {"url": {"$from": "input.url"}}},
                "resize": {"task": "resize2", "queue": "media", "each": {"$from": "fetch.photos"}, "attempts": 2,
                           "input": {"$from": "item.name", "default": "x"}, "resources": {"gpu": 1}, "priority": 2,
                           "partial": true, "timeouts": {"queue": "1h", "run": "1.5s", "heartbeat": "1m"}},
                "tell": {"after": "resize", "if": {"$from": "input.tell"}, "optional": true, "labels": {"zone": "b"}}
            }, "output": [{"$from": "resize"}]}
            """#)
        let built = TaskGraph(
            [
                "fetch": GraphTask(input: ["url": .from("input.url")]),
                "resize": GraphTask(
                    "resize2", input: .from("item.name", default: "x"), queue: "media", each: .from("fetch.photos"),
                    attempts: 2, needs: TaskNeeds(resources: ["gpu": 1]), priority: 2,
                    timeouts: TaskTimeouts(queue: .seconds(3_600), run: .milliseconds(1_500), heartbeat: .seconds(60)),
                    isPartial: true),
                "tell": GraphTask(
                    after: ["resize"], condition: .from("input.tell"), needs: TaskNeeds(labels: ["zone": "b"]),
                    isOptional: true),
            ], output: [.from("resize")])
        #expect(written == built)
        #expect(try TaskGraph(built.json) == built)
        #expect(built.dependencies == ["fetch": [], "resize": ["fetch"], "tell": ["resize"]])
        try built.validate(input: ["url": "u", "tell": true])
    }

    @Test("all mistakes are told at once, with their places")
    func mistakes() {
        #expect(
            faults(#"{"tasks": {"a": {"inputs": 1, "queue": 5}, "b": 7}, "outputs": 1}"#) == [
                "the graph: unknown member 'outputs'; valid members: output, tasks, tenant",
                "tasks.a: unknown member 'inputs'; valid members: after, attempts, each, if, input, labels, optional, partial, priority, queue, resources, task, timeouts",
                "tasks.a.queue: expected a name", "tasks.b: expected an object",
            ])
        #expect(
            faults(
                #"""
                {"tasks": {
                    "a": {"input": {"x": [{"$from": "nobody.url"}]}, "after": ["missing"], "priority": 7},
                    "b": {"input": {"$from": "input.photos"}}, "c": {"input": {"$from": "item"}}, "item": {}, "d.e": {}
                }, "output": {"$from": "gone"}}
                """#, input: ["photo": 1]) == [
                    "tasks.a: priority must be from 0 to 3, got 7", "tasks.a.after: there is no task 'missing'",
                    "tasks.a.input.x[0]: there is no task 'nobody'",
                    "tasks.b.input: the graph's input has no 'photos'",
                    "tasks.c.input: 'item' is only available in a task with 'each'",
                    "tasks.d.e: a name must have up to 64 letters, digits, '-' and '_'",
                    "tasks.item: the name is reserved", "output: there is no task 'gone'",
                ])
        #expect(faults(#"{"tasks": {}}"#) == ["tasks: at least one task is required"])
        #expect(
            faults(#"{"tasks": {"a": {}, "b": {"after": ["a", "d"]}, "c": {"after": ["b"]}, "d": {"after": ["c"]}}}"#)
                == ["tasks: b -> d -> c -> b form a dependency cycle"])
    }

    @Test(
        "a value that could only fail later, or be misread, is refused before anything runs",
        arguments: [
            (#""input": {"$from": "a", "defualt": 1}"#, "tasks.b.input: a reference has a path"),
            (#""input": [{"$from": 7}]"#, "tasks.b.input[0]: a reference has a path"),
            (#""input": {"$from": "a", "default": {"$from": "a"}}"#, "tasks.b.input.default: a default cannot"),
            (#""if": "true""#, "tasks.b.if: expected true or false"),
            (#""if": {"$from": "input.list"}"#, "tasks.b.if: expected true or false"),
            (#""if": {"$from": "a", "default": 0}"#, "tasks.b.if: expected true or false"),
            (#""if": {"$from": "item"}, "each": [true]"#, "tasks.b.if: the condition applies to the whole task"),
            (#""each": "a""#, "tasks.b.each: expected a list"),
            (#""each": {"$from": "input.list"}, "input": {"$from": "item.x"}"#, "tasks.b.input: element 1 of 'each'"),
            (#""partial": true"#, "tasks.b.partial: only a task with 'each'"),
            (#""timeouts": {"run": 5}"#, "tasks.b.timeouts.run: expected a duration"),
            (#""timeouts": {"wait": "5s"}"#, "tasks.b.timeouts: unknown member 'wait'"),
            (#""timeouts": {"heartbeat": "1s"}"#, "tasks.b: the heartbeat timeout must be from 5s to 365d"),
        ])
    func valueMistakes(members: String, fault: String) {
        let found = faults(#"{"tasks": {"a": {}, "b": {\#(members)}}}"#, input: ["list": [["x": 1], ["y": 2]]])
        #expect(found.count == 1 && found[0].hasPrefix(fault), "\(found)")
    }

    @Test("without an input, only the graph itself is validated")
    func withoutInput() throws {
        try graph(#"{"tasks": {"a": {"if": {"$from": "input.on"}, "each": {"$from": "input.list"}}}}"#).validate()
    }

    @Test("a task begins when those before it are done, with their results in its input")
    func decisions() throws {
        let graph = try graph(
            #"""
            {"tasks": {
                "a": {}, "b": {"input": {"n": {"$from": "a.list.1"}, "i": {"$from": "input"}}},
                "each": {"each": {"$from": "a.list"}, "input": [{"$from": "item"}, {"$from": "b"}]},
                "odd": {"input": {"$from": "a.nothing"}}, "last": {"after": ["each", "odd"]}
            }}
            """#)
        var progress = GraphProgress(graph, input: 9)
        #expect(progress.first == ["a"] && progress.decide("a") == .run(input: .null))
        #expect(progress.end("a", .done(["list": [5, 6]])) == ["b", "odd"])
        #expect(progress.decide("b") == .run(input: ["n": 6, "i": 9]))
        #expect(progress.decide("odd") == .end(.failed("there is no a.nothing")))
        #expect(progress.end("b", .done("B")) == ["each"])
        #expect(progress.decide("each") == .runEach([[5, "B"], [6, "B"]]))
        #expect(progress.end("odd", .failed("there is no a.nothing")).isEmpty)
        #expect(progress.end("each", .done([1, 2])) == ["last"])
        #expect(progress.decide("last") == .end(.blocked(by: "odd")))
        #expect(progress.failures.map(\.name) == ["odd"])
    }

    @Test("what stands on a task that was left out is left out as well, unless it says what to take instead")
    func leavingOut() throws {
        let graph = try graph(
            #"""
            {"tasks": {
                "check": {"if": {"$from": "input.check"}}, "use": {"input": {"$from": "check.result"}},
                "other": {"input": {"$from": "check.result", "default": "none"}}, "behind": {"after": ["check"]}
            }}
            """#)
        var progress = GraphProgress(graph, input: ["check": false])
        #expect(progress.decide("check") == .end(.leftOut("its condition is false")))
        #expect(progress.end("check", .leftOut("")) == ["behind", "other", "use"])
        #expect(progress.decide("use") == .end(.leftOut("check was left out")))
        #expect(progress.decide("other") == .run(input: "none"))
        #expect(progress.decide("behind") == .run(input: .null))
        for (name, outcome) in [("use", GraphProgress.Outcome.leftOut("")), ("other", .done(1)), ("behind", .done(2))] {
            _ = progress.end(name, outcome)
        }
        #expect(try progress.output() == ["use": .null, "other": 1, "behind": 2])
    }

    @Test("ten thousand tasks in a chain are checked, walked through and drawn")
    func long() throws {
        let names = (0..<TaskGraph.tasksMax).map { "t\($0)" }
        var tasks = ["t0": GraphTask()]
        for (one, next) in zip(names, names.dropFirst()) { tasks[next] = GraphTask(input: .from(one)) }
        let graph = TaskGraph(tasks)
        try graph.validate(input: .null)
        var progress = GraphProgress(graph, input: .null)
        var (ready, count) = (progress.first, 0)
        while let name = ready.popLast() {
            ready += progress.end(name, .done(1))
            count += 1
        }
        #expect(count == TaskGraph.tasksMax)
        #expect(try progress.output() == ["t9999": 1])
        let states: [JSONValue] = names.indices.map { index in
            ["name": .string(names[index]), "status": "done", "after": index == 0 ? [] : [.string(names[index - 1])]]
        }
        #expect(GraphDrawing(states).tree.split(separator: "\n").count == TaskGraph.tasksMax + 1)
    }

    @Test("the tree has each task once, behind the first on which it depends")
    func drawing() {
        let drawing = GraphDrawing([
            ["name": "fetch", "status": "done", "after": []],
            ["name": "resize", "status": "running", "after": ["fetch"], "done": 3, "count": 10],
            ["name": "check", "status": "failed", "after": ["fetch"], "reason": "no"],
            ["name": "publish", "status": "waiting", "after": ["check", "resize"]],
        ])
        #expect(
            drawing.tree == """
                TASK           STATUS
                fetch          done
                ├─ check       failed   no
                │  └─ publish  waiting  also after resize
                └─ resize      running  3 of 10

                """)
        #expect(drawing.dot.contains(#""fetch" -> "resize""#) && drawing.dot.contains("fillcolor=salmon"))
    }
}
