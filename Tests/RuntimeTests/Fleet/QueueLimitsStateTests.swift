import FlotillaActors
import FlotillaIO
import Testing

@testable import FlotillaFleet
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Limits of queues in the management state")
struct QueueLimitsStateTests {
    private typealias Bench = ManagementBench

    private func bench() throws -> Bench {
        var bench = try Bench()
        var node = Bench.node(1)
        node.featureLevel = FeatureLevel.release2
        try bench.apply(.registerNode(node), .raiseFeatureLevel(FeatureLevel.release2))
        return bench
    }

    @Test("limits replace those before, survive a snapshot, and leave it as it was when they are taken back")
    func life() throws {
        var bench = try bench()
        let before = bench.state.serialize()
        for limits in [QueueLimits(concurrency: 4), QueueLimits(concurrency: 4, rate: 0.5), QueueLimits(rate: 100)] {
            let operation = ManagementOperation.limitQueue("media", limits)
            #expect(try ManagementOperation(operation.encoded) == operation)
            #expect(try bench.apply(operation) == nil)
            #expect(bench.state.queueLimits == ["media": limits])
            let bytes = bench.state.serialize()
            let restored = try ManagementState(decoding: bytes)
            #expect(restored.queueLimits == bench.state.queueLimits && restored.serialize() == bytes)
        }
        #expect(try bench.apply(.limitQueue("media", QueueLimits())) == nil)
        #expect(bench.state.serialize() == before)
    }

    @Test("what is no limit is refused, and so is one too many")
    func problems() throws {
        var bench = try bench()
        for (queue, limits) in [
            ("", QueueLimits(concurrency: 1)), (String(repeating: "x", count: 200), QueueLimits(concurrency: 1)),
            ("a", QueueLimits(concurrency: .max)), ("a", QueueLimits(rate: .nan)), ("a", QueueLimits(rate: -.infinity)),
        ] { #expect(try bench.apply(.limitQueue(queue, limits)) == .invalidPolicy, "\(queue) \(limits)") }
        for limits in [QueueLimits(concurrency: 0), QueueLimits(rate: 0)] { #expect(limits.problem(for: "a") != nil) }
        for number in 1...QueueLimits.queuesMax {
            try bench.apply(.limitQueue("\(number)", QueueLimits(concurrency: 1)))
        }
        #expect(try bench.apply(.limitQueue("another", QueueLimits(concurrency: 1))) == .invalidPolicy)
        #expect(try bench.apply(.limitQueue("1", QueueLimits(concurrency: 2))) == nil)
    }

    @Test("a fleet with nodes of an earlier version has none")
    func olderFleet() throws {
        var bench = try Bench(nodes: 3)
        let before = bench.state.serialize()
        #expect(try bench.apply(.limitQueue("a", QueueLimits(concurrency: 1))) == .featureLevelUnsupported)
        #expect(bench.state.serialize() == before)
    }
}
