public import Flotilla
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

/// The predicted effect of a deploy on a fleet's open runs.
public struct DeployCheck: Error, Hashable, Codable, Sendable, CustomStringConvertible {
    /// The predicted effect on one run.
    public enum Verdict: String, Codable, Sendable {
        /// The run would pause, because the code differs from its history.
        case pauses
        /// The code lacks the run's workflow or version.
        case parks
        /// A step, child or sleep would start before the end of the history. It may be a renamed one.
        case startsNewCall
        /// The code no longer makes a recorded call.
        case dropsRecord
        /// The history could not be replayed, so nothing is known.
        case unreadable
    }

    /// A run that would not continue as it was recorded.
    public struct Finding: Hashable, Codable, Sendable {
        /// The run's workflow ID.
        public var id: String
        /// The name of the run's workflow.
        public var type: String
        /// The version of the run's workflow.
        public var version: UInt32
        /// The predicted effect.
        public var verdict: Verdict
        /// The call or the record that differs.
        public var reason: String
    }

    /// The number of runs that were checked.
    public var checked = 0
    /// The number of runs that were left out, because enough of their shape had been checked.
    public var skipped = 0
    /// The runs that would not continue as recorded, oldest first.
    public var findings: [Finding] = []

    private static let listedMax = 50

    /// A report for people, with the first findings.
    public var description: String {
        let omitted = skipped == 0 ? "" : " (\(skipped) more have the same shapes)"
        guard !findings.isEmpty else { return "All \(checked) open runs that were checked would continue\(omitted)." }
        var lines = ["\(findings.count) of \(checked) open runs would not continue as recorded\(omitted):"]
        for finding in findings.prefix(Self.listedMax) {
            let reason = finding.reason.prefix { $0 != "\n" }
            lines.append("\(finding.id) (\(finding.type) v\(finding.version)) \(finding.verdict): \(reason)".printable)
        }
        if findings.count > Self.listedMax { lines.append("and \(findings.count - Self.listedMax) more") }
        return lines.joined(separator: "\n")
    }
}

extension WorkflowClient {
    /// Replays the fleet's open runs against new code, to check it before you deploy it. No step runs.
    ///
    /// ```swift
    /// print(try await client.checkDeploy(of: [orderProcessing]))
    /// ```
    /// - Parameters:
    ///   - workflows: everything that the new code registers, including old versions and durable objects.
    ///   - types: the names of the workflows to check, if other programs share the fleet. Nil checks all.
    ///   - sample: the most runs to replay of each shape. Runs have one shape if they have recorded the same names, and
    ///     wait for the same calls. Nil replays all.
    /// - Returns: a result without findings.
    /// - Throws: `DeployCheck` if there are findings; `WorkflowError` if the runs cannot be listed completely.
    @discardableResult
    public func checkDeploy(
        of workflows: [any RegisterableWorkflow], types: [String]? = nil, sample: Int? = nil
    ) async throws -> DeployCheck {
        var checker = try DeployChecker(workflows.map(\.definition), types: types, sample: sample)
        var after: String?
        repeat {
            let filter = WorkflowFilter(statuses: DeployChecker.statuses)
            let page = try await list(filter, after: after, limit: WorkflowLimits.listLimitMax)
            try DeployChecker.checkComplete(unavailable: page.unavailable)
            for run in page.runs {
                try await checker.check(run.workflowID, WorkflowType(run.type, version: run.version)) {
                    try await wholeHistory(of: run.workflowID)
                }
            }
            after = page.next
        } while after != nil
        guard checker.result.findings.isEmpty else { throw checker.result }
        return checker.result
    }
}

/// Checks open runs one by one, for callers that list them in different ways.
package struct DeployChecker {
    private struct Shape: Hashable {
        var type: WorkflowType
        var recorded: Set<String>
        var waiting: Set<String>
    }

    package static let statuses = WorkflowStatus.allCases.filter { !$0.isFinished }

    private let definitions: [WorkflowDefinition]
    private let types: [String]?
    private let sample: Int?
    private var shapes: [Shape: Int] = [:]
    package private(set) var result = DeployCheck()

    /// - Throws: `WorkflowError` with `invalidInput` for arguments with which any deploy would pass.
    package init(_ definitions: [WorkflowDefinition], types: [String]?, sample: Int?) throws {
        guard sample ?? 1 > 0, types?.isEmpty != true else {
            throw WorkflowError(.invalidInput, "'sample' must be at least 1, and 'types' must name a workflow")
        }
        (self.definitions, self.types, self.sample) = (definitions, types, sample)
        for type in types ?? [] where !definitions.contains(where: { Self.names(type, $0.name) }) {
            throw WorkflowError(.invalidInput, "'types' names '\(type)', which is not among the given workflows")
        }
    }

    package static func checkComplete(unavailable clusters: [String]) throws {
        guard !clusters.isEmpty else { return }
        throw WorkflowError(
            .unavailable, "the runs of these clusters cannot be checked now: \(clusters.joined(separator: ", "))")
    }

    private static func names(_ given: String, _ type: String) -> Bool {
        type == given || type == ObjectNames.typePrefix + given
    }

    /// - Parameter history: reads the run's whole history.
    package mutating func check(
        _ id: String, _ type: WorkflowType, history: () async throws -> WorkflowHistory
    ) async throws {
        guard !type.name.hasPrefix("$"), types?.contains(where: { Self.names($0, type.name) }) ?? true else { return }
        try Task.checkCancellation()
        var (type, found) = (type, (verdict: DeployCheck.Verdict, reason: String)?.none)
        // An object has a state instead of a history, and moves to a newer version.
        if id.hasPrefix(type.name + "/"), type.name.hasPrefix(ObjectNames.typePrefix) {
            let newest = definitions.filter { $0.name == type.name && $0.version >= type.version }
                .max { $0.version < $1.version }
            guard let newest else { return note(lack(of: type), id, type) }
            let whole: WorkflowHistory
            do { whole = try await history() } catch let error as WorkflowError where error.code == .notFound { return }
            guard isSampled(whole, type) else {
                result.skipped += 1
                return
            }
            found = try await Self.replay(whole, against: newest).flatMap { $0.verdict == .pauses ? $0 : nil }
        } else {
            let whole: WorkflowHistory
            do { whole = try await history() } catch let error as WorkflowError where error.code == .notFound { return }
            guard !whole.info.status.isFinished else { return }
            // The run may have continued as new since it was listed.
            type = WorkflowType(whole.info.type, version: whole.info.version)
            if let definition = definitions.first(where: { $0.type == type }) {
                guard isSampled(whole, type) else {
                    result.skipped += 1
                    return
                }
                found = try await Self.replay(whole, against: definition)
            } else {
                found = lack(of: type)
            }
        }
        note(found, id, type)
    }

    private mutating func note(
        _ found: (verdict: DeployCheck.Verdict, reason: String)?, _ id: String, _ type: WorkflowType
    ) {
        result.checked += 1
        guard let (verdict, reason) = found else { return }
        result.findings.append(
            DeployCheck.Finding(id: id, type: type.name, version: type.version, verdict: verdict, reason: reason))
    }

    private func lack(of type: WorkflowType) -> (verdict: DeployCheck.Verdict, reason: String) {
        definitions.contains { $0.name == type.name }
            ? (.parks, "the code lacks version \(type.version); keep it registered until its runs have ended")
            : (.parks, "the code lacks this workflow; if another program has it, name yours in 'types'")
    }

    private mutating func isSampled(_ history: WorkflowHistory, _ type: WorkflowType) -> Bool {
        guard let sample else { return true }
        // Keys and the numbers of branches would give each run a shape of its own.
        func stem(_ name: String) -> String {
            var depth = 0
            return name.filter { character in
                if character == "[" { depth += 1 } else if character == "]" { depth = max(0, depth - 1) }
                return depth == 0 && !character.isNumber
            }
        }
        let shape = Shape(
            type: type, recorded: Set(history.events.map { "\($0.kind) \(stem($0.name))" }),
            waiting: Set((history.startedCalls ?? []).map { stem($0.key.name.text) }))
        shapes[shape, default: 0] += 1
        return shapes[shape] ?? 0 <= sample
    }

    private static func replay(
        _ history: WorkflowHistory, against definition: WorkflowDefinition
    ) async throws -> (verdict: DeployCheck.Verdict, reason: String)? {
        let difference: HistoryReplay.Difference?
        do {
            difference = try await HistoryReplay(history, against: definition).difference()
        } catch let error as WorkflowError {
            return (.unreadable, error.message)
        }
        guard let difference else { return nil }
        if let pause = difference.pause { return (.pauses, pause) }
        if let call = difference.newCall { return (.startsNewCall, call) }
        // Code may drop a `patched` call while runs with its marker are open.
        let dropped = difference.lines.filter { $0.hasPrefix("- ") && !$0.hasPrefix("- step \(StepKey.patchPrefix)") }
            .map { $0.dropFirst(2) }
        guard !dropped.isEmpty else { return difference.loss.map { (.dropsRecord, $0) } }
        let more = dropped.count > 3 ? " and \(dropped.count - 3) more" : ""
        let reason = "no call takes the recorded \(dropped.prefix(3).joined(separator: ", "))\(more)"
        return (.dropsRecord, reason + (difference.loss.map { ". Also, \($0)" } ?? ""))
    }
}
