import FlotillaIO
import Testing

@testable import FlotillaProxy

@Suite("Where ids belong")
struct ShardMapTests {
    private static let ids = (0..<10_000).map { "order-\($0)" }

    private func map(_ members: String..., by rule: ShardMap.Rule = .ring) throws -> ShardMap {
        try ShardMap(try members.map(Shard.member), by: rule)
    }

    /// The share of ids that belong elsewhere in another map, and where those went.
    private func moved(_ one: ShardMap, _ other: ShardMap) -> (share: Double, to: Set<String>, from: Set<String>) {
        let moved = Self.ids.filter { one.home(of: $0) != other.home(of: $0) }
        return (
            Double(moved.count) / Double(Self.ids.count), Set(moved.map(other.home)), Set(moved.map(one.home))
        )
    }

    private func parts(_ map: ShardMap) -> [String: Int] {
        Self.ids.reduce(into: [:]) { $0[map.home(of: $1), default: 0] += 1 }
    }

    @Test(
        "FNV-1a gives what its authors publish",
        arguments: [
            ("", 0x811C_9DC5), ("a", 0xE40C_292C), ("b", 0xE70C_2DE5), ("fo", 0x6222_E842), ("foo", 0xA9F3_7ED7),
            ("foobar", 0xBF9C_F968),
        ] as [(String, UInt32)])
    func publishedHashes(text: String, hash: UInt32) { #expect(FNV1a32.hash(text) == hash) }

    @Test("proxies agree on 10,000 ids, in whatever order their shards are named", arguments: ShardMap.Rule.allCases)
    func agreement(rule: ShardMap.Rule) throws {
        let one = try map("a", "b", "c", "d", by: rule)
        // By modulo the order is a part of what is configured.
        let other = rule == .modulo ? try map("a", "b", "c", "d", by: rule) : try map("d", "b", "a", "c", by: rule)
        for id in Self.ids {
            #expect(one.order(of: id) == other.order(of: id))
            #expect(one.home(of: id) == one.order(of: id)[0])
            #expect(Set(one.order(of: id)) == ["a", "b", "c", "d"])
        }
    }

    @Test("a fifth shard takes its fifth from all others, and no other id moves")
    func growth() throws {
        let (share, to, from) = moved(try map("a", "b", "c", "d"), try map("a", "b", "c", "d", "e"))
        #expect((0.17...0.23).contains(share), "\(share)")
        #expect(to == ["e"] && from == ["a", "b", "c", "d"])
    }

    @Test("of a shard that is taken away, or takes no new ids, only its own move")
    func removal() throws {
        let whole = try map("a", "b", "c", "d")
        for rest in [try map("a", "b", "d"), try map("a", "b", "c:0", "d")] {
            let (_, to, from) = moved(whole, rest)
            #expect(from == ["c"] && to == ["a", "b", "d"])
        }
    }

    @Test("from three shards to four, modulo moves three quarters of all ids, and the ring one")
    func moduloAndRing() throws {
        let byModulo = moved(try map("a", "b", "c", by: .modulo), try map("a", "b", "c", "d", by: .modulo)).share
        let byRing = moved(try map("a", "b", "c"), try map("a", "b", "c", "d")).share
        #expect((0.72...0.78).contains(byModulo), "\(byModulo)")
        #expect((0.22...0.28).contains(byRing), "\(byRing)")
    }

    @Test("equal shards get equal parts, and heavier ones more", arguments: [2, 3, 5, 10])
    func distribution(count: Int) throws {
        let equal = parts(try ShardMap((0..<count).map { ("shard-\($0)", 1) }, by: .ring))
        let most = Double(equal.values.max() ?? 0) * Double(count) / Double(Self.ids.count)
        #expect(equal.count == count && most <= 1.15, "\(equal)")
        let heavy = parts(try map("a:3", "b"))
        #expect((0.71...0.79).contains(Double(heavy["a"] ?? 0) / Double(Self.ids.count)), "\(heavy)")
    }

    @Test("an id that ends in a shard's name belongs there, and one that does not goes by the ring")
    func hints() throws {
        let (hinted, ring) = (try map("a", "b", "eu-b", by: .hint), try map("a", "b", "eu-b"))
        #expect(hinted.home(of: "order-17-a") == "a")
        // What comes after something in a shard that takes nothing else is there as well.
        let leaving = try ShardMap([("a", 1), ("gone", 0)], by: .hint)
        var generator = SystemRandomNumberGenerator()
        #expect(leaving.newID(in: "gone", at: WallTime(nanoseconds: 0), using: &generator).hasSuffix("-gone"))
        #expect(hinted.home(of: "order-17-eu-b") == "eu-b")
        for id in Self.ids.prefix(100) {
            #expect(hinted.home(of: id) == ring.home(of: id))
            #expect(hinted.home(of: id + "-nowhere") == ring.home(of: id + "-nowhere"))
            // What stands before the hint is what is hashed.
            #expect(hinted.order(of: id + "-a") == ["a"] + ring.order(of: id).filter { $0 != "a" })
        }
    }

    @Test("a new id belongs where it is wanted, and says so where ids do", arguments: ShardMap.Rule.allCases)
    func newIDs(rule: ShardMap.Rule) throws {
        let map = try map("a", "b", "c", by: rule)
        var generator = SeededGenerator(seed: 1)
        for shard in ["a", "b", "c"] {
            for _ in 0..<100 {
                let id = map.newID(in: shard, at: WallTime(nanoseconds: 1), using: &generator)
                #expect(map.home(of: id) == shard && id.hasSuffix("-\(shard)") == (rule == .hint))
            }
        }
    }

    @Test(
        "shards that cannot be are refused, with what to write",
        arguments: [
            ("a", "has no addresses"), ("a=", "is not a node address"), ("a=a1:8001", "expected https://HOST:PORT"),
            ("a=https://a1,https://", "\"https://\" is not a node address"),
            ("a=https://me@a1", "is not a node address"),
            ("a=https://a1/v1", "is not a node address"), ("a b=https://a1", "is not a valid shard name"),
            ("=https://a1", "is not a valid shard name"), ("a:x=https://a1", "the weight must be from 0"),
            ("a:101=https://a1", "the weight must be from 0"),
        ])
    func wrongShards(text: String, words: String) {
        let error = #expect(throws: ProxyError.self) { try Shard(text) }
        #expect(error?.message.contains(words) == true, "\(error?.message ?? "")")
    }

    @Test("a shard is read with its weight and the addresses of its nodes")
    func shard() throws {
        let shard = try Shard("eu-1:2=https://a1.example:8001/,http://[::1]:8001")
        #expect(shard.name == "eu-1" && shard.weight == 2)
        #expect(shard.nodes == ["https://a1.example:8001", "http://[::1]:8001"])
        for members in [["a", "a"], ["a:0"]] {
            #expect(throws: ProxyError.self) { try ShardMap(try members.map(Shard.member), by: .ring) }
        }
        #expect(throws: ProxyError.self) { try map("a:2", "b", by: .modulo) }
    }
}
