import FlotillaIO
import FlotillaValues

// The messages of a `StreamPipe`. Those of every run and step are binary, and the rest are JSON. A link is one execution
// under one owner, which numbers it.

/// From a worker to a node.
enum WorkerMessage: Codable, Sendable {
    /// Registers the worker's workflows.
    case hello(TaskWorker)
    /// Asks the queue for executions. Without slots, it only says that the worker is alive.
    case poll(number: UInt64, slots: Int, running: Int, takesTrial: Bool, isFullOfCallers: Bool)
    /// The worker takes no more executions, until its next `hello`.
    case leave
    case call(link: UInt64, BodyCall)
    /// Asks about the lease of an execution that has lost its owner.
    case check(lease: UInt64, workflowID: String)
    /// Replaces what the node knows of the worker's `AbandonedSteps`.
    case abandoned(workflowIDs: [String])
}

/// From a node to a worker.
enum NodeMessage: Codable, Sendable {
    /// - Parameter ignored: the workflows that the nodes' own code routes elsewhere.
    case welcome(ignored: [String])
    case refusal(String)
    /// The owners of these leases will send `start`, or have done so.
    case polled(number: UInt64, leases: [UInt64])
    /// Opens a link. Its first news are the terms.
    case start(link: UInt64, LinkStart)
    case news(link: UInt64, BodyNews)
    /// The node no longer owns the run. Its next owner may adopt the execution.
    case detached(link: UInt64)
    /// The execution must stop.
    case expired(lease: UInt64)
}

struct LinkStart: Codable, Sendable {
    var lease: UInt64
    var epoch: UInt64
    /// The link continues an execution that the worker has.
    var isAdoption: Bool
    /// See `LentBody.trial`.
    var isTrial: Bool
}

/// The binary form of a message.
private struct Frame {
    enum Kind: UInt32 {
        case json, poll, propose, polled, start, recorded, answer, detached, expired
    }

    var kind = Kind.json
    var numbers: [UInt64] = []
    var bytes: [UInt8] = []

    init(_ kind: Kind, _ numbers: [UInt64], _ bytes: [UInt8] = []) {
        (self.kind, self.numbers, self.bytes) = (kind, numbers, bytes)
    }

    /// An empty message is refused by the other end, so a value without JSON is not lost silently.
    init(json message: some Encodable) { bytes = (try? JSONCoding.encode(message)) ?? [] }

    init(decoding message: [UInt8]) throws(WireError) {
        var reader = ProtobufReader(message)
        while let field = try reader.next() {
            switch field {
            case 1: kind = Kind(rawValue: try reader.uint32()) ?? .json
            case 2: try reader.packed(into: &numbers)
            case 3: bytes = try reader.bytes()
            default: try reader.skip()
            }
        }
    }

    var encoded: [UInt8] {
        var writer = ProtobufWriter(reservingCapacity: bytes.count + 48)
        writer.varint(1, UInt64(kind.rawValue))
        writer.packed(2, numbers)
        writer.bytes(3, bytes)
        return writer.bytes
    }

    subscript(index: Int) -> UInt64 { index < numbers.count ? numbers[index] : 0 }
}

extension WorkerMessage {
    var encoded: [UInt8] {
        switch self {
        case .poll(let number, let slots, let running, let takesTrial, let isFull):
            Frame(
                .poll, [number, UInt64(clamping: slots), UInt64(clamping: running), takesTrial ? 1 : 0, isFull ? 1 : 0]
            ).encoded
        case .call(let link, .propose(let type, let version, let body)):
            Frame(.propose, [link, UInt64(type), UInt64(version)], body.wrappedValue).encoded
        case .hello, .leave, .call, .check, .abandoned: Frame(json: self).encoded
        }
    }

    init(decoding bytes: [UInt8]) throws {
        let frame = try Frame(decoding: bytes)
        switch frame.kind {
        case .poll:
            self = .poll(
                number: frame[0], slots: Int(Int32(clamping: frame[1])), running: Int(Int32(clamping: frame[2])),
                takesTrial: frame[3] != 0, isFullOfCallers: frame[4] != 0)
        case .propose:
            let (type, version) = (UInt32(clamping: frame[1]), UInt32(clamping: frame[2]))
            self = .call(link: frame[0], .propose(type: type, version: version, body: LinkBytes(frame.bytes)))
        default: self = try JSONCoding.decode(Self.self, from: frame.bytes)
        }
    }
}

extension NodeMessage {
    var encoded: [UInt8] {
        switch self {
        case .polled(let number, let leases): Frame(.polled, [number] + leases).encoded
        case .start(let link, let start):
            Frame(.start, [link, start.lease, start.epoch, start.isAdoption ? 1 : 0, start.isTrial ? 1 : 0]).encoded
        case .news(let link, .recorded(let outcome)): Frame(.recorded, [link], outcome.wrappedValue).encoded
        case .news(let link, .answer(let call, let answer)) where answer.code != nil:
            Frame(.answer, [link, UInt64(clamping: call), UInt64(answer.code ?? 0)], answer.value?.wrappedValue ?? [])
                .encoded
        case .detached(let link): Frame(.detached, [link]).encoded
        case .expired(let lease): Frame(.expired, [lease]).encoded
        case .welcome, .refusal, .news: Frame(json: self).encoded
        }
    }

    init(decoding bytes: [UInt8]) throws {
        let frame = try Frame(decoding: bytes)
        switch frame.kind {
        case .polled: self = .polled(number: frame[0], leases: Array(frame.numbers.dropFirst()))
        case .start:
            self = .start(
                link: frame[0],
                LinkStart(lease: frame[1], epoch: frame[2], isAdoption: frame[3] != 0, isTrial: frame[4] != 0))
        case .recorded: self = .news(link: frame[0], .recorded(outcome: LinkBytes(frame.bytes)))
        case .answer:
            let answer = BodyNews.Answer(value: LinkBytes(frame.bytes), code: UInt32(clamping: frame[2]))
            self = .news(link: frame[0], .answer(call: Int(clamping: frame[1]), answer))
        case .detached: self = .detached(link: frame[0])
        case .expired: self = .expired(lease: frame[0])
        default: self = try JSONCoding.decode(Self.self, from: frame.bytes)
        }
    }
}
