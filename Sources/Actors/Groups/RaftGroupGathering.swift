import FlotillaIO
import FlotillaRaft

/// Commands that wait on a leader for the round before them, so that they share the next one's messages and fsyncs.
struct GatheredCommands {
    /// So many commands, or bytes, are worth a round beside the one under way.
    static let countMax = 128
    static let bytesMax = 64 << 10

    /// The sequence numbers of this replica's own.
    var own: [UInt64] = []
    var forwarded: [[UInt8]] = []
    var bytes = 0

    var isEmpty: Bool { own.isEmpty && forwarded.isEmpty }
    var isFull: Bool { own.count + forwarded.count >= Self.countMax || bytes >= Self.bytesMax }
}

extension RaftGroup {
    /// Whether this replica leads a round that is likely to end soon.
    private var awaitsShortRound: Bool {
        core.commitIndex < core.lastIndex && core.status.role == .leader && quorumTimer.areRoundsShort
    }

    var hasGatheredEnough: Bool { !gathered.isEmpty && !isPaused && (gathered.isFull || !awaitsShortRound) }

    /// A leader's own commands wait only beside those of followers: among themselves its log batches them sooner.
    /// - Returns: false where they are to go to the core at once.
    func gather(own sequences: [UInt64]) -> Bool {
        guard !gathered.isEmpty || isPaused || core.commitIndex < lastForwarded && awaitsShortRound else {
            return false
        }
        gathered.own += sequences
        for sequence in sequences { gathered.bytes += pending.with(sequence) { $0.payload.count } }
        return true
    }

    /// - Returns: false where the message is to go to the core at once.
    func gather(forwarded entries: [Entry]) -> Bool {
        guard core.status.role == .leader, entries.allSatisfy({ $0.kind == .command }) else { return false }
        for entry in entries {
            gathered.forwarded.append(entry.payload)
            gathered.bytes += entry.payload.count
        }
        if gathered.isFull { proposeGathered() }
        return true
    }

    /// A replica that leads no more drops what it has gathered: each proposer sends its own to the next leader.
    func proposeGathered() {
        guard !gathered.isEmpty, !isPaused else { return }
        let commands = exchange(&gathered, with: GatheredCommands())
        guard core.status.role == .leader else { return }
        if !commands.forwarded.isEmpty, case .appended(_, let last) = core.propose(commands.forwarded) {
            lastForwarded = last
        }
        if !commands.own.isEmpty { send(commands.own.filter(pending.contains), now: loop.now) }
    }
}
