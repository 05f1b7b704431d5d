public import FlotillaIO
public import FlotillaRaft

/// Lets a stopped node continue alone after a majority was permanently lost.
///
/// The node becomes the only voter of all its groups, including the management group, and keeps its whole log. Other
/// nodes can then join it again. In a large fleet, the runs of the execution clusters that it is not in are lost.
///
/// The rescued fleet has a new identity, so it never connects to the other nodes or accepts them. If a majority of those
/// is still alive, they continue as a separate fleet, and both fleets run the open workflows.
public enum StorageRescue {
    /// A group that had other members.
    public struct Group: Hashable, Sendable {
        public var group: GroupID
        /// The nodes whose replicas are abandoned.
        public var lost: [NodeID]
        /// The number of entries that were not known to be committed. The rescue commits them.
        public var uncommitted: Int
    }

    /// Runs the rescue. This call blocks.
    /// - Parameter isForced: if false, this is a dry run that changes nothing.
    /// - Returns: what each group abandons.
    /// - Throws: any error from opening the data; `recovering` if the damaged tail of the log must be restored from
    ///   peers.
    public static func run(
        on directory: String, files: any FileSystem, isForced: Bool
    ) throws(LogError) -> [Group] {
        try run(on: directory, files: files, isForced: isForced, time: .now, random: .random(in: .min ... .max))
    }

    package static func run(
        on directory: String, files: any FileSystem, isForced: Bool, time: WallTime, random: UInt64
    ) throws(LogError) -> [Group] {
        let format = try DataDirectory.existingFormat(of: directory, files: files)
        let store = format.store(in: directory, files: files)
        let recovered = try store.open()
        var (groups, batch) = ([Group](), LogBatch())
        do throws(LogError) {
            for group in recovered.groups {
                if let (found, write) = try rescue(group, in: store) {
                    groups.append(found)
                    batch.writes.append(write)
                }
            }
            if isForced, !batch.isEmpty, var identity = recovered.identity {
                identity.generation = FleetGeneration(
                    after: identity.tokenOffset, incarnation: recovered.groups.map(\.replica.incarnation).max() ?? 1,
                    time: time, random: random)
                // First, so that the former peers never see the entries, whenever this is interrupted.
                try store.persistIdentity(identity)
                try store.write(batch)
            }
            try store.close()
        } catch {
            try? store.close()
            throw error
        }
        return groups
    }

    /// - Returns: nil where the replica is the only member.
    private static func rescue(
        _ group: RecoveredLog.Group, in store: any LogStore
    ) throws(LogError) -> (Group, LogBatch.Write)? {
        let me = group.replica.replica
        guard group.recoveringUntil == nil else {
            throw LogError(
                .recovering,
                "\(group.replica.group) has lost the end of its log on this node: rescue another survivor, or first "
                    + "discard that end with 'flotilla storage repair DIR --accept-loss'")
        }
        let configuration = try configuration(at: group.outline.last, of: group, in: store)
        let others = configuration.members.filter { $0.replica != me }
        guard !others.isEmpty, configuration.members.contains(where: { $0.replica == me }) else { return nil }
        var changes = configuration.isJoint ? [ConfigurationChange([])] : []
        let settled = changes.first.flatMap(configuration.applying) ?? configuration
        if settled.learners.contains(me) { changes.append(ConfigurationChange([.promote(me)])) }
        changes += settled.members.filter { $0.replica != me }.map { ConfigurationChange([.remove($0.replica)]) }
        // A term that nobody has seen, so that these entries are like no others.
        let term = Term(group.hardState.term.rawValue + 1)
        var index = group.outline.last
        let entries = changes.map { change in
            index = index.next
            return Entry(index: index, term: term, kind: .configuration, payload: change.encodedPayload())
        }
        let found = Group(
            group: group.replica.group, lost: others.map(\.node).sorted(),
            uncommitted: Int(group.outline.last.rawValue - min(group.outline.last, group.hardState.commit).rawValue))
        let write = LogBatch.Write(
            group: group.replica.group, incarnation: group.replica.incarnation,
            hardState: HardState(term: term, vote: me, commit: index), entries: entries)
        return (found, write)
    }

    /// The members as of the log's last entry.
    private static func configuration(
        at last: LogIndex, of group: RecoveredLog.Group, in store: any LogStore
    ) throws(LogError) -> Configuration {
        var configuration = group.snapshot?.configuration ?? Configuration()
        var next = max(group.outline.base.index, group.snapshot?.index ?? .zero).next
        while next <= last {
            let page = try store.read(
                group.replica.group, incarnation: group.replica.incarnation, from: next, bytesMax: 4 << 20)
            guard let end = page.last else {
                throw LogError(.damaged, "entry \(next) of \(group.replica.group) cannot be read any more")
            }
            for entry in page where entry.kind == .configuration {
                // One that was refused changes nothing, as where it was applied.
                let change = try? ConfigurationChange(decodingPayload: entry.payload)
                configuration = change.flatMap(configuration.applying) ?? configuration
            }
            next = end.index.next
        }
        return configuration
    }
}
