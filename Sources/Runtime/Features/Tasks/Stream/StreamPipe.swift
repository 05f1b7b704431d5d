import FlotillaIO

/// One end of an ordered, reliable flow of messages between a worker and one node. Its segments may be lost, repeated or
/// reordered on the way. It has no clock and does no I/O.
struct StreamPipe {
    /// Both ends call `tick` at this interval.
    static let tickInterval: Duration = .milliseconds(250)
    /// A slow link must carry a few of them within a request's timeout.
    static let segmentBytesMax = 16 << 10
    /// The most that may be unacknowledged.
    private static let window = (bytes: 2 << 20, segments: 1_024)
    private static let resendTicks = 5

    /// The worker's count of its pipes to this node; 0 on a node until the worker has spoken.
    var generation: UInt64
    /// The node's random name for its end; 0 on a worker until the node has spoken.
    var nonce: UInt64
    /// The next segment leaves even if it has no data.
    var isAckDue = false
    /// The next segment asks for an answer.
    var isPingDue = false

    private let messageBytesMax: Int
    private var unsent: ArraySlice<UInt8> = []
    /// The segments after `acknowledged`. The first `sentCount` of them are on their way.
    private var unacknowledged: [[UInt8]] = []
    private var (acknowledged, sentCount, windowBytes, ticksWithoutAck) = (UInt64(0), 0, 0, 0)
    private var (received, reported) = (UInt64(0), UInt64(0))
    private var early: [UInt64: [UInt8]] = [:]
    private var partial: [UInt8] = []

    init(generation: UInt64 = 0, nonce: UInt64 = 0, messageBytesMax: Int = .max) {
        (self.generation, self.nonce, self.messageBytesMax) = (generation, nonce, messageBytesMax)
    }

    // MARK: Sending

    mutating func send(_ message: [UInt8]) {
        withUnsafeBytes(of: UInt32(clamping: message.count).littleEndian) { unsent.append(contentsOf: $0) }
        unsent.append(contentsOf: message)
    }

    private var mayCut: Bool {
        !unsent.isEmpty && windowBytes < Self.window.bytes && unacknowledged.count < Self.window.segments
    }

    var isFlushed: Bool { unsent.isEmpty && unacknowledged.isEmpty }
    var hasOutput: Bool { isAckDue || isPingDue || mayCut || sentCount < unacknowledged.count }

    /// Returns the segments to send now, and subtracts their size from `budget`. The last one may exceed it.
    mutating func take(budget: inout Int) -> [StreamSegment] {
        var segments: [StreamSegment] = []
        var segment = StreamSegment(generation: generation, nonce: nonce, ack: received, isPing: isPingDue)
        while budget > 0, sentCount < unacknowledged.count || mayCut {
            if sentCount == unacknowledged.count {
                let bytes = Array(unsent.prefix(Self.segmentBytesMax))
                unsent = bytes.count == unsent.count ? [] : unsent.dropFirst(bytes.count)
                unacknowledged.append(bytes)
                windowBytes += bytes.count
            }
            segment.bytes = unacknowledged[sentCount]
            sentCount += 1
            segment.number = acknowledged + UInt64(sentCount)
            budget -= segment.size
            segments.append(segment)
        }
        if segments.isEmpty, isAckDue || isPingDue { segments = [segment] }
        if !segments.isEmpty { (isAckDue, isPingDue, reported) = (false, false, received) }
        return segments
    }

    /// Sends everything again that is not acknowledged.
    mutating func rewind() { (sentCount, ticksWithoutAck) = (0, 0) }

    mutating func tick() {
        if reported < received { isAckDue = true }
        ticksWithoutAck = unacknowledged.isEmpty ? 0 : ticksWithoutAck + 1
        if ticksWithoutAck >= Self.resendTicks { rewind() }
    }

    // MARK: Receiving

    /// Returns the messages that a segment completes.
    mutating func receive(_ segment: StreamSegment) throws(WireError) -> [[UInt8]] {
        guard segment.ack <= acknowledged + UInt64(unacknowledged.count), segment.bytes.count <= Self.segmentBytesMax
        else { throw WireError(.invalidValue, "a segment does not fit its stream") }
        if segment.ack > acknowledged {
            let count = Int(segment.ack - acknowledged)
            for bytes in unacknowledged.prefix(count) { windowBytes -= bytes.count }
            unacknowledged.removeFirst(count)
            (acknowledged, sentCount, ticksWithoutAck) = (segment.ack, max(0, sentCount - count), 0)
        }
        // The sender of a large or a repeated segment is waiting for the acknowledgement.
        let isRepeated = segment.number != 0 && segment.number <= received
        if segment.isPing || isRepeated || segment.bytes.count == Self.segmentBytesMax { isAckDue = true }
        guard segment.number > received else { return [] }
        guard segment.number == received + 1 else {
            if early.count < Self.window.segments, early.values.reduce(0, { $0 + $1.count }) < Self.window.bytes {
                early[segment.number] = segment.bytes
            }
            return []
        }
        var next: [UInt8]? = segment.bytes
        while let bytes = next {
            partial += bytes
            received += 1
            next = early.isEmpty ? nil : early.removeValue(forKey: received + 1)
        }
        return try takeMessages()
    }

    private mutating func takeMessages() throws(WireError) -> [[UInt8]] {
        var (messages, start) = ([[UInt8]](), 0)
        while partial.count - start >= 4 {
            let size = (0..<4).reduce(0) { $0 | Int(partial[start + $1]) << (8 * $1) }
            guard size <= messageBytesMax else {
                throw WireError(.invalidValue, "a message has \(size) bytes, and the limit is \(messageBytesMax)")
            }
            guard partial.count - start - 4 >= size else { break }
            messages.append(Array(partial[start + 4..<start + 4 + size]))
            start += 4 + size
        }
        if start > 0 { partial = Array(partial[start...]) }
        return messages
    }
}
