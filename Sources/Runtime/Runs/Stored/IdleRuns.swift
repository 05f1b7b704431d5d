import FlotillaActors
package import FlotillaValues

/// The runs in memory that no node executes, with their estimated sizes. The leader chooses among them what to store.
///
/// A size is that of the run's last transition, so replicas may differ. No command depends on it.
struct IdleRuns: Sendable {
    struct Lane: Sendable {
        /// The sizes by sequence number.
        private(set) var sizes = OrderedMap<UInt64, Int>()
        private(set) var bytes = 0

        fileprivate mutating func insert(_ run: Run) {
            let size = run.estimatedBytes
            sizes.insert(size, for: run.sequence)
            bytes += size
        }

        fileprivate mutating func remove(_ run: Run) { bytes -= sizes.remove(run.sequence) ?? 0 }

        fileprivate mutating func grow(_ sequence: UInt64, by count: Int) {
            guard let size = sizes.remove(sequence) else { return }
            sizes.insert(size + count, for: sequence)
            bytes += count
        }
    }

    private(set) var finished = Lane()
    private(set) var open = Lane()

    var bytes: Int { finished.bytes + open.bytes }

    mutating func insert(_ run: Run) {
        if run.status.isFinished { finished.insert(run) } else if run.isIdle { open.insert(run) }
    }

    mutating func grow(_ sequence: UInt64, by bytes: Int) { open.grow(sequence, by: bytes) }

    mutating func remove(_ run: Run) {
        if run.status.isFinished { finished.remove(run) } else if open.bytes > 0 { open.remove(run) }
    }
}

extension WorkflowState {
    package var cachedBytes: Int { idle.bytes }

    /// 0 for a resident run.
    package func storedBytes(of key: RunKey) -> Int { runs.stored[key]?.rowBytes ?? 0 }

    /// Not for a loop.
    package var storedBytes: UInt64 { runs.stored.manifest.segments.elements.reduce(0) { $0 + $1.value.bytes } }

    /// The upper estimates of the sizing page. Not for a loop.
    package var estimatedMemoryBytes: Int {
        var bytes = runs.storedCount * 200 + rememberedIDs.count * 64
        runs.visitResident { run in
            bytes += run.value.isIdle ? run.value.estimatedBytes : 20 << 10 + 6 * run.value.estimatedBytes
        }
        return bytes
    }
}

extension Run {
    /// About the memory of a run without records, with its entries in the indexes.
    static let overheadBytes = 800
    static let recordBytes = 128
    /// A larger run stays in memory, because encoding it would stall the loop.
    static let storedBytesMax = 32 << 20

    var isIdle: Bool { status != .running || isDormant || isQueued }

    fileprivate var estimatedBytes: Int {
        let record = Self.recordBytes
        var bytes = Self.overheadBytes + input.count + (output?.count ?? 0) + timers.count * record
        steps.visit { bytes += record + $1.value.count }
        checkpoints.visit { bytes += record + $1.value.count }
        attempts.visit { bytes += record + $1.failure.message.utf8.count }
        relations?.children.visit { bytes += record + ($1.end?.count ?? 0) }
        for step in progress.values { bytes += record + step.value.count }
        if let messages {
            bytes += messages.recordCount * record
            messages.messages.visit { bytes += $1.content.valueBytes + ($1.reply?.content.valueBytes ?? 0) }
        }
        return bytes + (failure?.message.utf8.count ?? 0) + (successor?.input.count ?? 0)
    }

    /// Whether every command that needs the whole run can know so before it is applied. All replicas must agree on this.
    var isStorable: Bool {
        guard isIdle, !hasUndeliveredMessages, queueRecord == nil, pausedOwner == nil, lease == nil, worker == nil,
            !hasUnfinishedCleanup
        else {
            return false
        }
        if status.isFinished { return !isBoundToQueue }
        // The status of the fleet reads these.
        guard type.name != scheduleTypeName, traps == nil || status != .paused, pendingStart == nil else {
            return false
        }
        guard let gate else { return true }
        // Any command that touches the queue can change these.
        return gate.isMember == gate.hasQueue && gateTimer != 0 && !(gate.isDebounced && gate.isHeld)
    }
}

extension MessageContent {
    fileprivate var valueBytes: Int {
        if case .value(let bytes) = self { bytes.count } else { 0 }
    }
}
