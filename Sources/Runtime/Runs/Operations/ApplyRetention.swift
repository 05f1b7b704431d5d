import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Removes the finished runs that the policy does not keep and remembers their IDs. Forgets the IDs that have expired.
    ///
    /// The leader proposes it from `FeatureLevel.release3` on. `PruneFinished` frees the IDs instead.
    package struct ApplyRetention: Hashable, Sendable {
        package var policy: RetentionPolicy
        /// The most runs that it removes, and the most IDs that it forgets.
        package var limit: UInt32
        /// The leader's time for retention, which ignores jumps of the clock. It counts if the group's time is later.
        package var asOf = Int64.max
        /// Whether a `ClientID` is remembered only briefly. From `FeatureLevel.release4` on.
        package var knowsClientIDs = false
    }

    package static func applyRetention(
        _ policy: RetentionPolicy, limit: UInt32, asOf: Int64 = .max, knowsClientIDs: Bool = false
    )
        -> WorkflowOperation
    {
        .applyRetention(ApplyRetention(policy: policy, limit: limit, asOf: asOf, knowsClientIDs: knowsClientIDs))
    }
}

extension WorkflowOperation.ApplyRetention: ReplicatedOperation {
    static var number: OperationNumber { .applyRetention }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.write(policy.finished, age: 1, count: 2)
        writer.varint(3, UInt64(limit))
        writer.write(policy.failed, age: 4, count: 5)
        writer.varint(6, UInt64(bitPattern: policy.idWindow.clampedNanoseconds))
        writer.varint(7, UInt64(policy.rememberedIDsMax))
        if asOf != .max { writer.varintAlways(8, UInt64(bitPattern: asOf)) }
        writer.bool(9, knowsClientIDs)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(
            policy: RetentionPolicy(finished: .forever, failed: .forever, idWindow: .zero, rememberedIDsMax: 0),
            limit: 0)
        while let field = try reader.next() {
            switch field {
            case 1: policy.finished.age = .nanoseconds(Int64(bitPattern: try reader.varint()))
            case 2: policy.finished.count = Int(clamping: try reader.varint())
            case 3: limit = try reader.uint32()
            case 4: policy.failed.age = .nanoseconds(Int64(bitPattern: try reader.varint()))
            case 5: policy.failed.count = Int(clamping: try reader.varint())
            case 6: policy.idWindow = .nanoseconds(Int64(bitPattern: try reader.varint()))
            case 7: policy.rememberedIDsMax = Int(clamping: try reader.varint())
            case 8: asOf = Int64(bitPattern: try reader.varint())
            case 9: knowsClientIDs = try reader.bool()
            default: throw reader.unknownField(in: "applyRetention")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let window = policy.idWindow.clampedNanoseconds
        let expiry = window > 0 ? RememberedID.expiry(at: context.time(after: window)) : nil
        let brief =
            knowsClientIDs ? RememberedID.expiry(at: context.time(after: ClientID.memory.clampedNanoseconds)) : nil
        var context = context
        context.time = min(context.time, asOf)
        let result = state.removeDue(limit: limit, rememberingUntil: expiry, clientIDsUntil: brief, context) {
            $0.next(by: policy)
        }
        state.rememberedIDs.forget(
            at: context.time, cap: policy.rememberedIDsMax, limit: Int(limit), quietUntil: brief ?? 0)
        state.changes.rememberedIDs = true
        return result
    }
}
