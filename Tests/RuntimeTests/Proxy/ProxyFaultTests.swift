import FlotillaIO
import Testing

@testable import FlotillaProxy
@testable import FlotillaValues

@Suite("A proxy with a shard that is down, hangs or was added", .timeLimit(.minutes(1)))
struct ProxyFaultTests {
    private static let time = "@2026-01-01T00:00:00Z"

    private func probe(_ desk: ProxyDesk, times: Int = NodeHealth.failuresMax) async {
        for _ in 0..<times { for shard in desk.proxy.shards { await shard.probe() } }
    }

    private func batch(_ desk: ProxyDesk, _ jobs: [JSONValue]) async -> [JSONValue] {
        await desk.ask("POST", "/v1/jobs", ["jobs": .array(jobs)]).value["jobs"]?.elements ?? []
    }

    // MARK: Hung shards

    @Test("after one probe has timed out, new IDs avoid the shard")
    func newIDs() async throws {
        let desk = try ProxyDesk("a", "b")
        desk.shards.set(.hung, "b")
        await probe(desk, times: 1)
        #expect(desk.proxy.shards.map(\.isInDoubt) == [false, true])
        for _ in 0..<20 { #expect(await desk.ask("POST", "/v1/jobs", [:]).value["in"] == "a") }
        #expect(await batch(desk, Array(repeating: [:], count: 20)).count { $0["in"] == "a" } == 20)
    }

    @Test("a list stops waiting for a shard when the probes find it hung, and uses it again when it responds")
    func lists() async throws {
        let desk = try ProxyDesk("a", "b")
        desk.shards.put("x", in: "a")
        desk.shards.set(.hung, "b")
        async let waiting = desk.ask("GET", "/v1/workflows")
        await desk.shards.hanging.wait()
        await probe(desk)
        let page = await waiting.value
        #expect(page["unavailable"] == ["b"] && page["workflows"]?.elements.count == 1)
        #expect(await desk.ask("GET", "/v1/workflow-count").value["unavailable"] == ["b"])
        #expect(await desk.ask("GET", "/v1/jobs/\(desk.name(in: "b"))").status == 503)
        desk.shards.set(nil, "b")
        await probe(desk, times: 1)
        #expect(await desk.ask("GET", "/v1/workflows").value["unavailable"] == nil)
    }

    @Test("a change that was sent to a shard before it was found hung has an unknown outcome")
    func changes() async throws {
        let desk = try ProxyDesk("a", "b")
        desk.shards.set(.hung, "b")
        async let waiting = desk.ask("POST", "/v1/workflows/\(desk.name(in: "b"))/signals/paid")
        await desk.shards.hanging.wait()
        await probe(desk)
        #expect(await waiting.status == 502)
    }

    @Test("a shard that is not ready still gets the requests that need it")
    func notReady() async throws {
        let desk = try ProxyDesk("a")
        desk.shards.set(.busy, "a")
        await probe(desk)
        desk.shards.set(nil, "a")
        #expect(await desk.ask("POST", "/v1/jobs", ["id": "x"]).status == 201)
    }

    @Test("forks and occurrences in a healthy shard are found before any probe notices a hung one")
    func search() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        let (fork, recurring) = (desk.name(in: "a"), desk.name(in: "c"))
        desk.shards.put(fork, in: "c")
        desk.shards.set(.hung, "b")
        #expect(await desk.ask("GET", "/v1/workflows/\(fork)").value["shard"] == "c")
        #expect(await desk.ask("POST", "/v1/workflows/\(fork)/cancel").value["shard"] == "c")
        for day in 10..<30 {
            let id = "\(recurring)@2026-01-\(day)T00:00:00Z"
            desk.shards.put(id, in: "c")
            #expect(await desk.ask("POST", "/v1/jobs/\(id)/retry").value["shard"] == "c")
        }
    }

    // MARK: Missing shards

    @Test("a resource is missing only if every shard says so", arguments: [FakeShards.Fault.absent, .busy])
    func missing(fault: FakeShards.Fault) async throws {
        let desk = try ProxyDesk("a", "b", "c")
        let id = desk.name(in: "a")
        desk.shards.set(fault, "b")
        for (method, path) in [
            ("GET", "workflows/\(id)"), ("POST", "workflows/\(id)/cancel"), ("DELETE", "jobs/\(id)\(Self.time)"),
        ] {
            #expect(await desk.ask(method, "/v1/\(path)").status == 503)
        }
    }

    @Test("a partial page has the members of a whole one")
    func shape() async throws {
        let desk = try ProxyDesk("a", "b")
        desk.shards.set(.absent, "a")
        let page = await desk.ask("GET", "/v1/workflows?limit=1").value
        #expect(page == ["workflows": [], "next": .null, "unavailable": ["a"]])
    }

    @Test("errors on the routes of scheduled-db have its member")
    func former() async throws {
        let desk = try ProxyDesk("a")
        desk.shards.set(.absent, "a")
        let answer = await desk.ask("GET", "/jobs/x")
        #expect(answer.status == 503 && answer.value["error"]?.text?.contains("shard a") == true)
    }

    @Test("a refusal is passed on, unless another shard has made the change")
    func refusals() async throws {
        let desk = try ProxyDesk("a", "b")
        desk.shards.put("x", in: "a")
        desk.shards.set(.locked, "b")
        #expect(await desk.ask("GET", "/v1/workflows").status == 401)
        #expect(await desk.ask("DELETE", "/v1/workflows?finished=1").value == ["pruned": 1, "unavailable": ["b"]])
        let jobs: [JSONValue] = ["a", "b"].map { ["id": .string(desk.name(in: $0))] }
        #expect(await batch(desk, jobs).map { $0["status"] } == [201, 401])
        desk.shards.set(.locked, "a")
        #expect(await desk.ask("POST", "/v1/jobs", ["jobs": .array(jobs)]).status == 401)
    }

    @Test("named jobs of a batch fail over with their dependents, and are created once")
    func failover() async throws {
        let desk = try ProxyDesk("a", "b", "c") { $0.movesNamed = true }
        let id = desk.name(in: "b")
        let next = JSONValue.string(desk.proxy.map.order(of: id)[1])
        desk.shards.set(.absent, "b")
        let made = await batch(desk, [["id": .string(id)], ["after": [.string(id)]]])
        #expect(made.map { $0["status"] } == [201, 201] && made.map { $0["in"] } == [next, next])
        desk.shards.set(nil, "b")
        await probe(desk)
        #expect(await batch(desk, [["id": .string(id)]]).map { $0["status"] } == [200])
        #expect(await desk.ask("POST", "/v1/jobs", ["after": [.string(id)]]).value["in"] == next)
    }

    // MARK: Placement

    @Test("a job that waits for an occurrence goes to the shard of the recurring job")
    func afterOccurrence() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        for number in 0..<10 {
            let after = JSONValue.string(desk.name(in: "b", number) + Self.time)
            #expect(await desk.ask("POST", "/v1/jobs", ["after": [after]]).value["in"] == "b")
        }
    }

    @Test("a job joins its dependency in a shard that is being removed, and its ID stays one job")
    func afterRemoved() async throws {
        let desk = try ProxyDesk("a", "b:0") { $0.former = [("a", 1), ("b", 1)] }
        let former = try #require(desk.proxy.formerMap)
        let old = try #require((0...).lazy.map { "old-\($0)" }.first { former.home(of: $0) == "b" })
        desk.shards.put(old, in: "b")
        let made = await desk.ask("POST", "/v1/jobs", ["after": [.string(old)]]).value
        let id = try #require(made["id"])
        #expect(made["in"] == "b")
        #expect(await desk.ask("POST", "/v1/jobs", ["id": id, "after": [.string(old)]]).status == 200)
        #expect(await desk.ask("POST", "/v1/jobs", ["id": id]).status == 200)
        #expect(desk.shards.things("a").isEmpty)
    }

    @Test("a fork cannot take an ID that another shard has")
    func fork() async throws {
        let desk = try ProxyDesk("a", "b")
        let (origin, taken) = (desk.name(in: "a"), desk.name(in: "b"))
        desk.shards.put(origin, in: "a")
        #expect(await desk.ask("POST", "/v1/workflows/\(origin)/fork", ["id": .string(taken)]).status == 200)
        desk.shards.put(taken, in: "b")
        #expect(await desk.ask("POST", "/v1/workflows/\(origin)/fork", ["id": .string(taken)]).status == 409)
        #expect(await desk.ask("POST", "/v1/workflows/nobody/fork", ["id": .string(taken)]).status == 404)
    }

    @Test("a payload reaches its shard byte for byte, alone and in a batch")
    func payloads() async throws {
        let desk = try ProxyDesk("a", "b")
        let payload = #"{"z": 19.90, "a": [1.0, 1e3, "\u00e9 \\", "\"],:}"]}"#
        let job = #"{ "id": null, "body": \#(payload) }"#
        for text in [job, "\u{FEFF}" + job, #"{"url": null, "jobs": [\#(job)]}"#] {
            let answer = await desk.ask("POST", "/v1/jobs", text: text).value
            let made = answer["jobs"]?.elements.first ?? answer
            #expect(made["in"] == .string(desk.proxy.map.home(of: try #require(made["id"]?.text))))
            #expect(desk.shards.bodies.last?.contains(payload) == true)
        }
    }
}
