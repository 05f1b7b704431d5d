public import Flotilla
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// Replays a recorded history against a workflow's code, to debug a run or to check a change before you deploy it.
///
/// The workflow function gets the recorded results, and no step closure runs. The replay passes if the code makes
/// exactly the recorded calls and ends with the same outcome. If the run had not finished, the code may continue past
/// the end of the history.
///
/// ```swift
/// let history = try WorkflowHistory(json: bytes)  // of `flotilla workflow history order-17 --json`
/// try await replay(history: history, against: orderProcessing)
/// ```
///
/// - Parameters:
///   - history: a complete history with values, from `Node.wholeHistory(of:)` or from a file.
///   - workflow: the code to check. It can be any version of the run's workflow.
/// - Throws: `ReplayMismatch`; `WorkflowError` with `invalidInput` if the history cannot be replayed.
public func replay(history: WorkflowHistory, against workflow: any RegisterableWorkflow) async throws {
    let definition = workflow.definition
    guard definition.name == history.info.type else {
        throw WorkflowError(
            .invalidInput, "the history is one of '\(history.info.type)', the workflow is '\(definition.name)'")
    }
    guard let difference = try await HistoryReplay(history, against: definition).difference() else { return }
    throw ReplayMismatch(
        workflowID: history.info.workflowID, type: definition.type, lines: difference.lines,
        end: difference.end ?? difference.pause.map { "the run would pause: \($0)" } ?? difference.newCall)
}

/// An error that means that a workflow's code does not match a recorded history.
public struct ReplayMismatch: Error, Hashable, Sendable, CustomStringConvertible {
    /// The workflow ID of the replayed run.
    public var workflowID: String
    /// The name and version of the code that was checked.
    public var type: WorkflowType
    /// A diff between the history and the code.
    ///
    /// It lists each recorded step, sleep and checkpoint in chronological order, and the first call that only the code
    /// makes. A line starts with "- " if only the history has it, and with "+ " if only the code has it.
    public var lines: [String]
    /// The outcomes of the recorded run and of the code, if they differ. For an open run, why it would pause.
    public var end: String?

    public var description: String {
        let text =
            "\(type) does not do what run '\(workflowID)' recorded (- recorded only, + asked for only):\n"
            + lines.joined(separator: "\n")
        return end.map { text + "\n" + $0 } ?? text
    }
}
