import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// A 64-bit hash of a call, stored with its record. It is never 0, which stands for a record without one.
enum Fingerprint {
    /// Longer arguments are hashed by their length, their start and their end.
    private static let bytesMax = 8 << 10

    /// Whether it is an `UndoPosition.stamp`.
    static func isUnknownUndo(_ fingerprint: UInt64) -> Bool { fingerprint & 3 == 1 }

    /// Marks the record of a patch whose caller did not wait for it.
    static let immediatePatch: UInt64 = 4

    /// The lowest bit tells undo steps from others, which never take each other's records.
    static func of(_ name: String, arguments: [UInt8], salt: [UInt8] = [], isUndo: Bool = false) -> UInt64 {
        var writer = ProtobufWriter(reservingCapacity: min(arguments.count, bytesMax) + name.utf8.count + 64)
        writer.bytes(1, salt)
        writer.string(2, name)
        writer.varint(3, UInt64(arguments.count))
        let half = bytesMax / 2
        writer.bytes(4, arguments.count <= bytesMax ? arguments : arguments.prefix(half) + arguments.suffix(half))
        let hash = SHA256Digest(of: writer.bytes).bytes.prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        return hash & ~1 | 2 | (isUndo ? 1 : 0)
    }

    /// A timer's lowest bit tells timeouts from sleeps.
    static func of(_ name: String, _ setting: WorkflowOperation.TimerSetting, isTimeout: Bool) -> UInt64 {
        let text =
            switch setting {
            case .after(let duration): "after \(duration)"
            case .at(let moment): "at \(moment)"
            }
        return of(name, arguments: Array(text.utf8)) | (isTimeout ? 1 : 0)
    }

    /// Tells equal calls apart. It leaves the two lowest bits alone, and ordinal 0 changes nothing.
    static func mix(_ fingerprint: UInt64, ordinal: UInt64) -> UInt64 {
        fingerprint &+ (ordinal &* 0x9E37_79B9_7F4A_7C15) << 2
    }

    /// Whether `mix` gives the fingerprint for a small ordinal. The factor is the inverse of the one there.
    static func isMix(_ fingerprint: UInt64, of call: UInt64) -> Bool {
        let scaled = (fingerprint &- call) &* 0xF1DE_83E1_9937_733D
        return scaled & 3 == 0 && scaled < 1 << 18
    }

    static func isUndo(_ fingerprint: UInt64) -> Bool { fingerprint & 1 == 1 }
}

/// The position of an undo step among those of its name.
struct UndoPosition {
    /// The number of such steps that its scopes have registered before it.
    var rank: UInt64
    /// The step follows a keyed step, which gives it a fingerprint if others share its name.
    var followsKey: Bool

    /// The stamp is recorded if the step's function and arguments are unknown. It equals no call's fingerprint.
    var stamp: UInt64 { rank << 2 | 1 }
}

/// Replaces the tokens of a run's awakeables in the arguments of its calls. A token names the run's group, which changes
/// when the run moves, and an exported history lacks its secret.
struct TokenMask {
    private var names: [ArraySlice<UInt8>: StepKey] = [:]
    private var lengths: Set<Int> = []

    mutating func add(_ token: String, of awakeable: StepKey) {
        names[ArraySlice(token.utf8)] = awakeable
        lengths.insert(token.utf8.count)
    }

    /// - Parameter rename: chooses the awakeable that stands for each one found.
    func masking(_ arguments: [UInt8], as rename: (StepKey) -> StepKey = { $0 }) -> [UInt8] {
        guard !names.isEmpty else { return arguments }
        let prefix = Array(AwakeableToken.prefix.utf8)
        var (masked, rest) = ([UInt8](), arguments[...])
        while let start = rest.firstIndex(of: prefix[0]) {
            masked += rest[..<start]
            rest = rest[start...]
            if rest.starts(with: prefix),
                let token = lengths.map({ rest.prefix($0) }).first(where: { names[$0] != nil }),
                let name = names[token]
            {
                masked += prefix + "\(rename(name))".utf8
                rest = rest.dropFirst(token.count)
            } else {
                masked.append(rest.removeFirst())
            }
        }
        return masked + rest
    }
}

extension WorkflowOperation {
    /// Adds the fingerprint of the call that the operation records, if it records one.
    mutating func addFingerprint(_ fingerprint: (RecordKey) -> UInt64) {
        switch self {
        case .recordStep(var operation):
            operation.fingerprint = fingerprint(RecordKey(.step, operation.step))
            self = .recordStep(operation)
        case .recordFailure(var operation):
            operation.fingerprint = fingerprint(RecordKey(.step, operation.step))
            self = .recordFailure(operation)
        case .recordProgress(var operation):
            operation.fingerprint = fingerprint(RecordKey(.step, operation.step))
            self = .recordProgress(operation)
        case .startTimer(var operation):
            operation.fingerprint = fingerprint(RecordKey(.sleep, operation.timer))
            self = .startTimer(operation)
        case .relation(.send(var operation)):
            operation.message.fingerprint = operation.message.step.map { fingerprint(RecordKey(.step, $0)) } ?? 0
            self = .relation(.send(operation))
        default: break
        }
    }
}

extension Fingerprint {
    /// Describes a call by its target and its input. The order of the input's keys may differ between processes.
    static func arguments(_ target: String, _ input: [UInt8]) -> [UInt8] {
        Array("\(target) ".utf8) + ((try? JSONCoding.canonical(input)) ?? input)
    }
}
