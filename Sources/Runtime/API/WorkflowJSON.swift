import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
import FlotillaWorkflows

/// Workflows as the HTTP interface shows them. Times are RFC 3339 in UTC.
package enum WorkflowJSON {
    /// A step's value is shown up to so many bytes; of a longer one only the size.
    package static let stepValueBytesMax = 4 << 10

    package static func value(_ info: WorkflowInfo) -> JSONText { .object(members(info)) }

    package static func value(_ page: WorkflowPage) -> JSONText {
        var object: [String: JSONText] = [
            "workflows": .array(page.runs.map(value)),
            "next": page.next.map(JSONText.string) ?? .null, "asOf": time(page.asOf),
        ]
        if page.isPartial { object["unavailable"] = .array(page.unavailable.map(JSONText.string)) }
        return .object(object)
    }

    package static func value(_ count: WorkflowCount) -> JSONText {
        let statuses = WorkflowStatus.allCases.map { status in
            (status.description, JSONText.integer(Int64(count.byStatus[status] ?? 0)))
        }
        var object: [String: JSONText] = [
            "count": .integer(Int64(count.total)), "asOf": time(count.asOf),
            "byStatus": .object(Dictionary(uniqueKeysWithValues: statuses)),
        ]
        if count.queued > 0 { object["queued"] = .integer(Int64(count.queued)) }
        if count.timedOut > 0 { object["timedOut"] = .integer(Int64(count.timedOut)) }
        if !count.unavailable.isEmpty {
            object["unavailable"] = .array(count.unavailable.map(JSONText.string))
        }
        return .object(object)
    }

    package static func value(_ wait: WorkflowWait) -> JSONText {
        var object: [String: JSONText] = [
            "reason": .string(wait.reason.rawValue), "name": .string(wait.name), "occurrence": number(wait.occurrence),
            "description": .string(wait.description),
        ]
        if let since = wait.since { object["since"] = time(since) }
        if let until = wait.until { object["until"] = time(until) }
        if let attempts = wait.attempts { object["attempts"] = .integer(Int64(attempts)) }
        addEnd(output: nil, failure: wait.failure, to: &object)
        return .object(object)
    }

    /// As one of a run's waits.
    private static func wait(for tasks: QueuedTasks) -> JSONText {
        .object([
            "reason": .string("worker"), "name": .string(tasks.step), "occurrence": number(tasks.occurrence),
            "queue": .string(tasks.queue), "since": time(tasks.since), "description": .string(tasks.description),
        ])
    }

    package static func value(_ description: WorkflowDescription, queued: [QueuedTasks] = []) -> JSONText {
        var object = members(description.info)
        object["waits"] = .array(description.waits.map(value) + queued.map(wait))
        object["epoch"] = number(description.epoch)
        object["input"] = document(description.input)
        if let origin = description.forkedFrom { object["forkedFrom"] = .string(origin) }
        if let warnings = description.warnings { object["warnings"] = .array(warnings.map(JSONText.string)) }
        if let trace = description.trace { object["traceparent"] = .string(trace.traceparent) }
        addEnd(output: description.output, failure: description.failure, to: &object)
        object["steps"] = .array(
            description.steps.map { step in
                var members: [String: JSONText] = [
                    "name": .string(step.name), "occurrence": number(step.occurrence),
                    "epoch": number(step.epoch), "recordedAt": time(step.recordedAt),
                    "owner": number(step.owner.rawValue), "attempt": .integer(Int64(step.attempt)),
                    "durationNanoseconds": .integer(step.duration.clampedNanoseconds),
                    "bytes": .integer(Int64(step.value.count)),
                ]
                if step.value.count <= stepValueBytesMax { members["value"] = document(step.value) }
                return .object(members)
            })
        object["earlierSteps"] = number(description.earlierSteps)
        object["failedSteps"] = .array(
            description.failedSteps.map { step in
                var members: [String: JSONText] = [
                    "name": .string(step.name), "occurrence": number(step.occurrence),
                    "attempts": .integer(Int64(step.attempts)), "failedAt": time(step.failedAt),
                ]
                if let nextAt = step.nextAt { members["nextAt"] = time(nextAt) }
                if step.isRedoneByRetry == true { members["redoneByRetry"] = .bool(true) }
                addEnd(output: nil, failure: step.failure, to: &members)
                return .object(members)
            })
        object["progress"] = .array(
            description.progress.map { progress in
                .object([
                    "name": .string(progress.name), "occurrence": number(progress.occurrence),
                    "attempt": .integer(Int64(progress.attempt)), "owner": number(progress.owner.rawValue),
                    "recordedAt": time(progress.recordedAt), "value": document(progress.value),
                ])
            })
        object["timers"] = .array(
            description.timers.map { timer in
                .object([
                    "name": .string(timer.name), "occurrence": number(timer.occurrence),
                    "deadline": time(timer.deadline), "fired": .bool(timer.hasFired),
                ])
            })
        object["checkpoints"] = .array(
            description.checkpoints.map { checkpoint in
                .object([
                    "key": .string(checkpoint.key), "count": number(checkpoint.count),
                    "recordedAt": time(checkpoint.recordedAt), "value": document(checkpoint.value),
                ])
            })
        return .object(object)
    }

    package static func value(_ page: CheckpointPage) -> JSONText {
        .object([
            "checkpoints": .array(
                page.checkpoints.map { checkpoint in
                    .object([
                        "number": number(checkpoint.number), "recordedAt": time(checkpoint.recordedAt),
                        "value": document(checkpoint.value),
                    ])
                }),
            "next": page.next.map(number) ?? .null,
        ])
    }

    /// How a run ended; only its status while it has not.
    package static func result(_ description: WorkflowDescription) -> JSONText {
        var object: [String: JSONText] = [
            "id": .string(description.info.workflowID),
            "status": .string(description.info.status.description),
        ]
        if let reason = description.info.parkedReason { object["parkedReason"] = .string(reason) }
        if let reason = description.info.reason { object["reason"] = .string(reason) }
        addEnd(output: description.output, failure: description.failure, to: &object)
        return .object(object)
    }

    package static func addEnd(
        output: [UInt8]?, failure: WorkflowFailure?, to object: inout [String: JSONText]
    ) {
        if let output { object["output"] = document(output) }
        if let failure { object["failure"] = value(failure) }
    }

    package static func value(_ failure: WorkflowFailure) -> JSONText {
        var object: [String: JSONText] = ["type": .string(failure.type), "message": .string(failure.message)]
        // A cause that is still encrypted is not JSON, and is left out.
        if let cause = failure.cause, let value = try? parse(cause.value) {
            object["cause"] = .object(["type": .string(cause.type), "value": value])
        }
        return .object(object)
    }

    package static func verbatim(_ failure: WorkflowFailure) -> JSONText {
        $isVerbatim.withValue(true) { value(failure) }
    }

    package static func members(_ info: WorkflowInfo) -> [String: JSONText] {
        var object: [String: JSONText] = [
            "id": .string(info.workflowID), "run": .string(info.runID.description),
            "type": .string(info.type), "execution": number(info.execution),
            "version": .integer(Int64(info.version)), "status": .string(info.status.description),
            "startedAt": time(info.startedAt),
        ]
        if let finishedAt = info.finishedAt { object["finishedAt"] = time(finishedAt) }
        if let owner = info.owner { object["owner"] = number(owner.rawValue) }
        if let parent = info.parent { object["parent"] = .string(parent) }
        if let worker = info.worker { object["worker"] = .string(worker) }
        if let build = info.build { object["build"] = .string(build) }
        if let reason = info.parkedReason { object["parkedReason"] = .string(reason) }
        if let reason = info.reason { object["reason"] = .string(reason) }
        if !info.attributes.isEmpty { object["attributes"] = .object(info.attributes.mapValues(JSONText.string)) }
        if let moment = info.cancelRequestedAt { object["cancelRequestedAt"] = time(moment) }
        if let moment = info.timeoutAt { object["timeoutAt"] = time(moment) }
        if let queue = info.queue {
            var members = ["name": queue.name, "key": queue.key, "reason": queue.reason].compactMapValues {
                $0.map(JSONText.string)
            }
            if queue.priority != 0 { members["priority"] = .integer(Int64(queue.priority)) }
            object["queue"] = .object(members)
        }
        return object
    }

    package static func number(_ value: UInt64) -> JSONText { JSONText(.whole(value)) }

    package static func time(_ nanoseconds: Int64) -> JSONText { JSONText(.time(nanoseconds)) }

    /// Shows recorded JSON with all digits of its numbers, and what another content type left as text.
    package static func document(_ bytes: [UInt8]) -> JSONText {
        (try? parse(bytes)) ?? .string(String(decoding: bytes, as: UTF8.self))
    }

    /// Whether the request that is being answered prefers values as they were written.
    @TaskLocal static var isVerbatim = false

    private static func parse(_ bytes: [UInt8]) throws -> JSONText {
        isVerbatim ? try JSONText(verbatim: bytes) : try JSONText(parsing: bytes)
    }
}

extension JSONValue {
    package static func whole(_ value: UInt64) -> JSONValue { Int64(exactly: value).map(integer) ?? .unsigned(value) }

    package static func time(_ nanoseconds: Int64) -> JSONValue { .string(WallTime(nanoseconds: nanoseconds).rfc3339) }
}
