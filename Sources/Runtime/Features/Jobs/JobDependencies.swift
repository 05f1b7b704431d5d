import FlotillaIO
import FlotillaValues
import FlotillaWorkflows

/// The wait of a job for those in its `after`.
///
/// All are watched at once, and each delivery is recorded when it is seen. So a delivered dependency can be pruned while
/// others are still open.
enum JobDependencies {
    private enum Event: Sendable {
        case delivered(String)
        case failed(JobFailure)
        case graceIsOver
    }

    /// After a failure, the time for other dependencies that have already ended to be seen. Also the pause after an error.
    private static let pause: Duration = .seconds(1)

    static func wait(for others: [String], _ context: WorkflowContext) async throws {
        guard !others.isEmpty else { return }
        let environment = context.execution.environment
        let (caller, loop) = (environment.context.caller, environment.loop)
        var policy = RetryPolicy(attempts: nil) { !($0 is JobFailure) }
        (policy.isCancelledWithRun, policy.hasGracePeriod, policy.awaitsDispatch) = (true, false, true)
        try await context.step("after", retry: policy) { step in
            var delivered = (try? step.lastProgress(as: [String].self)) ?? []
            let open = Set(others).subtracting(delivered).sorted()
            try await withThrowingTaskGroup(of: Event.self) { group in
                defer { group.cancelAll() }
                for id in open { group.addTask { try await end(of: id, caller, loop) } }
                var failure: JobFailure?
                watching: for left in open.indices.reversed() {
                    switch try await group.next() {
                    case .delivered(let id)?:
                        delivered.append(id)
                        if left > 0 || failure != nil { try await step.record(delivered) }
                    case .failed(let first)? where failure == nil:
                        failure = first
                        group.addTask {
                            try await loop.sleep(for: pause)
                            return .graceIsOver
                        }
                    case .failed?: break
                    case .graceIsOver?, nil: break watching
                    }
                }
                if let failure { throw failure }
            }
        }
    }

    private static func end(of id: String, _ caller: WorkflowCaller, _ loop: any Loop) async throws -> Event {
        func failed(_ why: String) -> Event {
            .failed(JobFailure("job '\(id)', which this job depends on, \(why)", pause: nil))
        }
        while true {
            do {
                guard case .completed = try await caller.outcome(of: JobID.workflow(id)) else {
                    return failed("was not delivered; retry that one, then this one")
                }
                return .delivered(id)
            } catch let error as WorkflowError {
                if error.code == .notFound { return failed("was removed") }
                // One cluster's outage must not end the watch on the others.
                try await loop.sleep(for: pause)
            }
        }
    }
}
