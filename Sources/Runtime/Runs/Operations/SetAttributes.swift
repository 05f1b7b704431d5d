import FlotillaIO
package import FlotillaValues

extension CompositionOperation {
    /// Sets attributes of a run, or takes them away, and records that like a step's result. Under the run's epoch.
    package struct SetAttributes: Hashable, Sendable {
        package var address: RunAddress
        package var step: StepKey
        package var changes: [ByteText: ByteText?]
    }

    package static func setAttributes(
        _ address: RunAddress, _ step: StepKey, _ changes: [ByteText: ByteText?]
    ) -> CompositionOperation {
        .setAttributes(SetAttributes(address: address, step: step, changes: changes))
    }
}

extension CompositionOperation.SetAttributes: ReplicatedOperation {
    static var number: OperationNumber { .setAttributes }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, step)
        for (name, value) in changes.sorted(by: { $0.key < $1.key }) {
            writer.message(5) { writer in
                writer.string(1, name.text)
                if let value { writer.stringAlways(2, value.text) }
            }
        }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var changes: [ByteText: ByteText?] = [:]
        while let field = try reader.next() {
            guard field == 5 else {
                try fields.read(field, of: Self.number, from: &reader)
                continue
            }
            var inner = try reader.message()
            var (attribute, value) = ("", ByteText?.none)
            while let field = try inner.next() {
                switch field {
                case 1: attribute = try inner.string()
                case 2: value = ByteText(try inner.string())
                default: throw inner.unknownField(in: "an attribute")
                }
            }
            changes.updateValue(value, forKey: ByteText(attribute))
        }
        self.init(address: try fields.address(), step: fields.key, changes: changes)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        var old = RunAttributes()
        let result = try state.withOwnedRun(address, context) { run throws(Refused) in
            if run.steps[step] != nil { return OperationResult(wasDone: true) }
            let merged = run.attributes.merging(changes)
            guard merged.count <= WorkflowLimits.attributesMax else {
                throw Refused(
                    .invalidAttribute,
                    "'\(address.workflowID)' would have \(merged.count) attributes, and may have "
                        + "\(WorkflowLimits.attributesMax)")
            }
            let members = changes.map { ($0.key.text, $0.value.map { JSONValue.string($0.text) } ?? .null) }
            (old, run.attributes) = (run.attributes, merged)
            run.record(
                JSONValue.object(Dictionary(members, uniquingKeysWith: { first, _ in first })).canonicalBytes, as: step,
                context)
            return OperationResult()
        }
        guard !result.wasDone else { return result }
        state.reindexAttributes(of: RunKey(context.namespace, address.workflowID), from: old)
        state.note(.step, step, of: address, context)
        return result
    }
}
