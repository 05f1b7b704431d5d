package import FlotillaActors
import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// Takes the idle runs of a backup that is being read, so that only their outlines stay in memory. Its calls block.
package struct RunSpill {
    let cacheBytes: Int
    let write: ([CheckpointChange]) throws -> Void
    /// Nil if the rows are discarded. The merged state then has outlines for runs, which is enough to verify a backup.
    let store: (() -> (any CheckpointStore)?)?

    package init(
        cacheBytes: Int, write: @escaping ([CheckpointChange]) throws -> Void, store: (() -> (any CheckpointStore)?)?
    ) {
        (self.cacheBytes, self.write, self.store) = (cacheBytes, write, store)
    }

    /// The rows of a backup's group are kept under an ID that no group has, until they are merged.
    static func scratch(for group: GroupID) -> GroupID { GroupID(~group.rawValue) }

    /// Stores all idle runs.
    func drain(_ state: inout WorkflowState, as group: GroupID, each body: (RunKey, Run) -> Void = { _, _ in }) throws {
        let idle = state.idle.finished.sizes.elements + state.idle.open.sizes.elements
        state.store(idle.filter { $0.value <= Run.storedBytesMax }.map(\.key))
        for (row, run) in exchange(&state.runs.justStored, with: [:]) {
            if let key = state.runs.stored.entry(row)?.key { body(key, run.value) }
        }
        state.queues.touched = []
        if !state.changes.rows.isEmpty { try write([.putRows(group, exchange(&state.changes.rows, with: []))]) }
    }
}

/// Decodes the workflow states of a backup, piece by piece.
package struct ArrivingStates {
    private var states: [GroupID: WorkflowState] = [:]
    /// The start of a field whose end has not arrived.
    private var pending: [GroupID: [UInt8]] = [:]
    /// The bytes of idle runs that each group has got since its last drain.
    private var undrained: [GroupID: Int] = [:]
    private var expected = ExpectedHistory()
    private let formatVersion: UInt32
    private let spill: RunSpill?

    package init(formatVersion: UInt32, spill: RunSpill?) { (self.formatVersion, self.spill) = (formatVersion, spill) }

    package var runCount: Int { states.values.reduce(0) { $0 + $1.runs.count } }
    package func has(_ group: GroupID) -> Bool { states[group] != nil }

    /// - Throws: `ApplyError`, or an error of the spill.
    package mutating func add(_ piece: [UInt8], to group: GroupID) throws {
        var bytes = pending.removeValue(forKey: group) ?? []
        bytes += piece
        let end = ProtobufReader.endOfWholeFields(in: bytes)
        if end < bytes.count { pending[group] = end == 0 ? bytes : Array(bytes[end...]) }
        try read(Array(bytes[..<end]), into: group)
        guard let spill, undrained.values.reduce(0, +) > spill.cacheBytes else { return }
        for group in exchange(&undrained, with: [:]).keys.sorted() {
            guard var state = states.removeValue(forKey: group) else { continue }
            try spill.drain(&state, as: RunSpill.scratch(for: group)) { expected.expect($1, $0, in: group) }
            states[group] = state
        }
    }

    private mutating func read(_ bytes: [UInt8], into group: GroupID, isLast: Bool = false) throws(ApplyError) {
        var state = states.removeValue(forKey: group) ?? WorkflowState()
        let before = state.idle.bytes
        try WorkflowSnapshot.decoding(formatVersion) { () throws(WireError) in
            guard try state.read(bytes).next == 0 else { throw WireError(.invalidValue, "it refers to rows") }
            if isLast { try state.finishReading() }
        }
        undrained[group, default: 0] += state.idle.bytes - before
        states[group] = state
    }

    /// Call it after the last piece.
    package mutating func finish() throws(ApplyError) {
        for group in states.keys.sorted() { try read(pending[group] ?? [], into: group, isLast: true) }
    }

    package func merged(into group: GroupID, progress: MergedRuns.Progress = { _, _ in }) throws -> MergedRuns {
        try MergedRuns(states, into: group, spill: spill, storedHistory: expected, progress: progress)
    }
}
