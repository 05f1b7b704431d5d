import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues

@Suite("Remembered IDs", .timeLimit(.minutes(5)))
struct RememberedIDsTests {
    private static let second: Int64 = 1_000_000_000

    private func key(_ number: Int) -> RunKey { RunKey("default", "order-\(number)") }

    private func id(_ number: Int, until expiry: UInt32) -> RememberedID {
        RememberedID(fingerprint: .init(key(number)), expiry: expiry)
    }

    private func bytes(_ ids: RememberedIDs) -> [UInt8] {
        var writer = ProtobufWriter()
        ids.write(to: &writer)
        return writer.bytes
    }

    private func decode(_ bytes: [UInt8]) throws -> RememberedIDs {
        var reader = ProtobufReader(bytes)
        return try RememberedIDs(from: &reader)
    }

    @Test("random inserts, removals, expiries and restores agree with a dictionary")
    func model() throws {
        for seed in Simulation.seeds(3) {
            var random = SeededGenerator(seed: seed)
            var (ids, model, now) = (RememberedIDs(), [Int: UInt32](), UInt32(0))
            for step in 0..<4_000 {
                let number = Int.random(in: 0..<1_500, using: &random)
                switch Int.random(in: 0..<200, using: &random) {
                case 0: ids = try decode(bytes(ids))
                case 1..<5:
                    now += 1
                    ids.forget(at: Int64(now) * Self.second, cap: .max, limit: .max)
                    model = model.filter { $0.value > now }
                case 5..<30: #expect(ids.remove(.init(key(number))) == (model.removeValue(forKey: number) != nil))
                default:
                    let expiry = now + UInt32.random(in: 1...60, using: &random)
                    ids.insert(id(number, until: expiry))
                    model[number] = max(model[number] ?? 0, expiry)
                }
                let isRemembered = ids.contains(key(number), at: Int64(now) * Self.second)
                try #require(
                    ids.count == model.count && isRemembered == (model[number] != nil), "seed \(seed), step \(step)")
            }
            let bySlot = (0..<RunKey.slotCount).flatMap(ids.all(in:))
            #expect(bySlot.sorted() == model.map { id($0.key, until: $0.value) }.sorted(), "seed \(seed)")
            #expect(!ids.isWindowCutShort(at: 0))
        }
    }

    @Test("the cap frees the oldest IDs, and says so until their window would have ended")
    func cap() throws {
        var ids = RememberedIDs()
        for number in 1...5 { ids.insert(id(number, until: UInt32(100 + number))) }
        #expect(ids.nextDue(cap: 5) == 101 * Self.second && ids.nextDue(cap: 4) == .min)
        ids.forget(at: 0, cap: 2, limit: 2)
        #expect(ids.count == 3, "a command has a limit")
        ids.forget(at: 0, cap: 2, limit: 2)
        ids = try decode(bytes(ids))
        #expect((1...5).filter { ids.contains(key($0), at: 0) } == [4, 5])
        #expect(ids.isWindowCutShort(at: 103 * Self.second - 1) && !ids.isWindowCutShort(at: 103 * Self.second))
    }

    @Test("a merge keeps the IDs of both, also undelivered ones, with the later expiry and in either order")
    func merge() {
        var (one, other) = (RememberedIDs(), RememberedIDs())
        one.insert(id(1, until: 10))
        one.holdUndelivered(id(2, until: 20), of: RunID(high: 1, low: 2))
        other.insert(id(1, until: 30))
        other.holdUndelivered(id(3, until: 40), of: RunID(high: 1, low: 3))
        var (merged, reversed, expected) = (one, other, RememberedIDs())
        merged.merge(other)
        reversed.merge(one)
        for id in [id(1, until: 30), id(2, until: 20), id(3, until: 40)] { expected.insert(id) }
        #expect(bytes(merged) == bytes(expected) && bytes(reversed) == bytes(expected))
    }

    @Test("damaged bytes are refused")
    func damage() {
        var (short, twice) = (ProtobufWriter(), ProtobufWriter())
        short.bytes(1, [1, 2, 3])
        twice.write(ids: [id(1, until: 1), id(1, until: 2)], 1)
        for writer in [short, twice] { #expect(throws: WireError.self) { try decode(writer.bytes) } }
    }

    @Test("an ID takes 16 bytes in a snapshot and at most 64 in memory, also while snapshots share its pieces")
    func size() throws {
        func allocated<Key, Value>(_ map: OrderedMap<Key, Value>) -> Int {
            // An array's header and the allocator's own take 48 bytes.
            map.pieces.reduce(8 * map.pieces.capacity) {
                $0 + 48 + $1.capacity * MemoryLayout<OrderedMap<Key, Value>.Element>.stride
            }
        }
        let cap = 20_000
        var (ids, view) = (RememberedIDs(), RememberedIDs())
        for number in 0..<3 * cap {
            ids.insert(id(number, until: UInt32(1 + number / 3_000)))
            ids.forget(at: 0, cap: cap, limit: 1)
            if number == 2 * cap { ids = try decode(bytes(ids)) }
            guard number > 5_000, number.isMultiple(of: 1_000) else { continue }
            view = ids
            #expect(allocated(view.expiries) + allocated(view.order) <= 64 * view.count, "after \(number) IDs")
        }
        #expect(bytes(ids).count <= 16 * cap + 16)
    }
}
