import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// The part of a `TaskRecord` that identifies it among a run's progress values.
struct TaskProgress: Decodable {
    @Base64 var digest: [UInt8]

    private static let keysWithOutcome: Set = ["attempt", "digest", "losses", "outcome", "worker", "workerName"]

    /// Removes a task's kept outcome, because those of a whole run may not fit a reply. Other progress is unchanged.
    static func withoutOutcome(_ json: [UInt8]) -> [UInt8] {
        guard let members = try? JSONText.members(of: json), keysWithOutcome.isSubset(of: members.map(\.key)) else {
            return json
        }
        return JSONText(ordered: members.filter { $0.key != "outcome" }).bytes
    }
}

extension WorkflowEngine {
    /// Returns a run's summary with at most one progress value: the task's record, including its kept outcome.
    func describe(_ id: String, taskDigest: [UInt8]) async throws -> WorkflowDescription {
        let key = RunKey(defaultNamespace, id)
        var found = WorkflowDescription(try await recordedRun(key), key: key)
        // Records without an outcome are usually the smallest, so the search ends before it decodes the large ones.
        let candidates = found.progress.sorted { $0.value.count < $1.value.count }
        (found.input, found.output, found.failure) = (JSONText.null.bytes, nil, nil)
        (found.steps, found.failedSteps, found.checkpoints) = ([], [], [])
        (found.progress, found.timers, found.waits) = ([], [], [])
        for var progress in candidates {
            progress.value = environment.codec.shown(progress.value)
            if (try? JSONCoding.decode(TaskProgress.self, from: progress.value))?.digest == taskDigest {
                found.progress = [progress]
                break
            }
        }
        return found
    }
}
