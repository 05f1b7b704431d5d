import FlotillaActors
import FlotillaIO
package import FlotillaRaft
import FlotillaValues

extension TransferOperation {
    /// Brings a piece of a `TransferredRun`, as bytes; with the last one the run goes on here.
    package struct ImportPart: Hashable, Sendable {
        package var source: GroupID
        /// Counts the source's transfers to this group, from 1; they come in their order.
        package var number: UInt64
        /// The source has heard what became of all transfers below.
        package var acknowledgedBelow: UInt64
        /// The piece begins here in the whole; one at 0 begins anew.
        package var offset: UInt64
        /// The `CRC32C` of the whole.
        package var checksum: UInt32
        package var isLast: Bool
        package var bytes: [UInt8]
    }
}

extension TransferOperation.ImportPart: ReplicatedOperation {
    static var number: OperationNumber { .importRun }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(1, source.rawValue)
        writer.varint(2, number)
        writer.varint(3, acknowledgedBelow)
        writer.varint(4, offset)
        writer.varint(5, UInt64(checksum))
        writer.bool(6, isLast)
        writer.bytes(7, bytes)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(
            source: GroupID(0), number: 0, acknowledgedBelow: 0, offset: 0, checksum: 0, isLast: false, bytes: [])
        while let field = try reader.next() {
            switch field {
            case 1: source = GroupID(try reader.varint())
            case 2: number = try reader.varint()
            case 3: acknowledgedBelow = try reader.varint()
            case 4: offset = try reader.varint()
            case 5: checksum = try reader.uint32()
            case 6: isLast = try reader.bool()
            case 7: bytes = try reader.bytes()
            default: throw reader.unknownField(in: "a part of a transfer")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        var inbox = state.transfers.inboxes[source] ?? Transfers.Inbox()
        if number < inbox.next, context.arrived == nil || !mutated(.importsTwice) {
            return OperationResult(wasDone: true, turnedDown: inbox.turnedDown[number])
        }
        guard number <= inbox.next || inbox.expects(number) else {
            throw Refused(
                .transferOutOfOrder, "transfer \(number) of \(source) comes before its transfer \(inbox.next)")
        }
        // A second reference would make `stage` copy all earlier parts.
        inbox.staged = []
        guard let arrived = context.arrived else { return try stage(in: &state, inbox) }
        inbox.next = max(inbox.next, number + 1)
        inbox.turnedDown = inbox.turnedDown.filter { $0.key >= acknowledgedBelow }
        let problem = state.objection(to: arrived)
        if let problem { inbox.turnedDown[number] = problem }
        state.transfers.inboxes[source] = inbox
        guard problem == nil else { return OperationResult(turnedDown: problem) }
        state.transfers.addresses.remove(arrived.key)
        var run = arrived.run
        state.startCount += 1
        run.sequence = state.startCount
        run.isListed = true
        state.recordHistory(of: &run, arrived, context)
        state.enter(run, arrived.key, context)
        return OperationResult(runID: run.runID)
    }

    /// Keeps a piece until the last one has come.
    private func stage(in state: inout WorkflowState, _ inbox: Transfers.Inbox) throws(Refused) -> OperationResult {
        if state.transfers.sealEpoch != nil {
            var inbox = inbox
            (inbox.next, inbox.staged) = (number + 1, [])
            inbox.turnedDown[number] = .sealed
            state.transfers.inboxes[source] = inbox
            return OperationResult(turnedDown: .sealed)
        }
        let staged = state.transfers.inboxes[source]?.staged.count ?? 0
        if checksum == inbox.checksum, offset + UInt64(bytes.count) <= staged, offset > 0 {
            return OperationResult(wasDone: true)
        }
        guard offset == 0 || offset == staged && checksum == inbox.checksum, !isLast else {
            throw Refused(
                .transferOutOfOrder,
                "a part of transfer \(number) of \(source) does not fit what has come; begin with the first")
        }
        if offset == 0 { state.transfers.inboxes[source]?.staged = [] }
        state.transfers.inboxes[source, default: inbox].staged += bytes
        state.transfers.inboxes[source]?.checksum = checksum
        return OperationResult()
    }
}

extension WorkflowState {
    /// Reads the run whose last part an operation brings.
    /// - Returns: nil where it does not, or is not the one that is expected.
    /// - Throws: what stops the group on this node, as an operation with an unknown field does.
    func arrival(of part: TransferOperation.ImportPart) throws(ApplyError) -> TransferredRun? {
        let inbox = transfers.inboxes[part.source] ?? Transfers.Inbox()
        guard part.isLast, inbox.expects(part.number) || mutated(.importsTwice), let bytes = inbox.bytes(with: part),
            CRC32C.checksum(bytes) == part.checksum
        else { return nil }
        do throws(WireError) {
            return try TransferredRun(decoding: bytes)
        } catch {
            throw ApplyError(
                error.code == .unknownField ? .unknownField : .damagedCommand,
                "transfer \(part.number) of \(part.source): \(error.message)")
        }
    }

    /// Why a run cannot be taken in; it stays where it is then.
    fileprivate func objection(to arrived: TransferredRun) -> WorkflowRefusal? {
        if transfers.sealEpoch != nil { return .sealed }
        if runs.contains(arrived.key) || transfers.frozen[arrived.key] != nil { return .conflict }
        if let address = transfers.addresses[arrived.key], address.runID != arrived.run.runID { return .conflict }
        return nil
    }

    /// Has the history hold the steps and the values that came with the run, and the last value of each key, which
    /// always does.
    fileprivate mutating func recordHistory(
        of run: inout Run, _ arrived: TransferredRun, _ context: ApplyContext
    ) {
        guard run.hasHistory else { return }
        let owner = run.checkpointRun(arrived.key, in: context.group)
        let history = Dictionary(grouping: arrived.history, by: \.name)
        for (name, _) in run.archives?.sorted() ?? [] {
            let key = CheckpointKey(run: owner, name: StepArchive.series(of: name))
            for record in history[key.name] ?? [] { changes.checkpoints.append(.append(key, record.record)) }
        }
        for (name, checkpoint) in run.checkpoints.sorted() {
            let key = CheckpointKey(run: owner, name: name)
            let last = checkpoint.count - 1
            var records = (history[name] ?? []).map(\.record).filter { $0.sequence < last }
            records.sort { $0.sequence < $1.sequence }
            records.append(
                CheckpointRecord(sequence: last, value: checkpoint.value, recordedAt: checkpoint.recordedAt))
            for record in records { changes.checkpoints.append(.append(key, record)) }
            _ = run.checkpoints.update(name) { $0.first = records[0].sequence }
        }
    }
}

extension Transfers.Inbox {
    /// All that has come, with one more part.
    /// - Returns: nil where the part is not the next one.
    fileprivate func bytes(with part: TransferOperation.ImportPart) -> [UInt8]? {
        if part.offset == 0 { return part.bytes }
        guard part.offset == staged.count, part.checksum == checksum else { return nil }
        return staged + part.bytes
    }
}
