import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension TransferOperation {
    package struct HandoverEntry: Hashable, Sendable {
        package var key: RunKey
        package var address: Transfers.Address
    }

    /// Tells the new home of slots what the old one knows of their ids, before it opens them. Afterwards nothing counts
    /// that their old home still says.
    package struct HandOver: Hashable, Sendable {
        package var epoch: UInt64
        package var entries: [HandoverEntry]
    }

    package static func handOver(epoch: UInt64, _ entries: [HandoverEntry]) -> TransferOperation {
        .handOver(HandOver(epoch: epoch, entries: entries))
    }
}

extension TransferOperation.HandOver: ReplicatedOperation {
    static var number: OperationNumber { .handOver }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(4, epoch)
        for entry in entries { writer.message(7) { entry.address.write(entry.key, to: &$0) } }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(epoch: 0, entries: [])
        while let field = try reader.next() {
            switch field {
            case 4: epoch = try reader.varint()
            case 7:
                var inner = try reader.message()
                let (key, address) = try Transfers.Address.read(from: &inner)
                entries.append(TransferOperation.HandoverEntry(key: key, address: address))
            default: throw reader.unknownField(in: "handOver")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        if context.featureLevel >= FeatureLevel.release3 {
            for entry in entries { try state.checkReleased(entry.key.slot, before: epoch) }
        }
        let new = entries.filter { entry in
            let (key, address) = (entry.key, entry.address)
            guard (state.transfers.slots[key.slot]?.epoch ?? 0) < epoch || mutated(.believesFormerHomes),
                !state.runs.contains(key), state.transfers.frozen[key] == nil
            else { return false }
            return state.transfers.addresses[key].map { $0.epoch < address.epoch } ?? true
        }
        guard !new.isEmpty else { return OperationResult(wasDone: true) }
        try state.checkSeal()
        for entry in new { state.transfers.addresses.insert(entry.address, for: entry.key) }
        return OperationResult()
    }
}
