import FlotillaActors
package import FlotillaIO
import FlotillaRaft
package import FlotillaValues

/// A run's parent, its children, and its outbox: the messages to other runs. A part of the run: it moves
/// with it. Times are the group's.
///
/// A message stands in the sender's record first; the leader of its group delivers it to whichever group has the other
/// run, and completes it with the answer. So it may be delivered twice, and whoever gets it drops repetitions:
/// a signal by its sender and number, a start by its parent, an end by the child that it is of.
package struct RunRelations: Sendable {
    /// The step of another run that started this one.
    package struct Parent: Hashable, Codable, Sendable {
        package var workflowID: String
        package var runID: RunID
        package var execution: UInt64
        /// The step that its parent recorded the start as.
        package var child: StepKey
        /// The latest retry of the parent that the child knows of.
        package var retry: UInt64?

        package init(workflowID: String, runID: RunID, execution: UInt64, child: StepKey) {
            self.workflowID = workflowID
            self.runID = runID
            self.execution = execution
            self.child = child
        }
    }

    package struct Child: Hashable, Sendable {
        package var workflowID: String
        package var policy: ParentClosePolicy
        /// The execution of its parent that started it.
        package var execution: UInt64
        package var startedAt: Int64
        /// How it ended, as JSON, until the body has asked for it; nil while it goes on.
        package var end: [UInt8]?
        /// The number of the message that asked it to retry. An end that it reported before then is ignored.
        package var retry: UInt64?

        package init(
            workflowID: String, policy: ParentClosePolicy, execution: UInt64, startedAt: Int64, end: [UInt8]? = nil
        ) {
            self.workflowID = workflowID
            self.policy = policy
            self.execution = execution
            self.startedAt = startedAt
            self.end = end
        }
    }

    package var parent: Parent?
    /// The parent's end cancelled or terminated the run, so a retry of the parent brings it back.
    package var isClosedByParent = false
    /// Whether a retry of the parent that has closed the run would need it.
    package var isKeptForParent = false
    /// The start of a bulk cancellation, or 0. It cannot mark the descendants that are created later, so the run's end
    /// cancels those instead of terminating them.
    package var cancelsChildrenFrom: Int64 = 0
    /// Children by the steps that their starts are recorded as.
    package var children = BucketedMap<StepKey, Child>()
    /// Messages that have not been delivered, by number: in the order in which they were sent.
    package private(set) var outbox = OrderedMap<UInt64, OutboxMessage>()
    /// The last one's number. They are counted from 1, and in later incarnations of the run's groups from higher bases:
    /// what the lost members told others under a number is not told under it again.
    package private(set) var sentCount: UInt64 = 0

    // MARK: Computed

    private var numbers = BucketedMap<StepKey, UInt64>()
    package private(set) var outboxBytes = 0

    /// The number of the message whose answer is recorded as that step.
    package func number(of step: StepKey) -> UInt64? { numbers[step] }

    // MARK: Changes

    /// - Parameter epoch: the run's.
    package mutating func add(_ message: OutboxMessage, in epoch: UInt64) {
        sentCount = nextNumber(in: epoch)
        restore(message, sentCount)
    }

    func nextNumber(in epoch: UInt64) -> UInt64 { max(sentCount, IncarnationNumbers.base(below: epoch)) + 1 }

    private mutating func restore(_ message: OutboxMessage, _ number: UInt64) {
        outbox.insert(message, for: number)
        outboxBytes += message.byteCount
        if let step = message.step { numbers.insert(number, for: step) }
    }

    package mutating func remove(_ number: UInt64) -> OutboxMessage? {
        guard let message = outbox.remove(number) else { return nil }
        outboxBytes -= message.byteCount
        if let step = message.step { numbers.remove(step) }
        return message
    }

    /// The relations of the next execution: nobody waits there for what this one has sent, and of its children
    /// it knows those alone that this one names, ended or not.
    /// - Parameter execution: the one that is over.
    package func continued(from execution: UInt64, keeping kept: [StepKey]) -> RunRelations? {
        var next = RunRelations()
        (next.parent, next.isClosedByParent, next.isKeptForParent) = (parent, isClosedByParent, isKeptForParent)
        next.cancelsChildrenFrom = cancelsChildrenFrom
        next.sentCount = sentCount
        for key in kept {
            if let child = children[key] { next.children.insert(child, for: key) }
        }
        for (number, var message) in outbox.elements {
            if case .startChild = message.content, let step = message.step, !mutated(.forgetsFormerStarts) {
                message.former = OutboxMessage.FormerStep(step: step, execution: execution)
            }
            message.step = nil
            next.restore(message, number)
        }
        return next.parent == nil && next.sentCount == 0 && next.children.count == 0 ? nil : next
    }
}

extension Run {
    /// A run that has them cannot be removed.
    package var hasUndeliveredMessages: Bool { relations.map { $0.outbox.count > 0 } ?? false }

    /// Changes the run's relations, in their place.
    package mutating func withRelations<Result>(_ body: (inout RunRelations) -> Result) -> Result {
        var own = relations ?? RunRelations()
        relations = nil
        defer { relations = own }
        return body(&own)
    }
}

// MARK: Encoding

extension RunRelations {
    package func write(to writer: inout ProtobufWriter) {
        if let parent { writer.message(1) { parent.write(to: &$0) } }
        for (key, child) in children.sorted() {
            writer.message(2) { writer in
                writer.string(1, key.name.text)
                writer.varint(2, key.occurrence)
                writer.string(3, child.workflowID)
                writer.varint(4, UInt64(child.policy.rawValue))
                writer.signed(5, child.startedAt)
                if let end = child.end { writer.bytesAlways(6, end) }
                writer.varint(7, child.execution)
                writer.varint(8, child.retry ?? 0)
            }
        }
        for (number, message) in outbox.elements {
            writer.message(3) { writer in
                writer.varint(1, number)
                writer.signed(2, message.createdAt)
                message.write(to: &writer)
            }
        }
        writer.varint(4, sentCount)
        writer.bool(5, isClosedByParent)
        writer.bool(6, isKeptForParent)
        writer.signed(7, cancelsChildrenFrom)
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        self.init()
        while let field = try reader.next() {
            if (4...7).contains(field) {
                switch field {
                case 4: sentCount = try reader.varint()
                case 5: isClosedByParent = try reader.bool()
                case 6: isKeptForParent = try reader.bool()
                default: cancelsChildrenFrom = try reader.signed()
                }
                continue
            }
            var inner = try reader.message()
            switch field {
            case 1: parent = try Parent(from: &inner)
            case 2: try readChild(from: &inner)
            case 3: try readMessage(from: &inner)
            default: throw reader.unknownField(in: "what ties a run to others")
            }
        }
    }

    private mutating func readChild(from reader: inout ProtobufReader) throws(WireError) {
        var (name, occurrence) = ("", UInt64(0))
        var child = Child(workflowID: "", policy: .terminate, execution: 0, startedAt: 0)
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: occurrence = try reader.varint()
            case 3: child.workflowID = try reader.string()
            case 4: child.policy = try ParentClosePolicy(reading: &reader)
            case 5: child.startedAt = try reader.signed()
            case 6: child.end = try reader.bytes()
            case 7: child.execution = try reader.varint()
            case 8: child.retry = try reader.varint()
            default: throw reader.unknownField(in: "a child")
            }
        }
        children.insert(child, for: StepKey(name, occurrence))
    }

    private mutating func readMessage(from reader: inout ProtobufReader) throws(WireError) {
        var (number, createdAt) = (UInt64(0), Int64(0))
        var parts = OutboxMessageFields()
        while let field = try reader.next() {
            switch field {
            case 1: number = try reader.varint()
            case 2: createdAt = try reader.signed()
            default: try parts.read(field, from: &reader)
            }
        }
        restore(try parts.message(at: createdAt), number)
    }
}

extension RunRelations.Parent {
    package func write(to writer: inout ProtobufWriter) {
        writer.string(1, workflowID)
        writer.bytes(2, runID.bytes)
        writer.string(3, child.name.text)
        writer.varint(4, child.occurrence)
        writer.varint(5, execution)
        writer.varint(6, retry ?? 0)
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        var (workflowID, name, occurrence, execution) = ("", "", UInt64(0), UInt64(0))
        var (runID, retry): (RunID?, UInt64?) = (nil, nil)
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: runID = try reader.withBytes(RunID.init(raw:))
            case 3: name = try reader.string()
            case 4: occurrence = try reader.varint()
            case 5: execution = try reader.varint()
            case 6: retry = try reader.varint()
            default: throw reader.unknownField(in: "a parent")
            }
        }
        guard let runID else { throw WireError(.invalidValue, "a parent without its run id") }
        self.init(workflowID: workflowID, runID: runID, execution: execution, child: StepKey(name, occurrence))
        self.retry = retry
    }
}

extension ParentClosePolicy {
    package init(reading reader: inout ProtobufReader) throws(WireError) {
        guard let policy = ParentClosePolicy(rawValue: UInt8(clamping: try reader.varint())) else {
            throw WireError(.unknownField, "a policy for children that this version does not know")
        }
        self = policy
    }
}
