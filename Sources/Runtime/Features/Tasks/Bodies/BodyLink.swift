import FlotillaIO
package import FlotillaValues

/// One request of a worker about a body that it runs: it brings bytes of the link, or asks for those of the owner.
package struct BodyExchange: Codable, Sendable {
    /// The place of `bytes` in all that the worker has sent; without them, how many of the owner's it has.
    package var offset: Int
    package var bytes: Base64<[UInt8]>?

    /// A request for the owner's bytes is answered after so long, so that each side knows that the other is there.
    static let wait: Duration = .seconds(2)
}

/// One end of the link between a body on a worker and its run's owner: lines of JSON, each once and in order, over requests
/// that may be lost or come twice. Bytes are counted instead of lines, so that a line may be larger than a request.
final class BodyLink<Incoming: Decodable & Sendable, Outgoing: Encodable & Sendable>: Sendable {
    private struct Queue {
        var messages: [Outgoing] = []
        var reader: Promise<Void>?
        var isClosed = false
        var stream: (@Sendable (Outgoing) -> Void)?
    }

    /// Bytes of one direction that are still needed, and how many came before them.
    private struct Window {
        var bytes: ArraySlice<UInt8> = []
        var start = 0
        var end: Int { start + bytes.count }
    }

    let messages: AsyncStream<Incoming>
    private let inbox: AsyncStream<Incoming>.Continuation
    /// The loop takes this lock, so nothing is encoded under it.
    private let queue = Lock(Queue())
    private let unconfirmed = Lock(Window())
    private let unfinishedLine = Lock(Window())
    private let heardAt = Lock<MonotonicTime?>(nil)
    private let loop: any Loop
    private let lineBytesMax: Int

    private static var pieceBytes: Int { 1 << 20 }

    init(on loop: any Loop, lineBytesMax: Int = .max) {
        (self.loop, self.lineBytesMax) = (loop, lineBytesMax)
        (messages, inbox) = AsyncStream.makeStream()
    }

    func send(_ message: Outgoing) {
        let (stream, reader) = queue.withLock { queue in
            if queue.stream == nil { queue.messages.append(message) }
            return (queue.stream, queue.reader.take())
        }
        stream?(message)
        reader?.fulfill(())
    }

    /// Sends all messages over a worker's stream instead, which passes those of the other end to `deliver`.
    func redirect(to stream: @escaping @Sendable (Outgoing) -> Void) {
        while true {
            let waiting = queue.withLock { queue in
                if queue.messages.isEmpty { queue.stream = stream }
                return exchange(&queue.messages, with: [])
            }
            if waiting.isEmpty { return }
            for message in waiting { stream(message) }
        }
    }

    func deliver(_ message: Incoming) { inbox.yield(message) }

    /// The next bytes for the other end, which has all before `offset`; none where there are none in time.
    func outgoing(from offset: Int) async throws -> [UInt8] {
        let bell = Promise<Void>()
        // A request that was given up may still wait.
        queue.withLock { exchange(&$0.reader, with: bell) }?.fulfill(())
        let piece = try piece(from: offset)
        guard piece.isEmpty else { return piece }
        let timer = loop.promise(bell, fulfilledAt: loop.now.advanced(by: BodyExchange.wait), with: ())
        defer { timer.cancel() }
        try await bell.wait()
        return try self.piece(from: offset)
    }

    private func piece(from offset: Int) throws -> [UInt8] {
        try unconfirmed.withLock { window in
            guard offset <= window.end else { throw Self.gap(at: offset, window) }
            guard offset >= window.start else { return [] }
            window = Window(
                bytes: offset == window.end ? [] : window.bytes.dropFirst(offset - window.start), start: offset)
            let (messages, isClosed) = queue.withLock { (exchange(&$0.messages, with: []), $0.isClosed) }
            guard !isClosed else { throw WorkflowError.bodyIsOver }
            for message in messages { window.bytes += try JSONCoding.encode(message) + [UInt8(ascii: "\n")] }
            return Array(window.bytes.prefix(Self.pieceBytes))
        }
    }

    /// Takes bytes of the other end, but for those that it has.
    func receive(_ bytes: [UInt8], at offset: Int) throws {
        try unfinishedLine.withLock { line in
            guard (0...line.end).contains(offset) else { throw Self.gap(at: offset, line) }
            var rest = bytes.dropFirst(line.end - offset)
            while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
                let whole = Array(line.bytes + rest[..<end])
                guard let message = try? JSONCoding.decode(Incoming.self, from: whole) else {
                    throw WorkflowError(
                        .invalidInput, "the worker and the node are incompatible; run the same version on both")
                }
                inbox.yield(message)
                line = Window(start: line.start + whole.count + 1)
                rest = rest[(end + 1)...]
            }
            guard line.bytes.count + rest.count <= lineBytesMax else {
                throw WorkflowError(
                    .inputTooLarge, "a call from a workflow worker must not exceed \(lineBytesMax) bytes")
            }
            line.bytes += rest
        }
    }

    private static func gap(at offset: Int, _ window: Window) -> WorkflowError {
        WorkflowError(.invalidInput, "the offset \(offset) is not within the \(window.end) bytes that were sent")
    }

    func noteContact() { heardAt.withLock { $0 = loop.now } }

    var hasHadContact: Bool { heardAt.withLock { $0 != nil } }

    /// Returns once the other end has been silent for as long as a lost worker is.
    func untilSilent() async throws {
        var last = loop.now
        while true {
            try await loop.sleep(until: last.advanced(by: OwnerTasks.silenceMax))
            guard let heard = heardAt.withLock({ $0 }), heard > last else { return }
            last = heard
        }
    }

    func close() {
        inbox.finish()
        queue.withLock { queue in
            queue.isClosed = true
            return queue.reader.take()
        }?.fulfill(())
    }
}

extension WorkflowError {
    static let bodyIsOver = WorkflowError(
        .conflict, "this execution is obsolete: its run has ended, or has moved elsewhere")
}
