public import FlotillaIO
package import FlotillaRuns
public import FlotillaValues

/// Receives the spans of workflows that were started with a sampled trace context. See `NodeConfiguration.spans`.
public protocol SpanSink: Sendable {
    /// Receives a finished span, on the node where the span ended.
    ///
    /// This method is called on any thread except an event loop's. It must return quickly, because it blocks the
    /// workflow. If a node crashes, the spans that it had not reported are lost.
    func record(_ span: WorkflowSpan)
}

/// A tracing span for one step attempt or one workflow execution.
public struct WorkflowSpan: Hashable, Codable, Sendable {
    /// The operation that a span covers.
    public enum Kind: String, Codable, Sendable {
        /// A workflow execution, from its start to its end.
        case workflow
        /// One attempt of a step.
        case step
    }

    /// The operation that the span covers.
    public var kind: Kind
    /// The name of the step or the workflow.
    public var name: String
    /// The span's own trace context.
    public var context: TraceContext
    /// The ID of the parent span, as 16 hexadecimal digits.
    ///
    /// The parent of a step is its workflow. The parent of a workflow is its parent workflow or its caller.
    public var parentID: String
    /// The run's workflow ID.
    public var workflowID: String
    /// The run's unique ID.
    public var runID: RunID
    /// The attempt number of a step, or the execution number of a workflow. Both start at 1.
    public var attempt: Int
    /// The start time. A workflow span uses the group's clock, and a step span uses the node's clock.
    public var startedAt: WallTime
    /// The end time, by the same clock as `startedAt`.
    public var endedAt: WallTime
    /// The failure, or nil if the operation succeeded.
    public var failure: WorkflowFailure?
}

extension RunExecution {
    /// Of the workflow; what its steps and its children belong to.
    package var span: TraceContext? { recorded.span }

    /// Of an attempt at a step. Another owner's attempt is another span.
    package func span(of step: StepKey, attempt: Int) -> TraceContext? {
        span?.span(named: "\(recorded.runID)/\(recorded.execution)/\(step)/\(epoch)/\(attempt)")
    }

    /// Whether somebody gets its spans.
    package var isTraced: Bool { environment.context.spans != nil && span?.isSampled ?? false }

    /// Tells how an attempt went that began at `start` and ends now.
    package func report(_ step: StepKey, _ context: StepContext, from start: WallTime, _ error: (any Error)?) {
        guard let sink = environment.context.spans, let own = context.trace, own.isSampled, let parent = span else {
            return
        }
        sink.record(
            WorkflowSpan(
                kind: .step, name: step.name.text, context: own, parentID: parent.spanID,
                workflowID: address.workflowID,
                runID: runID, attempt: context.attempt, startedAt: start, endedAt: environment.loop.wallNow,
                failure: error.map { WorkflowFailure($0) }))
    }

    /// Tells how the workflow ended, which is on record by now.
    package func report(_ result: RunResult) {
        guard let sink = environment.context.spans, let own = span, own.isSampled, let caller = recorded.trace else {
            return
        }
        let failure: WorkflowFailure? =
            switch result {
            case .success: nil
            case .failure(let failure): failure
            case .cancelled: WorkflowFailure(type: "cancelled", message: recorded.cancellation?.reason ?? "")
            }
        sink.record(
            WorkflowSpan(
                kind: .workflow, name: recorded.type.name, context: own, parentID: caller.spanID,
                workflowID: address.workflowID, runID: runID, attempt: Int(clamping: recorded.execution),
                startedAt: WallTime(nanoseconds: recorded.startedAt), endedAt: environment.loop.wallNow,
                failure: failure))
    }
}

extension Run {
    /// The span of this execution; nil where its start came without a trace.
    package var span: TraceContext? { trace?.span(named: "\(runID)/\(execution)") }
}

extension WorkflowContext {
    /// The trace context of this execution's span, which is the same on every owner. Nil if the run was started without
    /// a trace context.
    public var trace: TraceContext? { execution.span }
}
