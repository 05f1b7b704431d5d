package import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

/// What the management group replicates: which nodes there are and what for, where they are reached, which
/// execution clusters are wanted on which nodes, what is said to run where, and what all agreed on. It says what is
/// desired; a group's own configuration says what is.
///
/// Confined to the group's loop.
package final class ManagementStateMachine: StateMachine {
    package static let formatVersion: UInt32 = 3

    /// A member of the fleet.
    package struct Node: Hashable, Sendable {
        package var node: NodeID
        package var instance: UInt64
        package var address: String
        package var httpAddress: String
        package var featureLevel: UInt32
        /// Group time at which it was registered first, in nanoseconds since 1970.
        package var joinedAt: Int64
        /// What it can run, ascending.
        package var types: [WorkflowType] = []
        /// What its operator says of it, ascending, one for each key.
        package var labels: [NodeLabel] = []
        /// In the management group. A registration does not change it: the first node votes, others begin as learners.
        package var role = NodeRole.learner
        /// It is to leave: its places in clusters go to others. A registration does not change it.
        package var isDraining = false
        /// What its own configuration asks for; nil leaves it to the policy.
        package var wantedRole: NodeRole?
        /// `FleetGeneration.tokenOffset` of the fleet in which it registered. After a rescue, the abandoned nodes have
        /// another one than the fleet.
        package var tokenOffset: UInt64 = 0
        /// It keeps its data in memory. From `FeatureLevel.release4` on.
        package var isDiskless = false
        /// A seed has registered it, so its role and its storage are not known yet. From `FeatureLevel.release4` on.
        package var isJoining = false

        package init(
            node: NodeID, instance: UInt64, address: String, httpAddress: String, featureLevel: UInt32, joinedAt: Int64,
            types: [WorkflowType] = [], labels: [NodeLabel] = [], role: NodeRole = NodeRole.learner,
            isDraining: Bool = false, wantedRole: NodeRole? = nil
        ) {
            self.node = node
            self.instance = instance
            self.address = address
            self.httpAddress = httpAddress
            self.featureLevel = featureLevel
            self.joinedAt = joinedAt
            self.types = types
            self.labels = labels
            self.role = role
            self.isDraining = isDraining
            self.wantedRole = wantedRole
        }
    }

    /// Codes of `Answer`, whose body holds the words. A case keeps its number for ever.
    package enum Refusal: UInt32, Sendable {
        case duplicateNode = 1
        case unknownNode = 2
        case featureLevelUnsupported = 3
        case lastNode = 4
        case unknownCluster = 5
        /// The id belongs to another cluster.
        case duplicateCluster = 6
        /// The number of members is not one that the policy allows.
        case invalidSize = 7
        /// Nobody would be left to vote.
        case lastVoter = 8
        /// The cluster takes nothing new.
        case clusterClosed = 9
        /// The cluster's own log does not say that it is empty and stays so.
        case notSealed = 10
        /// The cluster is the home of workflow ids.
        case hasSlots = 11
        /// The change was made for a map that is not the newest.
        case staleSlotMap = 12
        case invalidPolicy = 13
        /// An even number of nodes would vote in the management group, or too few.
        case invalidVoters = 14
        /// The node is about to leave.
        case nodeDraining = 15
        /// A slot that is out of range.
        case invalidSlots = 16
        case unknownGroup = 17
        /// A group may still hold a replica of an earlier node with this id.
        case nodeDeparting = 18
        /// The cluster was founded anew meanwhile.
        case staleIncarnation = 19
        case unknownToken = 20
        case invalidToken = 21
        /// The blueprint was changed by somebody else meanwhile.
        case staleBlueprint = 22
        case invalidBlueprint = 23
        case unknownService = 24
        /// Nothing is known that the service ran before.
        case nothingToUndo = 25
        /// The manager that planned it does not lead any more.
        case formerLeader = 26
        case invalidRegistration = 60
    }

    package private(set) var state = ManagementState()
    private let agreedLevel: FeatureLevel
    private let didChange: @Sendable (ManagementState, ManagementChange) -> Void
    private var change = ManagementChange()

    /// - Parameter didChange: called on the loop after a batch that changed something.
    package init(agreedLevel: FeatureLevel, didChange: @escaping @Sendable (ManagementState, ManagementChange) -> Void)
    {
        self.agreedLevel = agreedLevel
        self.didChange = didChange
    }

    // MARK: StateMachine

    package func apply(_ command: Command, at index: LogIndex, time: Int64) throws(ApplyError) -> Answer {
        var operations: [ManagementOperation] = []
        for operation in command.operations { operations.append(try ManagementOperation(operation)) }
        do throws(ManagementRefused) {
            let before = state
            if try state.apply(operations, time: time) { change.note(operations, from: before, to: state) }
        } catch {
            return Answer(code: error.code.rawValue, body: Array(error.message.utf8))
        }
        agreedLevel.raise(to: state.featureLevel)
        return Answer()
    }

    package func didApplyBatch() {
        guard !change.isEmpty else { return }
        let change = self.change
        self.change = ManagementChange()
        didChange(state, change)
    }

    package func snapshotView() -> any SnapshotView { state }

    package static func decode(_ bytes: [UInt8], formatVersion: UInt32) throws(ApplyError) -> ManagementState {
        guard formatVersion == Self.formatVersion else {
            throw ApplyError(.unknownFormat, "management state of format \(formatVersion)")
        }
        do throws(WireError) {
            return try ManagementState(decoding: bytes)
        } catch {
            throw ApplyError(.unknownFormat, error.description)
        }
    }

    package func restore(_ restored: ManagementState) {
        state = restored
        agreedLevel.raise(to: state.featureLevel)
        change = .whole
    }
}

/// A refusal with its words: what was wrong, and what to do. A refused command changed nothing.
package struct ManagementRefused: Error, Hashable {
    package var code: ManagementStateMachine.Refusal
    package var message: String
    package init(_ code: ManagementStateMachine.Refusal, _ message: String) {
        self.code = code
        self.message = message
    }
}

extension Answer {
    /// The message of a management refusal, as users see it.
    package var refusalText: String { ManagementRefused.display(String(decoding: body, as: UTF8.self)) }
}

extension ManagementRefused {
    /// Client sessions keep the messages of refusals, so they are translated instead of reworded.
    package static func display(_ message: String) -> String {
        StoredWording.services.display(StoredWording.management.display(message))
    }
}
