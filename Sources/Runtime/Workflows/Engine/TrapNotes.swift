import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

/// Notes the runs whose code ends this node's process, and has them reported at the next start.
package final class TrapNotes: Sendable {
    /// Of the data directory: where a trap is noted, and what the process is at work on.
    package static let fileName = "traps"
    package static let workFileName = "work"

    /// Where a process writes.
    package struct Files: Sendable {
        package var traps: TrapFile?
        package var work: WorkTable?

        package init(traps: TrapFile? = nil, work: WorkTable? = nil) {
            self.traps = traps
            self.work = work
        }
    }

    private struct Pending {
        var traps: [GroupID: [TrapReport]] = [:]
        var suspects: [GroupID: [Suspect]] = [:]
    }

    /// A run that was at work when the process ended without a word, or was asked something.
    package struct Suspect: Hashable, Sendable {
        package var sequence: UInt64
        package var runID: RunID
        /// 0 for a query.
        package var epoch: UInt64
    }

    private let files: Files
    private let node: NodeID
    private let pending: Lock<Pending>

    /// Without files: what was noted is lost with the process.
    package init() {
        (files, node) = (Files(), NodeID(0))
        pending = Lock(Pending())
    }

    /// - Parameters:
    ///   - noted: what the file of traps held when the node started.
    ///   - atWork: what the process before this one was at work on, if it was killed.
    package init(of node: NodeID, noted: [UInt8], atWork: [[UInt8]], files: Files) {
        self.node = node
        self.files = files
        var found = Pending()
        for (text, part) in TrapMark.records(in: noted) where text.count > 8 {
            guard var report = try? TrapReport(decoding: Array(text.dropFirst(8))) else { continue }
            report.part = part
            found.traps[GroupID(Self.number(text[...])), default: []].append(report)
        }
        // Who has ended the process is known then.
        if found.traps.isEmpty {
            for name in atWork {
                guard let (group, suspect) = Self.suspect(name) else { continue }
                found.suspects[group, default: []].append(suspect)
            }
        }
        pending = Lock(found)
    }

    /// What is noted where the code of a run traps: its group and the report.
    package func mark(_ run: Run, _ address: RunAddress, in group: GroupID) -> TrapMark {
        mark(run, address, epoch: run.epoch, in: group)
    }

    /// The same of a query, which belongs to no epoch.
    package func mark(queryOf run: Run, _ address: RunAddress, in group: GroupID) -> TrapMark {
        mark(run, address, epoch: 0, in: group)
    }

    private func mark(_ run: Run, _ address: RunAddress, epoch: UInt64, in group: GroupID) -> TrapMark {
        let text = Self.text(of: TrapReport(run: address, epoch: epoch, node: node, part: ""), in: group)
        let name = [group.rawValue, run.sequence, epoch, run.runID.high, run.runID.low].map(\.bigEndian).withUnsafeBytes
        { Array($0) }
        return TrapMark(text, file: files.traps, slot: files.work?.slot(for: name))
    }

    private static func suspect(_ name: [UInt8]) -> (GroupID, Suspect)? {
        guard name.count > 24, let runID = RunID(bytes: Array(name[24...])) else { return nil }
        return (
            GroupID(number(name[...])), Suspect(sequence: number(name[8...]), runID: runID, epoch: number(name[16...]))
        )
    }

    private static func bytes(_ number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { Array($0) } }

    private static func number(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// The part has a place of its own in the file.
    private static func text(of report: TrapReport, in group: GroupID) -> [UInt8] {
        var report = report
        report.part = ""
        return bytes(group.rawValue) + report.encoded.body
    }

    /// What a group has to hear.
    package func reports(for group: GroupID) -> (traps: [TrapReport], suspects: [Suspect]) {
        pending.withLock { ($0.traps[group] ?? [], $0.suspects[group] ?? []) }
    }

    /// The group has heard its reports: a second time could pause a run that was mended since.
    package func forget(_ group: GroupID) {
        pending.withLock { pending in
            pending.suspects[group] = nil
            guard pending.traps.removeValue(forKey: group) != nil else { return }
            files.traps?.replaceRecords(
                with: pending.traps.flatMap { group, reports in
                    reports.flatMap { TrapMark.record(Self.text(of: $0, in: group), $0.part) }
                })
        }
    }

    /// The process is asked to end: whatever still goes on then has not ended it.
    package func close() { files.work?.close() }
}
