import FlotillaActors
import FlotillaRaft
import FlotillaSimulation

/// Has the loop make some of a log's writes itself, since a real store offers that only on a disk that it has timed.
final class QuickLogStore: LogStore {
    private let store: DiskLogStore
    private let world: SimulationWorld

    init(_ store: DiskLogStore, in world: SimulationWorld) { (self.store, self.world) = (store, world) }

    func isQuick(_ batch: LogBatch) -> Bool { world.chance(0.5) }

    var lastWrite: UInt64 { store.lastWrite }
    func open() throws(LogError) -> RecoveredLog { try store.open() }
    func persistIdentity(_ identity: NodeIdentity) throws(LogError) { try store.persistIdentity(identity) }
    func write(_ batch: LogBatch) throws(LogError) { try store.write(batch) }
    func shortage() -> LogError? { store.shortage() }
    func close() throws(LogError) { try store.close() }

    func read(_ group: GroupID, incarnation: UInt64, from first: LogIndex, bytesMax: Int) throws(LogError) -> [Entry] {
        try store.read(group, incarnation: incarnation, from: first, bytesMax: bytesMax)
    }
}
