/// The workflow IDs of schedules, jobs and bulk operations, which only nodes start.
package enum InternalID {
    package static let schedulePrefix = "$schedule/"
    package static let jobPrefix = "$job/"
    package static let queuePrefix = "$queue/"
    package static let bulkPrefix = "$bulk/"

    /// The ID of the run that carries a workflow queue's state.
    package static func queue(_ name: String) -> String { queuePrefix + name }

    /// Whether a workflow type is that of internal runs. Graphs are not internal: users start them and choose their IDs.
    package static func isInternal(type: String) -> Bool { type.utf8.first == UInt8(ascii: "$") && type != "$graph" }

    package static func isInternal(_ id: String) -> Bool {
        id.utf8.starts(with: schedulePrefix.utf8) || id.utf8.starts(with: jobPrefix.utf8)
            || id.utf8.starts(with: queuePrefix.utf8) || id.utf8.starts(with: bulkPrefix.utf8)
    }

    package static func isBulkOperation(_ id: String) -> Bool { id.utf8.starts(with: bulkPrefix.utf8) }

    /// The name that a user gave to the schedule or job; the ID itself for any other run.
    package static func givenName(of id: String) -> String {
        let name = ExecutionID.run(of: id) ?? id
        // A recurring job is a schedule with a job's ID as its name.
        return String(name.trimmingPrefix(schedulePrefix).trimmingPrefix(jobPrefix))
    }

    /// Checks an ID that a client has chosen for a new run.
    /// - Throws: `WorkflowError` with `invalidName`.
    package static func checkNew(_ id: String) throws(WorkflowError) {
        guard id.utf8.first != UInt8(ascii: "$") else {
            throw WorkflowError(.invalidName, "IDs that begin with '$' are reserved; choose another ID")
        }
        guard !id.unicodeScalars.contains(where: { $0.properties.generalCategory == .control }) else {
            throw WorkflowError(.invalidName, "a workflow ID must not contain control characters")
        }
    }
}
