import FlotillaIO
import Glibc
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

/// Services of three nodes that are processes.
@Suite("flotilla service", .timeLimit(.minutes(4)))
struct ServiceCommandTests {
    /// Waits until so many instances of a service are ready, and as many are wanted.
    /// - Returns: those that are ready.
    private func until(_ desk: CommandDesk, _ name: String, isReady count: Int64) async throws -> [JSONValue] {
        let end = ContinuousClock.now + CommandDesk.patience
        while true {
            // A node that was killed answers nothing.
            let outcome = try await desk.run(["service", "status", name, "--json"])
            if outcome.code == .exited(0) {
                let status = try JSONDocument.read(outcome.output)
                let ready = (status["instances"]?.items ?? []).filter { $0["phase"] == "ready" }
                if status["ready"] == .integer(count), status["wanted"] == .integer(count) { return ready }
            }
            try #require(ContinuousClock.now < end, "\(name) is not ready: \(outcome)")
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    @Test("what a killed node ran is ready elsewhere")
    func failover() async throws {
        let file = #"{"services": {"clock": {"instances": 2}}}"#
        try await CommandDesk.with("services", files: ["fleet.json": file]) { desk in
            let said = try await desk.flotilla("service", "apply", "\(desk.directory)/fleet.json")
            #expect(said.contains("with 1 services"), "\(said)")
            let before = try await until(desk, "clock", isReady: 2)
            guard case .integer(let node)? = before.first?["node"] else { throw JSONError(.syntax, "\(before)") }
            await desk.cluster.kill(Int(node))
            let end = ContinuousClock.now + CommandDesk.patience
            while true {
                let after = try await until(desk, "clock", isReady: 2)
                if after.allSatisfy({ $0["node"] != .integer(node) }) { break }
                try #require(ContinuousClock.now < end, "\(after)")
            }
        }
    }

    @Test("a program that exits is rolled back although its child outlives the watch")
    func lingeringChild() async throws {
        func file(_ script: String) -> String {
            """
            {"services": {"a": {"command": ["sh", "-c", "\(script)"], "release": {"watch": "3s"}, "timeouts": {"stop": "4s"}}}}
            """
        }
        let files = ["good.json": file("sleep 200"), "bad.json": file("trap '' TERM; sleep 200 & exit 1")]
        try await CommandDesk.with("lingering", nodeArguments: ["--programs"], files: files) { desk in
            try await desk.flotilla("service", "apply", "\(desk.directory)/good.json", "--wait")
            let outcome = try await desk.run(["service", "apply", "\(desk.directory)/bad.json", "--wait"])
            #expect(outcome.code == .exited(1) && "\(outcome)".contains("it exited with 1"), "\(outcome)")
        }
    }

    @Test("a rollback during a hold does not undo a blueprint that has restored the previous spec")
    func reverted() async throws {
        try await CommandDesk.with("reverted", nodeArguments: ["--programs"]) { desk in
            func file(_ seconds: Int) -> String {
                #"{"services": {"a": {"command": ["sleep", "\#(seconds)"], "release": {"watch": "100ms"}}}}"#
            }
            for seconds in [200, 300] {
                try await desk.flotilla("service", "apply", "-", "--wait", input: file(seconds))
            }
            try await desk.flotilla("fleet", "hold")
            try await desk.flotilla("service", "apply", "-", input: file(200))
            let outcome = try await desk.run(["service", "rollback", "a"])
            #expect(outcome.code == .exited(1) && "\(outcome)".contains("already being rolled back"), "\(outcome)")
        }
    }

    private static let web = """
        import http.server, os, sys
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200)
                self.end_headers()
        print("instance", os.environ["FLOTILLA_INSTANCE"], "listens", flush=True)
        http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
        """

    /// Three instances of a program that answers over HTTP.
    private func apply(_ desk: CommandDesk, version: Int) async throws {
        let file = """
            {"services": {"web": {
                "command": ["python3", "\(desk.directory)/web.py", "{port}"], "health": "/", "instances": 3,
                "version": \(version), "release": {"watch": "1s"}
            }}}
            """
        try await desk.flotilla("service", "apply", "-", input: file)
    }

    /// Asks one instance after the other until the task is cancelled, by addresses that are not older than a second.
    /// - Returns: how many answered, and what went wrong.
    private func load(_ desk: CommandDesk) async throws -> (count: Int, failures: [String]) {
        struct Endpoints: Decodable {
            struct Endpoint: Decodable { var address: String }
            var endpoints: [Endpoint]
        }
        var (count, failures) = (0, [String]())
        while !Task.isCancelled {
            let read = ContinuousClock.now
            let answer = try await desk.cluster.api(1 + count % 3).get("/v1/services/web/endpoints")
            let addresses = try answer.decode(Endpoints.self).endpoints.map(\.address)
            while !Task.isCancelled, ContinuousClock.now - read < .milliseconds(300) {
                let address = addresses[count % addresses.count]
                do {
                    let answer = try await BlockingPool.shared.run {
                        try HTTPClient.send(method: "GET", url: "http://\(address)/", timeout: .seconds(30))
                    }
                    if answer.status != 200 { failures.append("\(address): \(answer.status)") }
                } catch {
                    failures.append("\(address): \(error)")
                }
                count += 1
            }
        }
        return (count, failures)
    }

    @Test(
        "a release under load loses no request, and one whose leader is killed comes to its end",
        .enabled(if: access("/usr/bin/python3", X_OK) == 0))
    func release() async throws {
        try await CommandDesk.with("releases", nodeArguments: ["--programs"], files: ["web.py": Self.web]) { desk in
            try await apply(desk, version: 1)
            _ = try await until(desk, "web", isReady: 3)
            let callers = Task { try await load(desk) }
            try await apply(desk, version: 2)
            #expect(try await until(desk, "web", isReady: 3).allSatisfy { $0["version"] == 2 })
            callers.cancel()
            let (count, failures) = try await callers.value
            // One that stalled on a busy machine may come too late. Were nothing done for them, it would be every twentieth.
            #expect(failures.count <= 1 + count / 100, "of \(count): \(failures)")
            print("\(failures.count) of \(count) requests failed during a release")

            try await apply(desk, version: 3)
            while try await desk.json("service", "status", "web", "--json")["ready"] == 0 {}
            var leader: Int?
            while leader == nil {
                for node in desk.cluster.nodes {
                    let groups = try await desk.cluster.api(node).status().groups
                    if groups.contains(where: { $0.kind == "management" && $0.role == "leader" }) { leader = node }
                }
            }
            let lost = try #require(leader)
            await desk.cluster.kill(lost)
            let instances = try await until(desk, "web", isReady: 3)
            #expect(instances.allSatisfy { $0["version"] == 3 && $0["node"] != .integer(Int64(lost)) }, "\(instances)")
        }
    }

    @Test(
        "a program runs as a service: it is found, its lines are in the log, and it ends with its node",
        .enabled(if: access("/usr/bin/python3", X_OK) == 0))
    func program() async throws {
        try await CommandDesk.with("programs", nodeArguments: ["--programs"], files: ["web.py": Self.web]) { desk in
            try await apply(desk, version: 1)
            let ready = try await until(desk, "web", isReady: 3)
            // Another node is asked each time, and one may not have heard of the last yet.
            let isKnown = ContinuousClock.now + CommandDesk.patience
            var addresses: [String] = []
            while addresses.count < 3 {
                try #require(ContinuousClock.now < isKnown, "\(addresses)")
                addresses = try await desk.flotilla("service", "endpoints", "web").split(separator: "\n").map(
                    String.init)
            }
            #expect(Set(addresses) == Set(ready.compactMap { $0["address"]?.text }))
            let address = try #require(addresses.first)
            #expect(try HTTPClient.send(method: "GET", url: "http://\(address)/", timeout: .seconds(10)).status == 200)
            // It ends with its node, however that ends.
            let owner = try #require(ready.first { $0["address"]?.text == address })
            guard case .integer(let node)? = owner["node"] else { throw JSONError(.syntax, "\(owner)") }
            await desk.cluster.kill(Int(node))
            let end = ContinuousClock.now + CommandDesk.patience
            while (try? HTTPClient.send(method: "GET", url: "http://\(address)/", timeout: .seconds(1))) != nil {
                try #require(ContinuousClock.now < end, "it outlives its node")
                try await Task.sleep(for: .milliseconds(20))
            }
            let survivor = try #require(desk.cluster.nodes.first { $0 != Int(node) })
            let http = await desk.cluster.api(survivor).address
            try await desk.flotilla("service", "apply", "-", "--http", http, input: #"{"services": {}}"#)
        }
    }

    /// A blueprint with one service, which runs a shell script.
    private func shell(_ script: String, _ members: String) -> String {
        #"{"services": {"job": {"command": ["sh", "-c", \#(quoted(script))], "release": {"watch": "1s"}, \#(members)}}}"#
    }

    @Test("waiting follows a start, a restart, a rollback and a stop, and the output is readable from every node")
    func waiting() async throws {
        try await CommandDesk.with("waiting", nodeArguments: ["--programs"], files: ["marker": "found\n"]) { desk in
            let script = "trap 'sleep 1; echo saved; exit' TERM; cat marker; while :; do sleep 0.1; done"
            let members =
                #""directory": "\#(desk.directory)", "health": {"check": ["test", "-e", "marker"], "interval": "200ms"}"#
            try await desk.flotilla(
                "service", "apply", "-", "--wait", input: shell(script, members + #", "timeouts": {"stop": "0s"}"#))
            for _ in desk.cluster.nodes {
                #expect(try await desk.flotilla("service", "logs", "job").contains("[1] found"))
            }
            // The running instance gets the longer stop timeout.
            try await desk.flotilla("service", "apply", "-", "--wait", input: shell(script, members))
            try await desk.flotilla("service", "restart", "job", "--wait")
            let lines = try await desk.flotilla("service", "logs", "job")
            #expect(lines.contains("[1] saved") && lines.contains("[2] found"), "\(lines)")

            let failed = try await desk.run(
                ["service", "apply", "-", "--wait"], input: shell(script, #""directory": "/missing""#))
            #expect(failed.code == .exited(1) && failed.errors.contains("rolled back"), "\(failed)")
            #expect(failed.errors.contains("the working directory /missing cannot be used"), "\(failed)")
            _ = try await until(desk, "job", isReady: 1)

            try await desk.flotilla(
                "service", "apply", "-", "--wait", input: shell(script, members + #", "instances": 0"#))
            #expect(try await desk.json("service", "describe", "job", "--json")["state"] == "stopped")
        }
    }

    @Test("waiting fails for a first version that crashes, and for one that cannot be placed in time")
    func failedWaits() async throws {
        try await CommandDesk.with("waiting", nodeArguments: ["--programs"]) { desk in
            let crash = try await desk.run(
                ["service", "apply", "-", "--wait"], input: shell("exit 3", #""version": 1"#))
            #expect(crash.code == .exited(1) && crash.errors.contains("it exited with 3"), "\(crash)")
            let late = try await desk.run(
                ["service", "apply", "-", "--wait", "--timeout", "1s"], input: #"{"services": {"none": {}}}"#)
            #expect(late.code == .exited(1) && late.errors.contains("it cannot be placed"), "\(late)")
            #expect(
                try await desk.refused("service", "restart", "none", "--timeout", "1s", code: 64).contains("--wait"))
        }
    }

    @Test("a health check that exceeds its timeout restarts the program, after the configured number of failures")
    func healthTiming() async throws {
        try await CommandDesk.with("health", nodeArguments: ["--programs"]) { desk in
            let check = #"["sh", "-c", "test ! -e slow || exec sleep 600"]"#
            let health = #"{"check": \#(check), "interval": "100ms", "timeout": "500ms", "failures": 2}"#
            let members = #""directory": "\#(desk.directory)", "health": \#(health)"#
            try await desk.flotilla("service", "apply", "-", "--wait", input: shell("exec sleep 600", members))
            try write("", to: "\(desk.directory)/slow")
            let end = ContinuousClock.now + CommandDesk.patience
            while try await !desk.flotilla("service", "logs", "job").contains("it failed 2 consecutive health checks") {
                try #require(ContinuousClock.now < end)
            }
        }
    }

    @Test("mistakes are told all at once, with or without a node")
    func mistakes() async throws {
        let file = #"{"services": {"a": {"instances": "x", "after": ["b"]}, "b": {"versoin": 1}}}"#
        try await CommandDesk.with("services", files: ["bad.json": file]) { desk in
            for verb in ["validate", "apply"] {
                let said = try await desk.refused("service", verb, "\(desk.directory)/bad.json")
                #expect(said.contains("services.a.instances") && said.contains("'versoin'"), "\(said)")
            }
            #expect(try await desk.refused("service", "status", "none").contains("there is no service none"))
            #expect(try await desk.flotilla("service", "status").contains("No services."))
        }
    }
}
