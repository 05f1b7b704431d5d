package import FlotillaIO
package import FlotillaValues

/// A message on its way to another run.
package struct OutboxMessage: Hashable, Sendable {
    package enum Content: Hashable, Sendable {
        case signal(name: String, value: [UInt8])
        case startChild(type: WorkflowType, input: [UInt8], attributes: RunAttributes)
        /// The parent has ended.
        case closeChild(ParentClosePolicy)
        /// This run has ended.
        case reportEnd
        /// This run is being retried; `former` names the child.
        case retryChild
    }

    /// The run that it goes to.
    package var workflowID: String
    package var content: Content
    /// The step that the answer is recorded as; nil where nobody waits for it.
    package var step: StepKey?
    package var createdAt: Int64
    /// The step of a child's start that an execution left behind, as that one would have recorded it. The child has
    /// it from its parent for good, whoever delivers the start.
    package var former: FormerStep?
    /// Of a child's start, from `FeatureLevel.release3` on.
    @Sparse package var options: StartOptions?
    /// From `FeatureLevel.release4` on. See `Run.Step`.
    package var fingerprint: UInt64 = 0
    package var headers: RunHeaders?

    package struct FormerStep: Hashable, Sendable {
        package var step: StepKey
        package var execution: UInt64
    }

    package var byteCount: Int {
        switch content {
        case .signal(_, let value): value.count + (headers?.payload.count ?? 0)
        case .startChild(_, let input, _): input.count + (headers?.payload.count ?? 0)
        case .closeChild, .reportEnd, .retryChild: 0
        }
    }

    package init(
        workflowID: String, content: Content, step: StepKey? = nil, createdAt: Int64, former: FormerStep? = nil
    ) {
        self.workflowID = workflowID
        self.content = content
        self.step = step
        self.createdAt = createdAt
        self.former = former
    }
}

extension OutboxMessage {
    /// From field 5 on, without time and number.
    package func write(to writer: inout ProtobufWriter) {
        writer.string(5, workflowID)
        if let step {
            writer.string(6, step.name.text)
            writer.varint(7, step.occurrence)
        }
        switch content {
        case .signal(let name, let value):
            writer.string(8, name)
            writer.bytesAlways(9, value)
        case .startChild(let type, let input, let attributes):
            writer.message(10) { type.write(to: &$0) }
            writer.bytes(11, input)
            attributes.write(to: &writer, 12)
        case .closeChild(let policy): writer.varint(13, UInt64(policy.rawValue))
        case .retryChild: writer.bool(17, true)
        case .reportEnd: break
        }
        if let options { writer.message(18) { options.write(to: &$0) } }
        writer.fixed64(19, fingerprint)
        if let headers { writer.bytes(20, headers.payload) }
        if let former {
            writer.string(14, former.step.name.text)
            writer.varint(15, former.step.occurrence)
            writer.varint(16, former.execution)
        }
    }
}

/// The fields of a message to another run.
package struct OutboxMessageFields {
    private var workflowID = ""
    private var stepName: String?
    private var occurrence: UInt64 = 0
    private var name = ""
    private var value: [UInt8]?
    private var type: WorkflowType?
    private var input: [UInt8] = []
    private var attributes = RunAttributes()
    private var policy: ParentClosePolicy?
    private var formerName: String?
    private var formerOccurrence: UInt64 = 0
    private var formerExecution: UInt64 = 0
    private var isRetry = false
    private var options: StartOptions?
    private var fingerprint: UInt64 = 0
    private var headers: RunHeaders?

    package mutating func read(_ field: Int, from reader: inout ProtobufReader) throws(WireError) {
        switch field {
        case 5: workflowID = try reader.string()
        case 6: stepName = try reader.string()
        case 7: occurrence = try reader.varint()
        case 8: name = try reader.string()
        case 9: value = try reader.bytes()
        case 10:
            var inner = try reader.message()
            type = try WorkflowType(from: &inner)
        case 11: input = try reader.bytes()
        case 12:
            var inner = try reader.message()
            try attributes.read(from: &inner)
        case 13: policy = try ParentClosePolicy(reading: &reader)
        case 14: formerName = try reader.string()
        case 15: formerOccurrence = try reader.varint()
        case 16: formerExecution = try reader.varint()
        case 17: isRetry = try reader.bool()
        case 18:
            var inner = try reader.message()
            options = try StartOptions(from: &inner)
        case 19: fingerprint = try reader.fixed64()
        case 20: headers = RunHeaders(payload: try reader.bytes())
        default: throw reader.unknownField(in: "what is on its way to another run")
        }
    }

    package func message(at createdAt: Int64) throws(WireError) -> OutboxMessage {
        let content: OutboxMessage.Content
        if let value {
            content = .signal(name: name, value: value)
        } else if let type {
            content = .startChild(type: type, input: input, attributes: attributes)
        } else if let policy {
            content = .closeChild(policy)
        } else {
            content = isRetry ? .retryChild : .reportEnd
        }
        var message = OutboxMessage(
            workflowID: workflowID, content: content, step: stepName.map { StepKey($0, occurrence) },
            createdAt: createdAt)
        (message.options, message.fingerprint, message.headers) = (options, fingerprint, headers)
        message.former = formerName.map {
            OutboxMessage.FormerStep(step: StepKey($0, formerOccurrence), execution: formerExecution)
        }
        return message
    }
}

extension OutboxMessage {
    package var followsParentsEnd: Bool { if case .closeChild = content { step == nil } else { false } }

    /// Whether the workflow function itself cancels the child.
    package var cancelsChild: Bool {
        content == .closeChild(.cancel) && (former?.step ?? step).map(ChildKey.isCancel) == true
    }

    /// The warning for an operator while the retry of a child is undelivered.
    package var retryWarning: String? {
        guard content == .retryChild else { return nil }
        return "the retry waits for child '\(workflowID)'; if its cleanup is stuck, resume or terminate that child"
    }
}
