package import FlotillaIO
package import FlotillaRuns
import FlotillaValues

/// What a body asks for while the record of its run is held against it.
package final class ReplayNotes: Sendable {
    private let met = Lock<[RecordKey]>([])
    /// Fulfilled with the result when the body has ended; with nil when the record has nothing to tell it any more.
    package let end = Promise<RunResult?>()

    /// Whether the history is that of a finished run, which records nothing more.
    let isComplete: Bool

    package init(isComplete: Bool = false) { self.isComplete = isComplete }

    /// In the order of the asking.
    package var used: [RecordKey] { met.withLock { $0 } }

    /// Set if the replay has to be repeated with this marker in the run.
    var marker: ReplayMarker? { wanted.withLock { $0 } }
    private let wanted = Lock<ReplayMarker?>(nil)

    func stop(for marker: ReplayMarker) {
        wanted.withLock { $0 = marker }
        let problem = "the code's calls of '\(marker.call.key.name)' differ from the history; run it again first"
        end.fulfill(.failure(WorkflowFailure(WorkflowError(.unavailable, problem))))
    }

    /// The first call that would start although it is new before the end of the history.
    var newCall: String? { addition.withLock { $0 } }
    private let addition = Lock<String?>(nil)

    func note(newCall call: RecordKey, before later: RecordKey) {
        let text = "\(call.kind) \(call.key) is new before the recorded \(later.kind) \(later.key)"
        addition.withLock { $0 = $0 ?? text }
    }

    func note(newCall call: RecordKey, afterChanged record: RecordKey) {
        let text = "step \(call.key) would start, and may repeat a part of \(record.key), which had other arguments"
        addition.withLock { $0 = $0 ?? text }
    }

    func note(continuing step: RecordKey) {
        let text =
            "a call with other arguments would continue the unfinished step \(step.key), with its idempotency key"
        addition.withLock { $0 = $0 ?? text }
    }

    /// The first recorded data that the code would ignore.
    var loss: String? { firstLoss.withLock { $0 } }
    private let firstLoss = Lock<String?>(nil)

    func note(loss: String) { firstLoss.withLock { $0 = $0 ?? loss } }

    func claim(_ record: RecordKey) { met.withLock { $0.append(record) } }
}

/// What came of a body that was held against a record.
package struct ReplayedFunction: Sendable {
    /// Nil where it has not ended.
    package var result: RunResult?
    /// What it waits for, in the order of its asking, and the record does not have.
    package var unanswered: [RecordKey]
}

extension RunExecution {
    /// Runs the body until it ends, or the record has nothing to tell it any more.
    /// - Parameters:
    ///   - limit: nil where there is no clock.
    ///   - inspect: called at that point, before the body is stopped.
    package func replayFunction(
        _ definition: WorkflowDefinition, input: [UInt8], within limit: Duration? = nil,
        inspect: () async -> Void = {}
    ) async -> ReplayedFunction {
        guard let replay = notes else { preconditionFailure("run \(key) is not replayed") }
        // Left behind where it waits for what is not recorded, or goes on after every error.
        let body = start {
            // The caller may be a step of another run.
            let result = await BranchScope.$current.withValue(BranchScope()) {
                await self.result { try await self.call(definition, input: input) }
            }
            self.state.withLock { $0.lifecycle.functionHasEnded = true }
            replay.end.fulfill(result)
        }
        let loop = environment.loop
        let timer = limit.map { loop.promise(replay.end, fulfilledAt: loop.now.advanced(by: $0), with: nil) }
        defer { timer?.cancel() }
        let result = (try? await replay.end.wait()) ?? nil
        let unanswered = state.withLock { $0.scheduler.unresolved }
        await inspect()
        end(isTerminated: false)
        body.cancel()
        return ReplayedFunction(result: result, unanswered: unanswered)
    }

    /// How a body ends.
    package func result(of body: () async throws -> [UInt8]) async -> RunResult {
        do {
            return .success(try await body())
        } catch let error where isCancellation(error) || wrapsCancellation(error) {
            return .cancelled
        } catch {
            return .failure(WorkflowFailure(error))
        }
    }
}
