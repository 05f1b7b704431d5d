package import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// A frozen state; it shares its pieces with the live one, and leaves out what is computed: a reference to that would
/// make the next command copy it.
package struct WorkflowSnapshot: SnapshotView {
    /// 3: runs carry their sequence numbers, steps who recorded them, timers their times.
    package static let formatVersion: UInt32 = 3

    private var runs: RunMap
    private let executors: ExecutorTable
    private let knownTypes: Set<WorkflowType>
    private let startCount: UInt64
    private let transfers: Transfers
    private let rememberedIDs: RememberedIDs
    private let timeoutClock: TimeoutClock
    private let checkpoints: CheckpointJournal

    package init(_ state: WorkflowState, _ checkpoints: CheckpointJournal) {
        self.checkpoints = checkpoints
        runs = state.runs
        executors = state.executors
        knownTypes = state.knownTypes
        startCount = state.startCount
        transfers = state.transfers
        rememberedIDs = state.rememberedIDs
        timeoutClock = state.timeoutClock
    }

    package func prepare() throws(LogError) { try checkpoints.sync() }

    /// Takes the runs out, for a writer that serializes them in pieces.
    mutating func takeRuns() -> RunMap { exchange(&runs, with: RunMap()) }

    /// The runs that are frozen while they move to another group.
    var movingRuns: some Sequence<Transfers.Outgoing> { transfers.outgoing.values }

    /// Everything in a fixed order, so that equal states give equal bytes.
    package func serialize() -> [UInt8] {
        var writer = ProtobufWriter()
        for (node, executor) in executors {
            writer.message(1) { writer in
                writer.varint(1, node.rawValue)
                writer.varint(2, executor.boot)
                writer.varint(3, executor.registration)
                writer.bool(4, executor.isAlive)
                for type in executor.capabilities.sorted() {
                    writer.message(5) { type.write(to: &$0) }
                }
                writer.varint(6, UInt64(executor.tenure))
                if let first = executor.firstHeldTenure { writer.varintAlways(7, UInt64(first)) }
            }
        }
        for type in knownTypes.sorted() { writer.message(2) { type.write(to: &$0) } }
        for (key, run) in runs.inStartOrder() {
            writer.message(3) { run.write(key, to: &$0) }
        }
        writer.varint(4, startCount)
        writer.message(5) { transfers.write(to: &$0) }
        if !rememberedIDs.isBlank { writer.message(6) { rememberedIDs.write(to: &$0) } }
        if timeoutClock != TimeoutClock() { writer.message(7) { timeoutClock.write(to: &$0) } }
        if runs.stored.manifest.next > 0 { writer.message(8) { runs.stored.manifest.write(to: &$0) } }
        return writer.bytes
    }

    /// - Parameter source: has the summaries of the stored runs. The call then blocks.
    package static func state(
        from bytes: [UInt8], formatVersion: UInt32, _ source: RowSource? = nil
    ) throws(ApplyError) -> WorkflowState {
        var (state, manifest) = try residentState(from: bytes, formatVersion: formatVersion)
        guard manifest.next > 0 else { return state }
        guard let source else { throw ApplyError(.unknownFormat, "the snapshot refers to runs on its node's disk") }
        do {
            state.restore(try StoredRuns(manifest, from: source))
        } catch {
            throw ApplyError(.damagedCommand, error.message)
        }
        return state
    }

    /// The state without its stored runs.
    static func residentState(
        from bytes: [UInt8], formatVersion: UInt32
    ) throws(ApplyError) -> (WorkflowState, RowManifest) {
        try decoding(formatVersion) { () throws(WireError) in
            var state = WorkflowState()
            let manifest = try state.read(bytes)
            try state.finishReading()
            return (state, manifest)
        }
    }

    static func decoding<Value>(
        _ formatVersion: UInt32, _ body: () throws(WireError) -> Value
    ) throws(ApplyError) -> Value {
        guard formatVersion == Self.formatVersion else {
            throw ApplyError(
                .unknownFormat,
                "a workflow snapshot of format \(formatVersion); this version reads \(Self.formatVersion)")
        }
        do throws(WireError) {
            return try body()
        } catch {
            throw ApplyError(
                error.code == .unknownField ? .unknownField : .damagedCommand,
                "workflow snapshot: \(error.message)")
        }
    }
}

extension WorkflowState {
    /// Adds whole fields of a snapshot.
    mutating func read(_ bytes: [UInt8]) throws(WireError) -> RowManifest {
        var manifest = RowManifest()
        var reader = ProtobufReader(bytes)
        while let field = try reader.next() {
            switch field {
            case 1:
                var inner = try reader.message()
                let (node, executor) = try Executor.read(from: &inner)
                executors[node] = executor
            case 2:
                var inner = try reader.message()
                knownTypes.insert(try WorkflowType(from: &inner))
            case 3:
                var inner = try reader.message()
                let (key, run) = try Run.read(from: &inner)
                guard !runs.contains(key), startOrder[run.sequence] == nil else {
                    throw WireError(.invalidValue, "run \(key) stands there twice")
                }
                restore(run, for: key)
            case 4: startCount = try reader.varint()
            case 5:
                var inner = try reader.message()
                transfers = try Transfers(from: &inner)
            case 6:
                var inner = try reader.message()
                rememberedIDs = try RememberedIDs(from: &inner)
            case 7:
                var inner = try reader.message()
                timeoutClock = try TimeoutClock(from: &inner)
            case 8:
                var inner = try reader.message()
                manifest = try RowManifest(from: &inner)
            default: throw reader.unknownField(in: "the state")
            }
        }
        return manifest
    }

    mutating func finishReading() throws(WireError) {
        guard transfers.frozen.keys.allSatisfy({ !runs.contains($0) }) else {
            throw WireError(.invalidValue, "a run is here, and on its way elsewhere")
        }
        guard startOrder.elements(after: startCount, limit: 1).isEmpty else {
            throw WireError(.invalidValue, "a run has a sequence number above \(startCount)")
        }
        changes.everything = true
    }
}

extension WorkflowState.Executor {
    fileprivate static func read(
        from reader: inout ProtobufReader
    ) throws(WireError) -> (NodeID, WorkflowState.Executor) {
        var node: UInt64 = 0
        var executor = Self(boot: 0, registration: 0, isAlive: false, capabilities: [])
        while let field = try reader.next() {
            switch field {
            case 1: node = try reader.varint()
            case 2: executor.boot = try reader.varint()
            case 3: executor.registration = try reader.varint()
            case 4: executor.isAlive = try reader.bool()
            case 5:
                var inner = try reader.message()
                executor.capabilities.insert(try WorkflowType(from: &inner))
            case 6: executor.tenure = try reader.uint32()
            case 7: executor.firstHeldTenure = try reader.uint32()
            default: throw reader.unknownField(in: "an executor")
            }
        }
        return (NodeID(node), executor)
    }
}
