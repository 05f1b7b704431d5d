import FlotillaFleet
import FlotillaRaft
import FlotillaValues
import Testing

@testable import FlotillaFeatures
@testable import FlotillaServices

@Suite("Blueprints as people write them") struct BlueprintFileTests {
    private func read(_ text: String) throws -> BlueprintFile { try BlueprintFile(parsing: Array(text.utf8)) }

    private func faults(_ text: String) throws -> [String] {
        let error = try #require(throws: WorkflowError.self) { try read(text) }
        #expect(error.code == .invalidInput)
        return error.message.split(separator: "\n").dropFirst().map(String.init)
    }

    @Test("a short one gets the defaults, and services stand in the order of their names")
    func short() throws {
        let file = try read(
            #"{"services": {"poller": {}, "mailer": {"version": 2, "instances": 3, "spread": "zone"}}}"#)
        var mailer = ServiceSpec(name: "mailer", version: 2, instances: 3)
        mailer.placement.spread = "zone"
        #expect(file.services == [mailer, ServiceSpec(name: "poller", version: 1, instances: 1)])
        #expect(file.name == "default" && file.revision == nil && file.blueprint.revision == 0)
    }

    @Test("all that there is to say is read")
    func whole() throws {
        let file = try read(
            #"""
            {"name": "shop", "revision": 7, "atomic": true, "services": {
                "database": {"labels": {"disk": "ssd"}, "processors": 0.5, "memory": 500000000, "apart": "web",
                    "reconciling": "aggressive"},
                "web": {
                    "instances": 2, "after": ["database"], "near": [], "apart": ["cache"],
                    "command": ["./web", "--port", "{port}"], "variables": {"MODE": "live"}, "health": "/health",
                    "timeouts": {"start": "10s", "stop": "1m30s"},
                    "release": {"strategy": "canary", "minAvailable": 1, "watch": "1m", "failuresMax": 0.05}
                }
            }}
            """#)
        var database = ServiceSpec(name: "database", version: 1, instances: 1)
        database.placement.labels = [NodeLabel("disk", "ssd")]
        (database.placement.processors, database.placement.memory) = (500, 500_000_000)
        (database.placement.apart, database.placement.reconciling) = (["web"], .aggressive)
        var web = ServiceSpec(name: "web", version: 1, instances: 2)
        (web.after, web.placement.apart) = (["database"], ["cache"])
        var program = ServiceProgram(words: ["./web", "--port", "{port}"])
        (program.variables, program.health) = (["MODE": "live"], .http(path: "/health"))
        web.program = program
        (web.timeouts.start, web.timeouts.stop) = (.seconds(10), .seconds(90))
        (web.release.strategy, web.release.minAvailable) = (.canary, 1)
        (web.release.watch, web.release.failuresMax) = (.seconds(60), 50)
        #expect(file.services == [database, web] && file.blueprint.isAtomic)
        #expect(file.name == "shop" && file.revision == 7 && file.blueprint.revision == 7)
    }

    @Test("a range of instances has both of its ends, and is nothing for programs")
    func ranges() throws {
        let range = try read(#"{"services": {"a": {"instances": "2...5"}}}"#).services[0]
        #expect(range.instances == 2 && range.instancesMost == 5)
        #expect(try read(#"{"services": {"a": {"instances": "3...3"}}}"#).services[0].instancesMost == nil)
        for text in ["5...2", "0...3", "2..5", "...5", "2...", "2...10001", ""] {
            #expect(try faults(#"{"services": {"a": {"instances": "\#(text)"}}}"#).count == 1, "\(text)")
        }
        #expect(try faults(#"{"services": {"a": {"instances": "2...5", "command": ["a"]}}}"#).count == 1)
    }

    @Test("the health of a program is one of four kinds")
    func health() throws {
        #expect(
            try faults(#"{"services": {"a": {"command": ["a", "80"], "health": "/"}}}"#)[0].contains("put {port}"))
        for (text, health): (String, ServiceProgram.HealthCheck) in [
            (#""running""#, .running), (#""port""#, .port), (#""/a""#, .http(path: "/a")),
            (#"["./check", "{port}"]"#, .command(["./check", "{port}"])),
        ] {
            let file = try read(#"{"services": {"a": {"command": ["a", "{port}"], "health": \#(text)}}}"#)
            #expect(file.services[0].program?.health == health)
        }
    }

    @Test("sizes have binary units, and anything ambiguous is rejected")
    func sizes() throws {
        func file(_ size: String) -> String { #"{"services": {"a": {"memory": \#(size)}}}"# }
        for (text, bytes): (String, UInt64) in [
            ("512M", 512 << 20), ("512mb", 512 << 20), ("512 MiB", 512 << 20), ("1.5G", 3 << 29), ("2Ki", 2_048),
            ("1T", 1 << 40), ("0.0001K", 1),
        ] {
            #expect(try read(file("\"\(text)\"")).services[0].placement.memory == bytes, "\(text)")
        }
        for text in ["", "M", "512", "-1M", "1e3M", "1.2.3M", "512X", "512Mbit", "2000T", "99999999999999999999T"] {
            #expect(try faults(file("\"\(text)\"")).count == 1, "\(text)")
        }
    }

    @Test("a program has a working directory and the timing of its health check, and neither is silently ignored")
    func directoryAndTiming() throws {
        func file(_ members: String) -> String { #"{"services": {"a": {"command": ["a", "{port}"], \#(members)}}}"# }
        let members =
            #""directory": "/srv", "health": {"check": "/", "delay": "1s", "interval": "5s", "timeout": "3s", "failures": 9}"#
        let program = try #require(try read(file(members)).services[0].program)
        let timing = program.timing
        #expect(program.directory == "/srv" && program.health == .http(path: "/") && timing.failures == 9)
        #expect([timing.delay, timing.interval, timing.timeout] == [.seconds(1), .seconds(5), .seconds(3)])
        for members in [
            #""directory": """#, #""health": {"interval": "1s"}"#, #""health": {"check": "running"}"#,
            #""health": {"check": "port", "interval": "0s"}"#, #""health": {"check": "port", "timeout": "2m"}"#,
            #""health": {"check": "port", "failures": 0}"#, #""health": {"check": "port", "delay": "2m"}"#,
            #""health": {"check": "port", "retries": 1}"#,
        ] {
            #expect(try faults(file(members)).count == 1, "\(members)")
        }
        #expect(try faults(#"{"services": {"a": {"directory": "/srv"}}}"#).count == 1)
    }

    @Test("all faults are told at once, each with its place")
    func allFaults() throws {
        let faults = try faults(
            #"""
            {"revision": -1, "colour": "red", "services": {
                "a": {"instances": "three", "version": 0, "memory": -1, "after": ["b"], "sped": "zone"},
                "b": {"after": ["a"], "health": "port", "timeouts": {"start": "soon"}},
                "c": {"command": [], "variables": {"A": 1}},
                "d": 4, "e": {}, "e": {}
            }}
            """#)
        for (place, words) in [
            ("the blueprint: ", "unknown member 'colour'; valid members: atomic, name, revision, services"),
            ("revision: ", "a non-negative integer"), ("services: ", "'e' appears twice"),
            ("services.a.instances: ", "a range such as"), ("services.a.version: ", "from 1"),
            ("services.a.memory: ", "an integer"),
            ("services.a: ", "unknown member 'sped'; valid members: after, apart"),
            ("services.b.health: ", "only to a service with a program"), ("services.b.timeouts.start: ", "a duration"),
            ("services.c.command: ", "a program and its arguments"), ("services.c.variables.A: ", "a text"),
            ("services.d: ", "expected an object"),
        ] {
            #expect(faults.contains { $0.hasPrefix(place) && $0.contains(words) }, "\(place)\(words): \(faults)")
        }
    }

    @Test("what contradicts itself is told as well: circles, and numbers that no service can have")
    func sense() throws {
        #expect(
            try faults(#"{"services": {"a": {"after": ["b"]}, "b": {"after": ["a"]}}}"#)
                .contains { $0.contains("services.a.after") && $0.contains("a, b, a") })
        #expect(try faults(#"{"services": {"a": {"instances": -1}}}"#).count == 1)
        #expect(try faults(#"{"services": {"a b": {}}}"#).count == 1)
        #expect(try faults("{}") == ["services: there are none; an empty list is {}"])
    }

    @Test("what is no JSON says where")
    func syntax() throws {
        let error = try #require(throws: WorkflowError.self) { try read(#"{"services": {"a": {]}}"#) }
        #expect(error.message.contains("at byte 20"), "\(error)")
        for text in ["", "[]", "3", "null", #"{"services": []}"#] {
            #expect(throws: WorkflowError.self) { try read(text) }
        }
    }
}
