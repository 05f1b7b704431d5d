import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// The processes that a run's code has ended lately.
package struct RunTraps: Hashable, Sendable {
    /// A run that has ended so many is paused: the first may have been the machine's fault.
    package static let most = 2
    /// In nanoseconds; what lies further back is forgotten with the next one.
    package static let memory: Int64 = 3_600 * 1_000_000_000

    package struct Trap: Hashable, Sendable {
        /// 0 for a query.
        package var epoch: UInt64
        package var node: NodeID
        package var part: String
        package var time: Int64
    }

    /// A process that ended without a word while the run was at work in it, or was asked something.
    package struct Death: Hashable, Sendable {
        /// 0 for a query.
        package var epoch: UInt64
        package var node: NodeID
        package var time: Int64
        /// What the run had recorded last then; see `Run.lastPlace`.
        package var place: Int64
        /// How many runs of that process had met with as many, this one included.
        package var count: UInt64 = 1
        /// A hash of the running steps' heartbeat values, for a worker. From `FeatureLevel.release4` on.
        package var heartbeats: UInt64 = 0
    }

    /// The first first.
    package var traps: [Trap] = []
    /// Those since it has recorded something. The first first.
    package var deaths: [Death] = []
    /// Those while it was asked something, of the last hour. The first first.
    package var queries: [Death] = []

    /// Whether it may have ended those processes, so that others are not to begin together with it.
    package static let suspiciousDeaths = 2
    /// The limit while heartbeat values change. A crash loop can change them too, as with a timestamp.
    fileprivate static let deathsWithProgress = 10
    fileprivate static let remedy = "resume it once its code is mended, or fork or terminate it"

    package var hasEndedByWork: Bool { deaths.areNoChance }
    package var hasEndedByQuery: Bool { traps.contains { $0.epoch == 0 } || queries.areNoChance }

    /// For people: what happened, and what can be done. It enters the replicated state: see `StoredWording`.
    package var reason: String {
        let remedy = Self.remedy
        for (deaths, place) in [(deaths, "was at work"), (queries, "was asked something")] where deaths.areNoChance {
            guard deaths.last?.node != DeathReport.worker else {
                return "\(deaths.count) workers were lost while it \(place): \(remedy)"
            }
            let nodes = Set(deaths.map(\.node)).sorted().map { "\($0.rawValue)" }.joined(separator: ", ")
            return "\(deaths.count) processes, of node \(nodes), ended without a word while it \(place): \(remedy)"
        }
        let numbers = Set(traps.map(\.node)).sorted().map { "\($0.rawValue)" }.joined(separator: ", ")
        let nodes = traps.count == 1 ? "the process of node \(numbers)" : "\(traps.count) processes, of node \(numbers)"
        let last = traps.last
        let place = last?.epoch == 0 ? "by a query" : last.map { $0.part.isEmpty ? "" : "in step '\($0.part)'" } ?? ""
        return "its code has ended \(nodes), the last \(place.isEmpty ? "outside of its steps" : place): "
            + remedy
    }

    package func write(to writer: inout ProtobufWriter) {
        for trap in traps {
            writer.message(1) { writer in
                writer.varint(1, trap.epoch)
                writer.varint(2, trap.node.rawValue)
                writer.string(3, trap.part)
                writer.signed(4, trap.time)
            }
        }
        for (field, deaths) in [(2, deaths), (3, queries)] {
            for death in deaths { writer.message(field) { death.write(to: &$0) } }
        }
    }

    package init() {}

    package init(from reader: inout ProtobufReader) throws(WireError) {
        while let field = try reader.next() {
            var inner = try reader.message()
            switch field {
            case 1: traps.append(try Trap(from: &inner))
            case 2: deaths.append(try Death(from: &inner))
            case 3: queries.append(try Death(from: &inner))
            default: throw reader.unknownField(in: "the traps of a run")
            }
        }
    }
}

extension Run {
    /// The time of a record that can repeat before each crash. It does not clear a suspect, or the runs beside it would be blamed.
    mutating func placeWithoutProgress(_ context: ApplyContext) -> Int64 {
        let (previous, next) = (lastPlace, place(context))
        guard let deaths = traps?.deaths, context.featureLevel >= FeatureLevel.release4 else { return next }
        for (index, death) in deaths.enumerated() where death.place == previous { traps?.deaths[index].place = next }
        return next
    }

    /// A receipt has no time of its own, but clears a suspect unless a step is running beside it.
    mutating func noteReceipt(_ context: ApplyContext) {
        guard traps != nil, progress.isEmpty, context.featureLevel >= FeatureLevel.release4 else { return }
        traps?.deaths = []
        if traps == RunTraps() { traps = nil }
    }

    /// A sum, so that the dictionary's order does not matter.
    fileprivate var heartbeatHash: UInt64 {
        progress.values.reduce(0) { $0 &+ ($1.value.isEmpty ? 0 : StableHash.hash($1.value)) }
    }

    /// Why the run was paused or terminated, as users see it.
    var interventionReason: String? {
        intervention.map { traps == nil ? $0.reason : StoredWording.traps.display($0.reason) }
    }
}

extension RunTraps.Trap {
    fileprivate init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(epoch: 0, node: NodeID(0), part: "", time: 0)
        while let field = try reader.next() {
            switch field {
            case 1: epoch = try reader.varint()
            case 2: node = NodeID(try reader.varint())
            case 3: part = try reader.string()
            case 4: time = try reader.signed()
            default: throw reader.unknownField(in: "a trap")
            }
        }
    }
}

extension [RunTraps.Death] {
    /// Whether so many, the last of which nobody else has met with, are no chance: three, and two more each time that twice as
    /// many had met with two, since about half of those go with it to its next owner.
    fileprivate var areNoChance: Bool {
        guard count >= 3, last?.count == 1 else { return false }
        guard count >= RunTraps.deathsWithProgress || self[count - 1].heartbeats == self[count - 2].heartbeats else {
            return false
        }
        let beside = self[1].count - 1
        return count >= 3 + 2 * (UInt64.bitWidth - beside.leadingZeroBitCount)
    }
}

extension RunTraps.Death {
    fileprivate func write(to writer: inout ProtobufWriter) {
        writer.varint(1, epoch)
        writer.varint(2, node.rawValue)
        writer.signed(3, time)
        writer.signed(4, place)
        writer.varint(5, count)
        writer.fixed64(6, heartbeats)
    }

    fileprivate init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(epoch: 0, node: NodeID(0), time: 0, place: 0, count: 1)
        while let field = try reader.next() {
            switch field {
            case 1: epoch = try reader.varint()
            case 2: node = NodeID(try reader.varint())
            case 3: time = try reader.signed()
            case 4: place = try reader.signed()
            case 5: count = try reader.varint()
            case 6: heartbeats = try reader.fixed64()
            default: throw reader.unknownField(in: "a death")
            }
        }
    }
}

extension WorkflowState {
    /// Pauses a run that ends one process after the other. Others go on: they are given to live nodes as after any loss.
    package mutating func reportTrap(_ report: TrapReport, _ context: ApplyContext) -> OperationResult {
        let key = RunKey(context.namespace, report.run.workflowID)
        guard let run = runs[key], run.runID == report.run.runID else { return OperationResult(wasDone: true) }
        var known = run.traps ?? RunTraps()
        // The same life of a process may say it twice.
        guard !known.traps.contains(where: { $0.epoch == report.epoch && $0.epoch > 0 }), report.epoch <= run.epoch
        else {
            return OperationResult(wasDone: true)
        }
        known.traps.removeAll { context.time - $0.time > RunTraps.memory }
        known.traps.append(.init(epoch: report.epoch, node: report.node, part: report.part, time: context.time))
        let isToRest =
            known.traps.count { $0.epoch > 0 } >= RunTraps.most && (run.status == .running || run.status == .parked)
        if isToRest { setAside(key, known, context) } else { transition(key) { $0.traps = known } }
        return OperationResult()
    }

    private mutating func setAside(_ key: RunKey, _ traps: RunTraps, _ context: ApplyContext) {
        transition(key) { run in
            run.traps = traps
            run.noteInterruption(at: context.time)
            run.status = .paused
            run.owner = nil
            run.intervention = Run.Request(reason: traps.reason, requestedAt: context.time)
        }
    }

    /// A process has ended, and nobody knows why: whoever is there each time has done it.
    package mutating func reportDeath(_ report: DeathReport, _ context: ApplyContext) -> OperationResult {
        var suspects: [(key: RunKey, deaths: WritableKeyPath<RunTraps, [RunTraps.Death]>, known: [RunTraps.Death])] = []
        for suspect in report.suspects {
            guard let key = startOrder[suspect.sequence], let run = runs[key] else { continue }
            let deaths = suspect.epoch == 0 ? \RunTraps.queries : \.deaths
            guard var known = known(run, suspect, (run.traps ?? RunTraps())[keyPath: deaths], context) else { continue }
            var death = RunTraps.Death(
                epoch: suspect.epoch, node: report.node, time: context.time, place: run.lastPlace)
            if report.node == DeathReport.worker, suspect.epoch > 0, context.featureLevel >= FeatureLevel.release4 {
                death.heartbeats = run.heartbeatHash
            }
            known.append(death)
            suspects.append((key, deaths, known))
        }
        // How many have met with so many deaths, or more.
        var peers: [Int: UInt64] = [:]
        var sum: UInt64 = 0
        let tally = Dictionary(grouping: suspects, by: \.known.count)
        for (deaths, group) in tally.sorted(by: { $0.key > $1.key }) {
            sum += UInt64(group.count)
            peers[deaths] = sum
        }
        for suspect in suspects {
            var traps = runs[suspect.key]?.traps ?? RunTraps()
            traps[keyPath: suspect.deaths] = suspect.known
            traps[keyPath: suspect.deaths][suspect.known.count - 1].count = peers[suspect.known.count] ?? 1
            if suspect.deaths == \.deaths, traps.hasEndedByWork {
                setAside(suspect.key, traps, context)
            } else {
                _ = update(suspect.key) { $0.traps = traps }
            }
        }
        return OperationResult()
    }

    /// The deaths that count beside another one; nil where that one does not.
    private func known(
        _ run: Run, _ suspect: DeathReport.Suspect, _ deaths: [RunTraps.Death], _ context: ApplyContext
    ) -> [RunTraps.Death]? {
        let recent = deaths.filter { context.time - $0.time <= RunTraps.memory }
        guard suspect.epoch > 0 else {
            // Each query that a lost worker had reports that loss.
            let isRepeated = recent.last.map { $0.node == DeathReport.worker && context.time - $0.time < 500_000_000 }
            return isRepeated == true && context.featureLevel >= FeatureLevel.release4 ? nil : recent
        }
        // The same life of a process may say it twice.
        guard suspect.epoch <= run.epoch, run.status == .running || run.status == .parked,
            deaths.allSatisfy({ $0.epoch < suspect.epoch })
        else { return nil }
        return recent.filter { $0.place == run.lastPlace }
    }

    /// The runs that were paused for their traps, with the reason; the oldest first, and some at most.
    package func trapped(limit: Int) -> [(id: String, reason: String)] {
        setAside.sorted().prefix(limit).compactMap { sequence in
            guard let key = startOrder[sequence], let run = runs[key] else { return nil }
            return (key.workflowID.text, run.interventionReason ?? "")
        }
    }
}

extension Run {
    /// A mere suspect has traps too, and an operator may have paused it.
    var isPausedForTraps: Bool { traps != nil && intervention?.reason.hasSuffix(RunTraps.remedy) == true }
}
