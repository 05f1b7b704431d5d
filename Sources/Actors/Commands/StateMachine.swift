public import FlotillaRaft

/// The state that a group replicates.
///
/// A state machine is confined to the group's event loop. `apply` must be deterministic: it reads no clock and no
/// randomness, so every replica computes the same state.
public protocol StateMachine: AnyObject, SendableMetatype {
    /// A state that was decoded but not yet installed.
    associatedtype Decoded: Sendable

    /// The version of the format that `SnapshotView.serialize` writes.
    static var formatVersion: UInt32 { get }

    /// Applies one command atomically. If the answer is an error code, the command has no effect.
    /// - Parameters:
    ///   - time: the group's clock, in nanoseconds since 1970. It decreases only if an operator resets it.
    /// - Throws: `ApplyError` if this version does not understand the command. The group then stops on this node.
    func apply(_ command: Command, at index: LogIndex, time: Int64) throws(ApplyError) -> Answer

    /// Returns whether members other than the proposer wait for this operation, and must learn of its commit
    /// immediately.
    ///
    /// Otherwise, they learn of the commit with the next command, or within one tick.
    func isForOthers(_ operation: Operation) -> Bool

    /// Returns whether the operation frees space, or enables others that do. Such an operation is accepted even if
    /// disks are nearly full.
    func givesRoom(_ operation: Operation) -> Bool

    /// Called on the loop after a batch of commands was applied or the state was restored. Wake the waiters for changed
    /// state here.
    func didApplyBatch()

    /// Called on the loop when this replica gains or loses leadership.
    func roleDidChange(isLeader: Bool)

    /// Called on the loop before the snapshot is taken from which the group's next incarnation starts.
    ///
    /// The previous incarnation may have issued numbers in lost entries, and the next one must not reissue them. This
    /// method can be called twice.
    func beginIncarnation(_ incarnation: UInt64)

    /// Called once on the loop when the group stops on this node. Release all waiters here.
    func didStop()

    /// Returns a view of the current state, which is serialized off the loop while commands continue to be applied.
    ///
    /// The cost of this call must not be proportional to the size of the state.
    func snapshotView() -> any SnapshotView

    /// Decodes the output of `SnapshotView.serialize`. It is called off the loop, so its cost can be proportional to
    /// the size of the state.
    static func decode(_ bytes: [UInt8], formatVersion: UInt32) throws(ApplyError) -> Decoded

    /// Replaces the state, on the loop. The cost of this call must not be proportional to the size of the state.
    func restore(_ state: Decoded)

    /// The data that the state machine keeps on disk, or nil if it keeps none.
    var companion: (any StateCompanion)? { get }

    /// Whether commands can be applied. It is false while the on-disk data lags too far behind, and is checked again at
    /// every tick.
    var isReadyToApply: Bool { get }
}

extension StateMachine {
    public func isForOthers(_ operation: Operation) -> Bool { true }
    public func givesRoom(_ operation: Operation) -> Bool { true }
    public func didStop() {}
    public func beginIncarnation(_ incarnation: UInt64) {}
    public var companion: (any StateCompanion)? { nil }
    public var isReadyToApply: Bool { true }
    public func roleDidChange(isLeader: Bool) {}

    /// Decodes and restores a state in one call. Use it only if blocking the loop is acceptable.
    public func restore(_ bytes: [UInt8], formatVersion: UInt32) throws(ApplyError) {
        restore(try Self.decode(bytes, formatVersion: formatVersion))
    }

    /// Decodes a state for a machine of this type.
    /// - Returns: puts it in force, on the loop.
    static func restoration(
        _ bytes: [UInt8], formatVersion: UInt32
    ) throws(ApplyError) -> @Sendable (any StateMachine) -> Void {
        let state = try decode(bytes, formatVersion: formatVersion)
        return { machine in
            guard let machine = machine as? Self else {
                preconditionFailure("a state of \(Self.self) is no state of \(type(of: machine))")
            }
            machine.restore(state)
        }
    }
}

/// An immutable view of a state. Equal states serialize to equal bytes.
public protocol SnapshotView: Sendable {
    /// Makes the data that the state refers to durable, before its snapshot is used. It blocks, and is called off the
    /// loop.
    func prepare() throws(LogError)
    func serialize() -> [UInt8]
}

extension SnapshotView {
    public func prepare() throws(LogError) {}
}

/// A state machine's answer to a command. Kept until the client has acknowledged it, so it should be small.
public struct Answer: Hashable, Sendable {
    /// Zero for success, or an error code that the state machine defines.
    public var code: UInt32
    public var body: [UInt8]
    public init(code: UInt32 = 0, body: [UInt8] = []) {
        self.code = code
        self.body = body
    }
}

/// A command, field or version that this binary does not know. Skipping it would make replicas diverge.
public struct ApplyError: Error, Hashable, Sendable, CustomStringConvertible {
    public enum Code: String, Sendable {
        case unknownCommand, unknownVersion, unknownField, featureLevelTooHigh, damagedCommand, unknownFormat
    }
    public var code: Code
    public var message: String
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }
    public var description: String { "\(code.rawValue): \(message)" }
}
