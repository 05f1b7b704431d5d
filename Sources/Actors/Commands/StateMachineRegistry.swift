public import FlotillaRaft

/// Maps each kind of group to its state machine. A group of an unregistered kind is not hosted.
public struct StateMachineRegistry: Sendable {
    private var factories: [GroupKind: @Sendable (GroupID) -> sending any StateMachine] = [:]
    private var types: [GroupKind: any StateMachine.Type] = [:]

    public init() {}

    /// Registers the state machine for a kind of group.
    /// - Parameter type: the type of all machines that `make` returns. It lets a node decode their states before it
    ///   creates them. Without it, states are decoded on the loop.
    public mutating func register(
        _ kind: GroupKind, of type: (any StateMachine.Type)? = nil,
        _ make: @escaping @Sendable (GroupID) -> sending any StateMachine
    ) {
        precondition(factories[kind] == nil, "the state machine of \(kind) groups is registered already")
        factories[kind] = make
        types[kind] = type
    }

    public var kinds: [GroupKind] { factories.keys.sorted { $0.rawValue < $1.rawValue } }

    func type(of kind: GroupKind) -> (any StateMachine.Type)? { types[kind] }

    func decoder(for replica: ReplicaIdentity) -> PagedStateMachine.Decoder? {
        guard let type = types[replica.kind], type is any PagedStateMachine.Type else { return nil }
        return (make(replica.kind, for: replica.group) as? any PagedStateMachine)?.decoder
    }

    func knows(_ kind: GroupKind) -> Bool { factories[kind] != nil }

    func make(_ kind: GroupKind, for group: GroupID) -> sending (any StateMachine)? { factories[kind]?(group) }
}
