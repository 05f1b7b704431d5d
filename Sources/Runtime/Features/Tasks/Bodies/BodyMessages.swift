import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// The lines of a `BodyLink`; names and members stay for ever, since workers and nodes are upgraded apart.

typealias LinkBytes = Base64<[UInt8]>

extension LinkBytes {
    init(_ bytes: [UInt8]) { self.init(wrappedValue: bytes) }

    init(writing body: (inout ProtobufWriter) -> Void) {
        var writer = ProtobufWriter()
        body(&writer)
        self.init(writer.bytes)
    }

    init(_ run: Run, _ key: RunKey) {
        var run = run
        // Older workers refuse these fields.
        (run.tenure, run.wakeAt) = (0, 0)
        (run.gate, run.successor) = (nil, nil)
        run.forgetCancellationNotes()
        (run.lease, run.build, run.hasOutdatedExecution) = (nil, nil, false)
        self.init(TransferredRun(key: key, run: run).encoded)
    }

    init(error: any Error) { self.init { RemoteFailure(error).write(to: &$0) } }

    var run: TransferredRun { get throws { try TransferredRun(decoding: wrappedValue) } }

    var error: any Error {
        var reader = ProtobufReader(wrappedValue)
        do { return try RemoteFailure(from: &reader).error } catch { return error }
    }
}

/// The record and the limits that a worker needs to run a body as the run's owner would.
struct BodyTerms: Codable, Sendable {
    var run: LinkBytes
    var group: GroupID
    var featureLevel: UInt32
    var inputBytesMax: Int
    var resultBytesMax: Int
    var stepsInMemory: Int
    var progressInterval: Duration
    var restsAfter: Duration?
    /// Nil from older nodes.
    var stepGracePeriod: Duration?
    /// Nil from older nodes.
    var tokenOffset: UInt64?
    /// Nil from older nodes.
    var isReplayStrict: Bool?
    /// False tells an adopted execution that its former owner's pause or hold is over. Nil from older nodes.
    var isDraining: Bool?
    /// How many changes follow, from the time when the run waited for a worker. Nil from older nodes.
    var backlog: Int?
    /// See `LentBody.isReferral`. Nil from older nodes, which refer nothing.
    var isReferral: Bool?
    /// Whether the run has a `RunGate`, which `run` omits. Nil from older nodes.
    var hasStartOptions: Bool?
    /// Whether that gate has a timeout. Nil from older nodes.
    var hasTimeout: Bool?
    var wantsSpans: Bool
    /// The build that the run is pinned to.
    var build: String?
    /// The body is only replayed, to answer the query of this name.
    var query: String?
    var queryInput: LinkBytes?

    init(_ run: Run, _ key: RunKey, _ environment: EngineEnvironment) {
        let limits = environment.limits
        (self.run, group, build) = (LinkBytes(run, key), environment.group, run.build)
        // No body is lent below that level.
        featureLevel = max(environment.context.featureLevel.agreed, FeatureLevel.release2)
        (inputBytesMax, resultBytesMax) = (limits.inputBytesMax, limits.resultBytesMax)
        (stepsInMemory, progressInterval) = (limits.stepsInMemory, limits.progressInterval)
        (stepGracePeriod, isReplayStrict) = (limits.stepGracePeriod, limits.isReplayStrict)
        tokenOffset = environment.context.tokenOffset
        isDraining =
            run.status == .paused || run.hasOutdatedExecution || environment.context.isFleetHeld.withLock { $0 }
        (hasStartOptions, hasTimeout) = (run.gate != nil, run.hasTimeout)
        wantsSpans = environment.context.spans != nil
    }

    var limits: WorkflowLimits {
        var limits = WorkflowLimits()
        (limits.inputBytesMax, limits.resultBytesMax) = (inputBytesMax, resultBytesMax)
        (limits.stepsInMemory, limits.progressInterval) = (stepsInMemory, progressInterval)
        if let stepGracePeriod { limits.stepGracePeriod = stepGracePeriod }
        limits.isReplayStrict = isReplayStrict ?? false
        return limits
    }
}

/// From the owner to the worker; the terms come first.
enum BodyNews: Codable, Sendable {
    case terms(BodyTerms)
    case recorded(outcome: LinkBytes)
    case childEnded(child: StepKey, excerpt: LinkBytes)
    case endRequested
    case terminated
    /// Only for runs of `SemanticsVersion.v2`, whose workers know it.
    case drain
    /// Only for workers that hold a lease.
    case ownerStops, endDrain
    /// - Parameter call: counts the worker's lines, from 1.
    case answer(call: Int, Answer)

    struct Answer: Codable, Sendable {
        var value: LinkBytes?
        /// A `WorkflowRefusal` of a proposal.
        var code: UInt32?
        /// An object has rejected the call.
        var rejection: WorkflowFailure?
        var taskFailure: TaskFailure?
        var page: [CheckpointPage.Checkpoint]?
        var error: LinkBytes?
    }
}

/// From the worker to the owner.
enum BodyCall: Codable, Sendable {
    case propose(type: UInt32, version: UInt32, body: LinkBytes)
    case inspect(about: StepKey?)
    case page(series: ByteText, from: UInt64)
    case update(object: SharedWorkflow, name: String, input: LinkBytes, id: String)
    case task(offer: TaskOffer, input: LinkBytes, step: StepKey, attempt: Int)
    case cancel(call: Int)
    case span(WorkflowSpan)
    /// From `FeatureLevel.release4` on: a grace period has begun.
    case frozen(at: Int64)
    case end(BodyEnd)
}

/// Why a body is on its worker no more, while its run goes on.
enum BodyEnd: Codable, Sendable {
    /// - Parameter changes: of how many changes of the run it had heard.
    case rests(until: Int64?, changes: Int, isDisturbed: Bool)
    /// The worker's code or keys do not fit the record.
    /// - Parameter isInOrder: whether no step was running.
    case mismatch(reason: String, isInOrder: Bool? = nil)
    case answered(query: BodyNews.Answer)
    case released
    /// From `FeatureLevel.release4` on: released with no step running.
    case releasedInOrder
    case lost
    /// Only on the owner: the worker may have missed news, so the execution has to be adopted again.
    case disconnected

    static func otherVersion(_ sign: String) -> BodyEnd {
        .mismatch(reason: "\(sign); run the nodes' version on workers, then resume the run")
    }
}

extension RecordedOutcome {
    var encoded: LinkBytes {
        LinkBytes { writer in
            writer.signed(1, place.time)
            writer.varint(2, UInt64(place.kind.rawValue))
            writer.string(3, place.key.name.text)
            writer.varint(4, place.key.occurrence)
            switch outcome {
            case .value(let value): writer.bytesAlways(5, value)
            case .failure(let attempts): writer.message(6) { attempts.write(place.key, to: &$0) }
            case .receipt(let receipt): writer.message(7) { MessageResult(receipt: receipt).write(to: &$0) }
            case .done: break
            }
        }
    }

    init(decoding bytes: LinkBytes) throws(WireError) {
        self.init(place: EventPosition(time: 0, kind: .step, key: StepKey("", 0)), outcome: .done)
        var reader = ProtobufReader(bytes.wrappedValue)
        while let field = try reader.next() {
            switch field {
            case 1: place.time = try reader.signed()
            case 2:
                guard let kind = EventPosition.Kind(rawValue: Int(try reader.uint32())) else {
                    throw WireError(.invalidValue, "a kind of record that this version does not know")
                }
                place.kind = kind
            case 3: place.key.name = ByteText(try reader.string())
            case 4: place.key.occurrence = try reader.varint()
            case 5: outcome = .value(try reader.bytes())
            case 6:
                var inner = try reader.message()
                outcome = .failure(try StepAttempts.read(from: &inner).1)
            case 7:
                var inner = try reader.message()
                outcome = .receipt(try MessageResult(from: &inner).receipt ?? .timedOut)
            default: throw reader.unknownField(in: "an outcome")
            }
        }
    }
}

extension WorkflowType {
    /// The task by which workers ask for bodies of this type.
    var bodyTask: String { "\(name)@\(version)" }

    init?(bodyTask task: String) {
        guard let at = task.utf8.lastIndex(of: UInt8(ascii: "@")), let name = String(task.utf8[..<at]),
            let version = String(task.utf8[at...].dropFirst()).flatMap({ UInt32($0) }), version > 0,
            (1...WorkflowLimits.nameBytesMax).contains(name.utf8.count), !name.hasPrefix("$")
        else { return nil }
        self.init(name, version: version)
    }
}
