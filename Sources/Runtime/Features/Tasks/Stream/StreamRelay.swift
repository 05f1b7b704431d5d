import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// The segments that wait on a node: for a worker's next request, or for another node. Whatever does not fit or is not
/// picked up is dropped, because the pipes send it again.
final class StreamRelay: Sendable {
    typealias Key = WorkerWatches.Key

    private struct Mailbox {
        var segments: [StreamSegment] = []
        var size = 0
        /// This node's own pipe has segments too.
        var hasOwn = false
        var reader: Promise<Void>?
        var request: UInt64 = 0
        var idleTicks = 0

        /// Behind a slow link, repetitions would crowd out new data, and late answers would make the nodes seem silent.
        mutating func add(_ new: [StreamSegment]) {
            func name(_ segment: StreamSegment) -> [UInt64] { [segment.nonce, segment.generation, segment.number] }
            let waiting = size < StreamPipe.segmentBytesMax ? nil : Set(segments.map(name))
            for segment in new where segment.number == 0 || waiting?.contains(name(segment)) != true {
                segments.insert(segment, at: segment.number == 0 && waiting != nil ? 0 : segments.endIndex)
                size += segment.size
            }
        }
    }

    struct NewLane {
        var node: NodeID
        var bell: Bell
    }

    private struct Lane {
        let bell = Bell()
        var batches: [StreamBatch] = []
        var size = 0
        /// The workers whose gateway is that node, and for which this one has segments.
        var announced: [Key] = []
    }

    /// Nodes exchange at most 16 MiB in a request, and Base64 adds a third.
    private static let bytesMax = 8 << 20

    /// Each node that gets segments for the first time, and the bell that rings for them.
    let newLanes = AsyncStream.makeStream(of: NewLane.self)
    private let mailboxes = Lock<[Key: Mailbox]>([:])
    private let lanes = Lock<[NodeID: Lane]>([:])
    private let node: NodeID
    private let loop: any Loop

    init(node: NodeID, loop: any Loop) { (self.node, self.loop) = (node, loop) }

    /// This node's pipe to a worker has segments.
    func announce(_ key: Key, to gateway: NodeID) {
        // After the loop's turn, so that all outcomes of a commit travel together.
        loop.execute { [self] in
            guard gateway == node else { return updateLane(to: gateway) { $0.announced.append(key) } }
            mailboxes.withLock { mailboxes in
                mailboxes[key]?.hasOwn = true
                return mailboxes[key]?.reader.take()
            }?.fulfill(())
        }
    }

    // MARK: For workers

    func post(_ batch: StreamBatch) {
        mailboxes.withLock { mailboxes -> Promise<Void>? in
            guard let index = mailboxes.index(forKey: batch.key), mailboxes.values[index].size < Self.bytesMax else {
                return nil
            }
            mailboxes.values[index].add(batch.segments)
            return mailboxes.values[index].reader.take()
        }?.fulfill(())
    }

    /// Ends the wait of the worker's earlier request.
    /// - Returns: a promise that is fulfilled when this one is to be answered.
    func beginWait(_ request: StreamBatch) -> Promise<Void> {
        let promise = Promise<Void>()
        mailboxes.withLock { mailboxes -> Promise<Void>? in
            var mailbox = mailboxes[request.key] ?? Mailbox(hasOwn: true)
            defer { mailboxes[request.key] = mailbox }
            guard request.number >= mailbox.request else { return promise }
            (mailbox.request, mailbox.idleTicks) = (request.number, 0)
            return mailbox.hasOwn || !mailbox.segments.isEmpty ? promise : exchange(&mailbox.reader, with: promise)
        }?.fulfill(())
        return promise
    }

    func takeMail(for key: Key, budget: inout Int) -> [StreamSegment] {
        mailboxes.withLock { mailboxes in
            guard var mailbox = mailboxes[key] else { return [] }
            defer { mailboxes[key] = mailbox }
            let taken = mailbox.segments.prefix { segment in
                guard budget > 0 else { return false }
                budget -= segment.size
                mailbox.size -= segment.size
                return true
            }
            (mailbox.segments, mailbox.hasOwn) = (Array(mailbox.segments.dropFirst(taken.count)), false)
            return Array(taken)
        }
    }

    /// Answers the requests that have waited long enough, and forgets the workers that have sent no other.
    func tick() {
        let ticks = Int(StreamBatch.wait / StreamPipe.tickInterval)
        let readers = mailboxes.withLock { mailboxes in
            mailboxes = mailboxes.filter { $0.value.idleTicks < 2 * ticks }
            return mailboxes.keys.sorted().compactMap { key in
                mailboxes[key]?.idleTicks += 1
                return mailboxes[key]?.idleTicks == ticks ? mailboxes[key]?.reader.take() : nil
            }
        }
        for reader in readers { reader.fulfill(()) }
    }

    // MARK: For nodes

    func forward(_ batch: StreamBatch, to other: NodeID) {
        let size = batch.segments.reduce(512) { $0 + $1.size }
        updateLane(to: other) { lane in
            guard lane.size + size <= Self.bytesMax else { return }
            lane.batches.append(batch)
            lane.size += size
        }
    }

    private func updateLane(to other: NodeID, _ change: (inout Lane) -> Void) {
        func makeLane() -> Lane {
            let lane = Lane()
            newLanes.continuation.yield(NewLane(node: other, bell: lane.bell))
            return lane
        }
        lanes.withLock { lanes in
            change(&lanes[other, default: makeLane()])
            return lanes[other]?.bell
        }?.ring()
    }

    func takeLane(to other: NodeID) -> (batches: [StreamBatch], announced: [Key]) {
        lanes.withLock { lanes in
            guard var lane = lanes[other] else { return ([], []) }
            defer { lanes[other] = lane }
            lane.size = 0
            return (exchange(&lane.batches, with: []), exchange(&lane.announced, with: []))
        }
    }
}
