/// One message between the library and its host. docs/reference/c-abi.md describes each kind, and flotilla.h has the
/// same numbers.
struct Frame: Sendable, Equatable {
    enum Kind: UInt16, Sendable, CaseIterable {
        // From the host.
        case hello = 1
        case stop, request, withdraw, done, failed, idle
        // In a turn, without a reply.
        case cancel = 10
        case exit, `throw`, mismatch, found, checked, undo, answers
        // Calls.
        case step = 20
        case sleep, timer, now, random, uuid, isCancelled, patched, checkpoint, latest, emit
        case setAttributes = 31
        case attributes, receive, receiveUpdate, reply, reject, awakeable, child, await, signal
        case callObject = 41
        case task, graph, condition, continueAsNew, fixInput, cancelChild, awaitHandlers, transcript
        // Calls that open scopes.
        case branch = 50
        case timeout, shield, compensating, map, handle
        // From an attempt or an instance.
        case heartbeat = 60
        case store, load, serviceReady, endpoints, report, serviceLog, queued, started
        // Further calls.
        case closeStream = 80
        // From the library.
        case ready = 100
        case log, closed, response, refusal
        case begin = 110
        case turn, over, cancelling
        case value = 120
        case failure, rethrow, enter, abandon, check
        case attempt = 130
        case query, invoke, instance, abort, recall
    }

    struct Flags: OptionSet, Sendable {
        let rawValue: UInt16

        /// On calls, `value`, `failure` and `rethrow`: the branch has got the run's cancellation.
        static let heard = Flags(rawValue: 1)
        /// On `turn`: the function is being replayed, so it must not log.
        static let replaying = Flags(rawValue: 2)
        /// On `throw`: the error is that of the origin, not one that wraps it.
        static let unchanged = Flags(rawValue: 4)
        /// On `failed`: no retry policy may repeat the step.
        static let permanent = Flags(rawValue: 8)
        /// On `attempt`: an earlier owner may have run it.
        static let mayBeDuplicate = Flags(rawValue: 16)
        /// On `attempt`: the run was cancelled.
        static let runCancelled = Flags(rawValue: 32)
        /// On `abort`: the attempt has timed out, and nobody has cancelled its step.
        static let timedOut = Flags(rawValue: 64)
        /// On `request`: the library may send it again, whatever its route says.
        static let idempotent = Flags(rawValue: 128)
        /// On `enter` of a compensating scope: if it throws, the host first ends the branches that it has started.
        static let joins = Flags(rawValue: 256)
        /// On a step's `value`: the host compares it with its decoded form.
        static let compare = Flags(rawValue: 512)
        /// On an attempt's `done`: decoding the result does not give it back.
        static let inexact = Flags(rawValue: 1024)
        /// On an attempt's `failed`, after `stop` or `recall`: the step's code was never called.
        static let unstarted = Flags(rawValue: 2048)
        /// On an attempt's `failed`: its code is still running, and the host answers again when that ends.
        static let abandoned = Flags(rawValue: 4096)
        /// On `check` and `query`: the host runs the validator of an update.
        static let validate = Flags(rawValue: 8192)
        /// On `turn`: the history is long enough to continue as new.
        static let longHistory = Flags(rawValue: 16384)
        /// On a `request` between processes that share a directory: its host wants values as they were written.
        static let verbatim = Flags(rawValue: 0x8000)
        /// On calls: the branch is handling a call's failure or a cancellation.
        static let inHandler = Flags(rawValue: 0x8000)
    }

    static let headerSize = 32
    static let sizeMax = 512 << 20

    var kind: Kind
    var flags: Flags = []
    var call: UInt32 = 0
    var scope: UInt32 = 0
    var execution: UInt64 = 0
    var name = ""
    var options: [UInt8] = []
    var payload: [UInt8] = []

    func append(to bytes: inout [UInt8]) {
        func add(_ number: some FixedWidthInteger) { withUnsafeBytes(of: number.littleEndian) { bytes += $0 } }
        add(UInt32(Self.headerSize + name.utf8.count + options.count + payload.count))
        add(kind.rawValue)
        add(flags.rawValue)
        add(UInt32(name.utf8.count))
        add(UInt32(options.count))
        add(call)
        add(scope)
        add(execution)
        bytes += name.utf8
        bytes += options
        bytes += payload
    }
}

/// The host has broken the protocol, so that nothing it sends can be trusted any more.
struct ProtocolError: Error, CustomStringConvertible {
    var description: String
    init(_ description: String) { self.description = description }
}

/// Splits a byte stream into frames.
struct FrameReader: Sendable {
    /// The beginning of a frame.
    private var partial: [UInt8] = []

    mutating func read(_ bytes: UnsafeRawBufferPointer) throws(ProtocolError) -> [Frame] {
        var frames: [Frame] = []
        guard !partial.isEmpty else {
            partial += bytes[try Self.parse(bytes, into: &frames)...]
            return frames
        }
        partial += bytes
        let used = partial.withUnsafeBytes { bytes in
            Result { () throws(ProtocolError) in try Self.parse(bytes, into: &frames) }
        }
        // A new array, so that the memory of a large frame is released.
        if case let used = try used.get(), used > 0 { partial = Array(partial[used...]) }
        return frames
    }

    /// - Returns: how many bytes the complete frames take.
    private static func parse(_ bytes: UnsafeRawBufferPointer, into frames: inout [Frame]) throws(ProtocolError) -> Int
    {
        var start = 0
        while bytes.count - start >= Frame.headerSize {
            func number<Number: FixedWidthInteger & BitwiseCopyable>(at offset: Int, _: Number.Type) -> Number {
                Number(littleEndian: bytes.loadUnaligned(fromByteOffset: start + offset, as: Number.self))
            }
            let (size, code) = (Int(number(at: 0, UInt32.self)), number(at: 4, UInt16.self))
            let nameEnd = Frame.headerSize + Int(number(at: 8, UInt32.self))
            let optionsEnd = nameEnd + Int(number(at: 12, UInt32.self))
            guard let kind = Frame.Kind(rawValue: code) else { throw ProtocolError("no frame has the kind \(code)") }
            guard optionsEnd <= size, size <= Frame.sizeMax else {
                throw ProtocolError("a \(kind) frame of \(size) bytes is shorter than its parts, or too long")
            }
            guard bytes.count - start >= size else { break }
            frames.append(
                Frame(
                    kind: kind, flags: Frame.Flags(rawValue: number(at: 6, UInt16.self)),
                    call: number(at: 16, UInt32.self), scope: number(at: 20, UInt32.self),
                    execution: number(at: 24, UInt64.self),
                    name: String(decoding: bytes[start + Frame.headerSize..<start + nameEnd], as: UTF8.self),
                    options: Array(bytes[start + nameEnd..<start + optionsEnd]),
                    payload: Array(bytes[start + optionsEnd..<start + size])))
            start += size
        }
        return start
    }
}
