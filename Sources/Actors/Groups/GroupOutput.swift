import FlotillaRaft

/// The messages, writes and reads that one group adds to a pass of the scheduler.
struct GroupOutput: Sendable {
    struct Send: Sendable {
        var node: NodeID
        var message: Message
        var offer: SnapshotOffer?
    }
    /// A class, since it is large and goes through several lists on its way to the disk and back.
    final class Write: Sendable {
        let record: LogBatch.Write
        let receipt: Persist.Receipt?
        let messagesWhenDurable: [Send]
        /// The number of a record that belongs to no group that steps.
        let recordNumber: UInt64?

        init(
            record: LogBatch.Write, receipt: Persist.Receipt? = nil, messagesWhenDurable: [Send] = [],
            recordNumber: UInt64? = nil
        ) {
            self.record = record
            self.receipt = receipt
            self.messagesWhenDurable = messagesWhenDurable
            self.recordNumber = recordNumber
        }
    }

    var messages: [Send] = []
    var writes: [Write] = []
    var reads: [LogRead] = []
    var bulkItems: [(NodeID, PeerFrameItem)] = []

    /// Keeps the room that nearly every group needs.
    mutating func removeAll() {
        messages.removeAll(keepingCapacity: true)
        writes.removeAll(keepingCapacity: true)
        (reads, bulkItems) = ([], [])
    }
}
