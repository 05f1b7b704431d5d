import FlotillaIO
import Testing

@testable import FlotillaProxy
@testable import FlotillaValues

@Suite("A proxy in front of several deployments")
struct ShardProxyTests {
    private func start(_ id: String? = nil) -> JSONValue {
        id.map { ["type": "order", "id": .string($0)] } ?? ["type": "order"]
    }

    @Test("what is created under a name is where it belongs, and found there by any proxy")
    func names() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        for number in 0..<30 {
            let id = "order/\(number)"
            let made = await desk.ask("POST", "/v1/workflows", start(id))
            let home = desk.proxy.map.home(of: id)
            #expect(made.status == 201 && made.value["in"] == .string(home) && desk.shards.things(home).contains(id))
            let found = await desk.ask("GET", "/v1/workflows/order%2F\(number)/result?wait=1s")
            #expect(found.status == 200 && found.value["shard"] == .string(home))
            #expect(await desk.ask("POST", "/v1/workflows", start(id)).status == 200)
        }
        #expect(await desk.ask("GET", "/v1/workflows/nobody").status == 404)
    }

    @Test("what has no name gets one that belongs where it is created")
    func newNames() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        for path in ["/v1/workflows", "/v1/jobs", "/jobs"] {
            for _ in 0..<10 {
                let made = await desk.ask("POST", path, start())
                let id = try #require(made.value["id"]?.text)
                #expect(made.status == 201 && made.value["in"] == .string(desk.proxy.map.home(of: id)))
            }
        }
        // A schedule has to have one, and a shard says so best.
        #expect(await desk.ask("POST", "/v1/schedules", ["workflow": "report"]).status == 400)
        #expect(await desk.ask("POST", "/v1/workflows", ["id": 5]).status == 400)
        #expect(await desk.ask("POST", "/v1/workflows").status == 400)
    }

    @Test("headers of the request arrive without those of the connection")
    func headers() async throws {
        let desk = try ProxyDesk("a")
        _ = await desk.ask(
            "POST", "/v1/workflows", start(),
            headers: [
                ("authorization", "Bearer secret"), ("traceparent", "00-1"), ("connection", "close, x-hop"),
                ("x-hop", "1"), ("host", "localhost"), ("te", "trailers"), ("content-length", "17"),
            ])
        let headers = try #require(desk.shards.headers.first)
        #expect(headers.keys.sorted() == ["authorization", "traceparent", "via"])
        #expect(headers["authorization"] == "Bearer secret")
        let loop = await desk.ask("GET", "/v1/workflows/a", headers: [("via", headers["via"] ?? "")])
        #expect(loop.status == 508)
    }

    @Test("a stream token finds a run outside its home shard, although the other shards reject it")
    func streamToken() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        let id = desk.name(in: "a")
        desk.shards.put(id, in: "b")
        for shard in ["a", "c"] { desk.shards.set(.locked, shard) }
        let path = "/v1/workflows/\(id)/tokens/secret/stream"
        #expect(await desk.ask("GET", path).value["shard"] == "b")
        desk.shards.set(.locked, "b")
        #expect(await desk.ask("GET", path).status == 401)
    }

    // MARK: Faults

    @Test("a shard that is down leaves the others as they are")
    func oneDown() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        let ids = Dictionary(uniqueKeysWithValues: ["a", "b", "c"].map { ($0, desk.name(in: $0)) })
        for id in ids.values { #expect(await desk.ask("POST", "/v1/workflows", start(id)).status == 201) }
        desk.shards.set(.absent, "b")
        _ = desk.shards.takeSeen()
        for _ in 0..<10 {
            for shard in ["a", "c"] {
                #expect(await desk.ask("GET", "/v1/workflows/\(ids[shard] ?? "")").status == 200)
            }
            let lost = await desk.ask("GET", "/v1/workflows/\(ids["b"] ?? "")")
            #expect(lost.status == 503 && lost.value["type"] == "urn:flotilla:shard-unavailable", "\(lost)")
        }
        let seen = desk.shards.takeSeen()
        #expect(seen.count { !$0.node.hasPrefix("b") } == 20, "the others are not asked for what they cannot have")
        #expect(seen.count { $0.node.hasPrefix("b") } == 10, "after five failures it is left alone")
        desk.shards.set(nil, "b")
        #expect(await desk.ask("GET", "/v1/workflows/\(ids["b"] ?? "")").status == 503)
        desk.clock.advance(by: .seconds(6))
        #expect(await desk.ask("GET", "/v1/workflows/\(ids["b"] ?? "")").status == 200)
    }

    @Test("another node is asked where that does no harm")
    func nodes() async throws {
        let desk = try ProxyDesk("a")
        for fault in [FakeShards.Fault.absent, .mute, .busy] {
            desk.shards.set(fault, "a1")
            for number in 0..<4 {
                #expect(
                    await desk.ask("POST", "/v1/workflows", start("\(fault)-\(number)")).status == 201 || fault == .mute
                )
                #expect(await desk.ask("GET", "/v1/workflows/\(fault)-\(number)").status == 200)
            }
            _ = desk.shards.takeSeen()
            let signals = [
                await desk.ask("POST", "/v1/workflows/\(fault)-0/signals/paid"),
                await desk.ask("POST", "/v1/workflows/\(fault)-0/signals/paid"),
            ]
            let seen = desk.shards.takeSeen()
            switch fault {
            // It has failed often enough to be asked last.
            case .absent: #expect(signals.map(\.status) == [200, 200] && seen.count == 2)
            case .silent, .hung, .locked: break
            case .busy: #expect(signals.map(\.status).sorted() == [200, 503] && seen.count == 2)
            case .mute:
                #expect(signals.map(\.status).sorted() == [200, 502] && seen.count == 2)
                #expect(signals.contains { $0.value["type"] == "urn:flotilla:outcome-unknown" })
            }
            desk.shards.set(nil, "a1")
            for _ in 0..<NodeHealth.successesMin { await desk.proxy.shards[0].probe() }
        }
    }

    @Test("a node that says nothing is waited for as long as that makes sense")
    func silence() async throws {
        let desk = try ProxyDesk("a")
        desk.shards.set(.silent, "a")
        #expect(await desk.ask("GET", "/v1/workflows/x/result?wait=30s").status == 503)
        #expect(desk.shards.timeouts == [.seconds(35), .seconds(65)])
        #expect(await desk.ask("POST", "/v1/workflows/x/updates/y").status == 502)
        #expect(desk.shards.timeouts.dropFirst(2) == [.seconds(45)])
        #expect(await desk.ask("GET", "/v1/workflows/x").status == 503)
        #expect(desk.shards.timeouts.dropFirst(3) == [.seconds(5), .seconds(35)])
    }

    @Test("what has no name is created in another shard while one is down, and is found there")
    func failover() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        desk.shards.set(.absent, "b")
        for _ in 0..<30 {
            let made = await desk.ask("POST", "/v1/jobs", ["url": "https://shop.example"])
            let id = try #require(made.value["id"]?.text)
            #expect(made.status == 201 && made.value["in"] != "b")
            #expect(await desk.ask("GET", "/v1/jobs/\(id)").status == 200)
        }
    }

    @Test("what clients have named is created where it belongs, or not at all")
    func namedWhileDown() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        let id = desk.name(in: "b")
        desk.shards.set(.absent, "b")
        let refused = await desk.ask("POST", "/v1/jobs", start(id))
        #expect(refused.status == 503 && refused.value["detail"]?.text?.contains("retry later") == true)
        desk.shards.set(.mute, "b")
        desk.clock.advance(by: .seconds(60))
        let unknown = await desk.ask("POST", "/v1/jobs", start(id))
        #expect(unknown.status == 503 && unknown.value["detail"]?.text?.contains("the ID '\(id)'") == true)
        desk.shards.set(nil, "b")
        desk.clock.advance(by: .seconds(60))
        #expect(await desk.ask("POST", "/v1/jobs", start(id)).status == 200, "it was there")
        #expect(["a", "b", "c"].flatMap(desk.shards.things) == [id])
    }

    @Test("where that is wanted, named things go to the next shard, and are found there")
    func namedElsewhere() async throws {
        let desk = try ProxyDesk("a", "b", "c") { $0.movesNamed = true }
        let id = desk.name(in: "b")
        let next = desk.proxy.map.order(of: id)[1]
        desk.shards.set(.absent, "b")
        #expect(await desk.ask("POST", "/v1/jobs", start(id)).value["in"] == .string(next))
        #expect(await desk.ask("GET", "/v1/jobs/\(id)").status == 200)
        desk.shards.set(nil, "b")
        desk.clock.advance(by: .seconds(60))
        #expect(await desk.ask("GET", "/v1/jobs/\(id)").status == 200)
        #expect(await desk.ask("POST", "/v1/jobs", start(id)).status == 200)
        #expect(desk.shards.things("b").isEmpty)
    }

    @Test("where no shard answers, that is the error")
    func allDown() async throws {
        let desk = try ProxyDesk("a", "b")
        #expect(await desk.ask("GET", "/health/ready").status == 200)
        for shard in ["a", "b"] { desk.shards.set(.absent, shard) }
        for (method, path) in [("POST", "/v1/workflows"), ("GET", "/v1/workflows"), ("GET", "/v1/workflow-count")] {
            let answer = await desk.ask(method, path, method == "POST" ? start() : nil)
            #expect(answer.status == 503 && answer.value["type"] == "urn:flotilla:all-shards-failed", "\(answer)")
            #expect(answer.value["detail"]?.text?.contains("shard a") == true, "\(answer)")
        }
        for _ in 0..<NodeHealth.failuresMax { for shard in desk.proxy.shards { await shard.probe() } }
        #expect(await desk.ask("GET", "/health/ready").status == 503)
        #expect(await desk.ask("GET", "/health/live").status == 200)
        #expect(desk.proxy.metrics.contains("flotilla_proxy_nodes_up{shard=\"a\"} 0\n"))
    }

    // MARK: More shards

    @Test("once there is another shard, what was there is found, and stays one")
    func migration() async throws {
        let desk = try ProxyDesk("a", "b", "c") { $0.former = [("a", 1), ("b", 1)] }
        let former = try #require(desk.proxy.formerMap)
        let ids = (0..<200).map { "order-\($0)" }
        for id in ids { desk.shards.put(id, in: former.home(of: id)) }
        for id in ids {
            #expect(await desk.ask("GET", "/v1/workflows/\(id)").status == 200)
            #expect(await desk.ask("POST", "/v1/workflows", start(id)).status == 200)
        }
        #expect(desk.shards.things("c").isEmpty)
        for number in 200..<300 { _ = await desk.ask("POST", "/v1/workflows", start("order-\(number)")) }
        for id in desk.shards.things("c") { #expect(desk.proxy.map.home(of: id) == "c") }
        #expect(!desk.shards.things("c").isEmpty)
        // Nobody can say whether it is new.
        let others = (300...).lazy.map { "order-\($0)" }
        let id = try #require(others.first { former.home(of: $0) == "a" && desk.proxy.map.home(of: $0) == "c" })
        desk.shards.set(.absent, "a")
        #expect(await desk.ask("POST", "/v1/workflows", start(id)).status == 503)
        #expect(await desk.ask("GET", "/v1/workflows/\(id)").status == 503)
    }

    @Test("what a shard has named itself is found wherever it is")
    func madeByShards() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        let ids = ["order-17/ship/0", "nightly@2026-01-01T00:00:00Z"]
        for shard in ["a", "b", "c"] {
            for id in ids { desk.shards.put("\(shard)-\(id)", in: shard) }
        }
        for shard in ["a", "b", "c"] {
            // One of the others is down, where the id seems to belong or not.
            desk.shards.set(.absent, shard == "a" ? "b" : "a")
            for id in ids {
                let path = "/v1/workflows/" + PercentEncoding.encode("\(shard)-\(id)")
                #expect(await desk.ask("GET", path).value["shard"] == .string(shard))
            }
            desk.shards.set(nil, shard == "a" ? "b" : "a")
            desk.clock.advance(by: .seconds(60))
        }
    }

    @Test("a request can go to the shard that it names")
    func oneShard() async throws {
        let desk = try ProxyDesk("a", "b")
        desk.shards.put("x", in: "a")
        desk.shards.put("x", in: "b")
        #expect(await desk.ask("GET", "/shards/a/v1/workflows/x").value["shard"] == "a")
        #expect(await desk.ask("GET", "/shards/b/v1/workflows/x").value["shard"] == "b")
        #expect(await desk.ask("GET", "/shards/z/v1/workflows/x").status == 404)
        let nodes = await desk.ask("GET", "/v1/nodes")
        #expect(nodes.status == 404 && nodes.value["detail"]?.text?.contains("/shards/NAME/v1/nodes") == true)
        #expect(await desk.ask("GET", "/shards").value["shards"]?.elements.map { $0["name"] } == ["a", "b"])
    }
}
