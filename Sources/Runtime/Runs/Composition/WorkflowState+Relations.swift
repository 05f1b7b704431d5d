import FlotillaActors
import FlotillaRaft
package import FlotillaValues

// The end of a run that has a parent or children.

extension WorkflowState {
    /// Has a run's parent and children hear of its end.
    mutating func closeRelations(_ key: RunKey, time: Int64) {
        guard runs.read(key, { $0.relations != nil }) == true, let run = runs[key] else { return }
        let relations = closingRelations(run, at: time, isLast: true)
        transition(key) { $0.relations = relations }
        noteOutbox(key)
    }

    /// Sets `RunRelations.cancelsChildrenFrom` of an open run, unless `time` is 0.
    mutating func cancelChildren(of key: RunKey, from time: Int64) {
        guard time != 0, runs.read(key, { $0.status.isFinished }) == false else { return }
        transition(key) { $0.withRelations { if $0.cancelsChildrenFrom == 0 { $0.cancelsChildrenFrom = time } } }
    }

    /// Tells the children of an execution that it has ended, and, unless another one follows it, its parent.
    /// - Parameter kept: children that the next execution goes on with.
    func closingRelations(_ run: Run, at time: Int64, isLast: Bool, keeping kept: Set<StepKey> = []) -> RunRelations? {
        guard var relations = run.relations else { return nil }
        if mutated(.forgetsOutboxAtEnd) { return isLast ? nil : relations }
        for (key, child) in relations.children.sorted()
        where child.end == nil && child.policy != .abandon && !kept.contains(key) {
            relations.add(
                OutboxMessage(workflowID: child.workflowID, content: .closeChild(child.policy), createdAt: time),
                in: run.epoch)
        }
        // A run that is tried again asks how its children ended.
        let mayBeRetried =
            run.status == .failed || run.isStoppedByTimeout || run.status == .terminated && relations.isClosedByParent
            || run.hasUnfinishedCleanup || run.status == .cancelled && relations.isKeptForParent
        if isLast, !mayBeRetried { relations.children = BucketedMap() }
        if isLast, let parent = relations.parent {
            relations.add(
                OutboxMessage(workflowID: parent.workflowID, content: .reportEnd, createdAt: time), in: run.epoch)
        }
        return relations
    }
}

/// The names of steps that children are recorded as.
package enum ChildKey {
    private static let prefix = "$child/"
    private static let endPrefix = "$childEnd/"

    package static func start(_ name: String) -> String { prefix + name }
    package static func name(of start: StepKey) -> String {
        String(decoding: start.name.text.utf8.dropFirst(prefix.utf8.count), as: UTF8.self)
    }
    package static func isStart(_ step: StepKey) -> Bool { step.name.text.hasPrefix(prefix) }
    package static func isEnd(_ step: StepKey) -> Bool { step.name.text.utf8.starts(with: endPrefix.utf8) }
    private static let withCallerPrefix = "$cancel/$with caller/"
    package static func cancel(_ id: String, withCaller: Bool) -> String {
        (withCaller ? withCallerPrefix : "$cancel/") + id
    }
    package static func isCancelWithCaller(_ step: StepKey) -> Bool {
        step.name.text.utf8.starts(with: withCallerPrefix.utf8)
    }
    package static func isCancel(_ step: StepKey) -> Bool { step.name.text.utf8.starts(with: "$cancel/".utf8) }
    /// The second start of a child whose default ID another run has.
    package static func restart(of child: StepKey) -> StepKey { StepKey(child.name.text + "/$again", child.occurrence) }
    package static func end(of child: StepKey) -> StepKey {
        StepKey(endPrefix + child.name.text.dropFirst(prefix.count), child.occurrence)
    }
}
