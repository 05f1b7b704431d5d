import FlotillaIO
import Testing

@testable import FlotillaProxy
@testable import FlotillaRuns
@testable import FlotillaValues

@Suite("Lists, counts and batches over several deployments")
struct ProxyListTests {
    private func pages(_ desk: ProxyDesk, limit: Int) async throws -> (ids: [String], pages: Int, missing: Set<String>)
    {
        var (ids, count, missing) = ([String](), 0, Set<String>())
        var after: String?
        repeat {
            let page = await desk.ask("GET", "/v1/workflows?limit=\(limit)" + (after.map { "&after=\($0)" } ?? ""))
            try #require(page.status == 200, "\(page)")
            let runs = page.value["workflows"]?.elements ?? []
            #expect(runs.count <= limit)
            let moments = runs.compactMap { $0["startedAt"]?.text }
            #expect(moments == moments.sorted() && runs.allSatisfy { $0["shard"] != nil })
            ids += runs.compactMap { $0["id"]?.text }
            missing.formUnion((page.value["unavailable"]?.elements ?? []).compactMap(\.text))
            after = page.value["next"]?.text
            count += 1
            try #require(count < 1_000)
        } while after != nil
        return (ids, count, missing)
    }

    @Test("all pages together name each run once, however long a page is", arguments: [1, 2, 3, 10, 1_000])
    func lists(limit: Int) async throws {
        let desk = try ProxyDesk("a", "b", "c")
        for (shard, count) in [("a", 20), ("b", 3), ("c", 0)] {
            for number in 0..<count { desk.shards.put("\(shard)-\(number)", in: shard) }
        }
        let whole = try await pages(desk, limit: limit)
        #expect(Set(whole.ids).count == 23 && whole.ids.count == 23 && whole.missing.isEmpty)
        desk.shards.set(.absent, "b")
        let part = try await pages(desk, limit: limit)
        #expect(Set(part.ids).count == 20 && part.ids.count == 20 && part.missing == ["b"])
        for wrong in ["after=x", "limit=0", "limit=many"] {
            #expect(await desk.ask("GET", "/v1/workflows?\(wrong)").status == 400)
        }
    }

    @Test("pages are full and in order, however the runs are spread", arguments: ["oldest", "newest"], [1, 4, 7])
    func order(order: String, limit: Int) async throws {
        let desk = try ProxyDesk("a", "b", "c")
        var ids: [String] = []
        for (number, shard) in "aaaaaaaaabcbcbbbbbbbbacca".enumerated() {
            ids.append("run-\(number)")
            desk.shards.put("run-\(number)", in: String(shard))
        }
        var left = order == "newest" ? ids.reversed()[...] : ids[...]
        var after = ""
        while !left.isEmpty {
            let page = await desk.ask("GET", "/v1/workflows?order=\(order)&limit=\(limit)&after=\(after)").value
            try #require(page["workflows"]?.elements.compactMap { $0["id"]?.text } == Array(left.prefix(limit)))
            left = left.dropFirst(limit)
            after = page["next"]?.text ?? ""
            #expect(after.isEmpty == left.isEmpty)
        }
    }

    @Test("counts are added, and say which shard is missing")
    func counts() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        for (shard, count) in [("a", 20), ("b", 3), ("c", 1)] {
            for number in 0..<count { desk.shards.put("\(shard)-\(number)", in: shard) }
        }
        #expect(await desk.ask("GET", "/v1/workflow-count").value == ["count": 24, "byStatus": ["running": 24]])
        desk.shards.set(.busy, "a")
        let part = await desk.ask("GET", "/v1/workflow-count").value
        #expect(part == ["count": 4, "byStatus": ["running": 4], "unavailable": ["a"]])
    }

    @Test("answers are put together by their form")
    func merging() throws {
        var merged = MergedAnswer()
        let one = #"{"asOf":"2026-01-02","hasMore":false,"n":1,"unavailable":["x"],"list":[1.00000000000000001]}"#
        let other = #"{"asOf":"2026-01-01","hasMore":true,"n":2,"unavailable":[],"list":[]}"#
        merged.add(try JSONText(parsing: Array(one.utf8)).members, from: "a")
        merged.add(try JSONText(parsing: Array(other.utf8)).members, from: "b")
        merged.finish(missing: ["c"])
        let text = String(decoding: JSONText.object(merged.members).bytes, as: UTF8.self)
        #expect(
            text
                == #"{"asOf":"2026-01-01","hasMore":true,"list":[1.00000000000000001],"n":3,"unavailable":["a: x","c"]}"#
        )
    }

    // MARK: Batches

    private func batch(_ ids: [String?]) -> JSONValue {
        [
            "jobs": .array(
                ids.map { id in id.map { ["url": "https://shop.example", "id": .string($0)] } ?? ["url": "x"] })
        ]
    }

    @Test("a batch is answered in its order, and each job is where it belongs")
    func batches() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        let ids = (0..<100).map { $0.isMultiple(of: 3) ? nil : "job-\($0)" }
        let answer = await desk.ask("POST", "/v1/jobs", batch(ids))
        let made = try #require(answer.value["jobs"]?.elements)
        #expect(answer.status == 200 && made.count == ids.count)
        for (id, job) in zip(ids, made) {
            let name = try #require(job["id"]?.text)
            #expect(job["status"] == 201 && (id == nil || id == name))
            #expect(job["in"] == .string(desk.proxy.map.home(of: name)))
        }
        #expect(desk.shards.takeSeen().count == 3, "each shard is asked once")
        let wrong = await desk.ask("POST", "/v1/jobs", ["jobs": [["id": "one"], ["id": "two", "wrong": true]]])
        #expect(wrong.value["jobs"]?.elements.map { $0["status"] } == [201, 400])
        #expect(await desk.ask("POST", "/v1/jobs", batch(Array(repeating: "a", count: 1_001))).status == 400)
    }

    @Test("of a batch, what has a name waits for its shard, and the rest goes to others")
    func batchWhileDown() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        desk.shards.set(.absent, "b")
        let names: [String?] = [desk.name(in: "a"), desk.name(in: "b")] + Array(repeating: nil, count: 50)
        let made = await desk.ask("POST", "/v1/jobs", batch(names)).value["jobs"]?.elements ?? []
        #expect(made.map { $0["status"] } == [201, 503] + Array(repeating: 201, count: 50))
        #expect(made.count == 52 && made[1]["id"] == .string(desk.name(in: "b")))
        desk.shards.set(.mute, "b")
        desk.clock.advance(by: .seconds(60))
        let unknown = await desk.ask("POST", "/v1/jobs", batch([desk.name(in: "b")])).value["jobs"]?.elements.first
        #expect(unknown?["status"] == 503 && unknown?["detail"]?.text?.contains("with the ID") == true)
    }

    @Test("a job that comes after another is in the same shard")
    func after() async throws {
        let desk = try ProxyDesk("a", "b", "c")
        let (first, other) = (desk.name(in: "a"), desk.name(in: "b"))
        let jobs: JSONValue = [
            "jobs": [
                ["id": .string(first)], ["after": [.string(first)]], ["id": .string(other), "after": [.string(first)]],
                ["after": [.string(first), .string(other)]],
            ]
        ]
        let made = await desk.ask("POST", "/v1/jobs", jobs).value["jobs"]?.elements ?? []
        #expect(made.map { $0["status"] } == [201, 201, 422, 422])
        #expect(made.first?["in"] == "a" && made.dropFirst().first?["in"] == "a")
        #expect(await desk.ask("POST", "/v1/jobs", ["after": [.string(other)]]).value["in"] == "b")
    }

    // MARK: Moves

    @Test("runs in a shard that they no longer belong to are counted, also finished ones")
    func moves() async throws {
        let desk = try ProxyDesk("a", "b", "c") { $0.former = [("a", 1), ("b", 1)] }
        let former = try #require(desk.proxy.formerMap)
        let ids = (0..<300).map { "order-\($0)" }
        let moved = ids.filter { former.home(of: $0) != desk.proxy.map.home(of: $0) }
        let moves = try ShardMoves(await desk.ask("GET", "/shards").value).count { shard, status, after in
            guard status == .running || status == .completed else { return ["workflows": [], "next": .null] }
            let own = ids.filter { former.home(of: $0) == shard }
            let start = after.flatMap { Int($0) } ?? 0
            var runs = own[start..<min(own.count, start + 50)].map { JSONValue.object(["id": .string($0)]) }
            // What follows others.
            runs += [["id": "child", "parent": "order-1"]]
            runs += (10..<20).map { ["id": .string("$job/\(desk.name(in: shard))@2026-01-\($0)T00:00:00Z")] }
            return ["workflows": .array(runs), "next": start + 50 < own.count ? .string("\(start + 50)") : .null]
        }
        #expect(moves.map(\.count).reduce(0, +) == moved.count && moves.allSatisfy { $0.to == "c" })
        #expect(moves.allSatisfy { $0.finished == $0.count })
        #expect(throws: ProxyError.self) { try ShardMoves(["by": "ring", "shards": []]) }
        #expect(throws: ProxyError.self) { try ShardMoves(["status": "live"]) }
    }
}
