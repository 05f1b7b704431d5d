import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// The facts about a run's start that its code can read. A fork keeps those of its source, because its inherited history
/// may depend on them. Times are nanoseconds since 1970.
package struct StartFacts: Decodable, Sendable {
    static let key = StepKey(InnerKey.text("start facts"), 0)

    package private(set) var startedAt: Int64
    package private(set) var scheduledAt: Int64?
    package private(set) var parentID: String?
    package private(set) var startedBy: String?

    package init(of run: Run, id: String) {
        if let record = run.steps[Self.key], let inherited = try? JSONCoding.decode(Self.self, from: record.value) {
            self = inherited
            return
        }
        // An exported history has microseconds.
        startedAt = run.startedAt / 1_000 * 1_000
        startedBy = run.deeds?.first.flatMap { $0.kind == .start ? $0.principal : nil }
        guard let parent = run.relations?.parent?.workflowID else { return }
        if !InternalID.isInternal(parent) { parentID = parent }
        if parent.utf8.starts(with: InternalID.schedulePrefix.utf8) {
            scheduledAt = id.split(separator: "@").last.flatMap { WallTime(rfc3339: String($0))?.nanoseconds }
        }
    }

    var record: Run.Step {
        var members: [String: JSONValue] = ["startedAt": .integer(startedAt)]
        members["scheduledAt"] = scheduledAt.map(JSONValue.integer)
        members["parentID"] = parentID.map(JSONValue.string)
        members["startedBy"] = startedBy.map(JSONValue.string)
        return Run.Step(
            value: JSONValue.object(members).canonicalBytes, epoch: 0, recordedAt: startedAt, owner: NodeID(0))
    }
}
