package import FlotillaAPI
import FlotillaFeatures
package import FlotillaIO
package import FlotillaValues

/// Jobs as JSON.
package enum JobJSON {
    /// What a job is made of.
    package static let schema: [String: Schema] = [
        "id?": .text, "url": .text, "method?": .text, "headers?": .map(.text), "secrets?": .list(.text), "body?": .any,
        "text?": .text, "base64?": .text, "at?": .moment, "delay?": .duration, "cron?": .text, "timeZone?": .text,
        "every?": .duration, "until?": .moment, "after?": .list(.text), "priority?": .whole, "tenant?": .text,
        "attempts?": .whole, "timeout?": .duration, "redirects?": .whole, "attributes?": .map(.text),
        "from?": .moment, "overlap?": overlap, "catchUp?": .duration,
    ]

    static let overlap = Schema.choice(ScheduleOverlap.allCases.map(\.rawValue))

    /// What a redelivery can change.
    static let requestSchema: [String: Schema] = [
        "url?": .text, "headers?": .map(.text), "removeHeaders?": .list(.text), "secrets?": .list(.text),
        "priority?": .whole, "attempts?": .whole, "timeout?": .duration, "redirects?": .whole, "at?": .moment,
        "delay?": .duration,
    ]

    /// `until` is a time, or "never".
    static let updateSchema: [String: Schema] =
        requestSchema + [
            "cron?": .text, "timeZone?": .text, "every?": .duration, "from?": .moment, "until?": .text,
            "overlap?": overlap, "catchUp?": .duration,
        ]

    static func update(_ body: JSONObject) throws -> JobUpdate {
        var update = JobUpdate()
        (update.url, update.secrets) = (try body.string("url"), try body.list("secrets"))
        (update.headers, update.removeHeaders) = (
            try body.texts("headers") ?? [:], try body.list("removeHeaders") ?? []
        )
        (update.priority, update.attempts) = (try body.whole("priority"), try body.whole("attempts"))
        (update.timeout, update.redirects) = (try body.duration("timeout"), try body.whole("redirects"))
        (update.at, update.delay) = (try body.moment(orNil: "at"), try body.duration("delay"))
        (update.cron, update.timeZone) = (try body.string("cron"), try body.string("timeZone"))
        (update.everySeconds, update.from) = (try interval(body), try body.moment(orNil: "from"))
        update.removesUntil = body["until"] == "never"
        if !update.removesUntil { update.until = try body.moment(orNil: "until") }
        (update.overlap, update.catchUp) = (try ScheduleJSON.overlap(body), try body.duration("catchUp"))
        return update
    }

    /// - Parameter raw: the same object as it was written.
    static func job(_ body: JSONObject, raw: RawJSON?) throws -> Job {
        guard let url = try body.string("url") else { throw Problem.badRequest("url is missing") }
        var job = Job(url)
        job.method = try body.string("method")?.uppercased() ?? job.method
        job.body = try content(body, raw)
        job.headers = try body.texts("headers") ?? [:]
        job.secrets = try body.list("secrets") ?? []
        job.time = try time(body)
        job.from = try body.moment(orNil: "from")
        job.overlap = try ScheduleJSON.overlap(body) ?? job.overlap
        job.catchUp = try body.duration("catchUp") ?? job.catchUp
        job.until = try body.moment(orNil: "until")
        job.after = try body.list("after") ?? []
        job.priority = try body.whole("priority") ?? job.priority
        job.tenant = try body.string("tenant") ?? ""
        job.attempts = try body.whole("attempts") ?? job.attempts
        job.timeout = try body.duration("timeout") ?? job.timeout
        job.redirects = try body.whole("redirects") ?? job.redirects
        job.attributes = try body.texts("attributes") ?? [:]
        return job
    }

    /// What is sent: a document as JSON, a text as it is, or bytes.
    private static func content(_ body: JSONObject, _ raw: RawJSON?) throws -> [UInt8] {
        let given = body.given(of: "body", "text", "base64")
        guard given.count < 2 else {
            throw Problem.badRequest("\(given.joined(separator: " and ")) are mutually exclusive: a job has one body")
        }
        if given == ["body"] { return raw?["body"].map { Array($0.bytes) } ?? body.document("body").bytes }
        if let text = try body.string("text") { return Array(text.utf8) }
        guard let text = try body.string("base64") else { return [] }
        guard let bytes = Base64Text.decode(text) else { throw Problem.badRequest("base64 is not valid base64") }
        return bytes
    }

    private static func time(_ body: JSONObject) throws -> Job.Time {
        let given = ["at", "delay", "cron", "every"].filter { body[$0] != nil }
        guard given.count < 2 else {
            throw Problem.badRequest(
                "\(given.joined(separator: " and ")) are mutually exclusive: a job has one due time")
        }
        guard body["timeZone"] == nil || given == ["cron"] else {
            throw Problem.badRequest("timeZone requires cron")
        }
        if let at = try body.moment(orNil: "at") { return .at(at) }
        if let delay = try body.duration("delay") { return .after(delay) }
        if let cron = try body.string("cron") { return .cron(cron, timeZone: try body.string("timeZone") ?? "UTC") }
        return try interval(body).map { .every(seconds: $0) } ?? .now
    }

    private static func interval(_ body: JSONObject) throws -> Int? {
        guard let every = try body.duration("every") else { return nil }
        guard every.components.attoseconds == 0 else {
            throw Problem.badRequest("every must be a whole number of seconds")
        }
        return Int(every.components.seconds)
    }

    package static func status(_ name: String) throws -> JobStatus {
        guard let status = JobStatus(rawValue: name) else {
            throw Problem.badRequest(
                "status=\(name): expected one of \(JobStatus.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        return status
    }

    // MARK: Out

    package static func value(_ job: JobDescription) -> JSONValue {
        var object: [String: JSONValue] = [
            "id": .string(job.id), "status": .string(job.status.rawValue), "url": .string(job.url),
            "createdAt": .time(job.createdAt),
        ]
        object["due"] = job.due.map(JSONValue.time)
        object["finishedAt"] = job.finishedAt.map(JSONValue.time)
        if !job.tenant.isEmpty { object["tenant"] = .string(job.tenant) }
        if !job.attributes.isEmpty { object["attributes"] = .object(job.attributes.mapValues(JSONValue.string)) }
        guard let method = job.method else { return .object(object) }
        object["method"] = .string(method)
        object["attempts"] = .array(job.attempts.map(value))
        object["nextAttemptAt"] = job.nextAttemptAt.map(JSONValue.time)
        object["problem"] = job.problem.map(JSONValue.string)
        object["reason"] = job.reason.map(JSONValue.string)
        if !job.body.isEmpty {
            if let text = String(validating: job.body, as: UTF8.self) {
                object["text"] = .string(text)
            } else {
                object["base64"] = .string(Base64Text.encode(job.body))
            }
        }
        if let recurrence = job.recurrence { object.merge(members(of: recurrence)) { $1 } }
        return .object(object)
    }

    private static func members(of recurrence: JobDescription.Recurrence) -> [String: JSONValue] {
        var object: [String: JSONValue] = [
            "next": .array(recurrence.next.map(JSONValue.time)),
            "recent": .array(recurrence.recent.map(JSONValue.string)),
        ]
        object["made"] = recurrence.made.map { .integer(Int64($0)) }
        object["skipped"] = recurrence.skipped.map { .integer(Int64($0)) }
        if recurrence.queued > 0 { object["queued"] = .integer(Int64(recurrence.queued)) }
        object["overlap"] = .string(recurrence.schedule.overlap.rawValue)
        object["catchUp"] = .string(DurationText.text(.seconds(recurrence.schedule.catchUpSeconds)))
        object["from"] = recurrence.from.map(JSONValue.time)
        object["until"] = recurrence.schedule.until.map(JSONValue.time)
        if let cron = recurrence.schedule.cron {
            object["cron"] = .string(cron)
            object["timeZone"] = .string(recurrence.schedule.timeZone)
        }
        object["every"] = recurrence.schedule.everySeconds.map { .string(DurationText.text(.seconds($0))) }
        return object
    }

    package static func value(_ attempt: JobAttempt) -> JSONValue {
        var object: [String: JSONValue] = [
            "time": .time(attempt.time), "milliseconds": .integer(Int64(attempt.milliseconds)),
            "node": .whole(attempt.node),
        ]
        object["status"] = attempt.status.map { .integer(Int64($0)) }
        object["error"] = attempt.error.map(JSONValue.string)
        object["answer"] = attempt.answer.map(JSONValue.string)
        if attempt.isSameAnswer == true { object["sameAnswer"] = true }
        return .object(object)
    }

    package static func value(_ destination: JobDestination) -> JSONValue {
        var object: [String: JSONValue] = [
            "destination": .string(destination.destination), "down": .bool(destination.isDown),
            "failures": .integer(Int64(destination.failures)), "running": .integer(Int64(destination.running)),
            "waiting": .integer(Int64(destination.waiting)),
        ]
        object["triesInSeconds"] = destination.triesInSeconds.map { .integer(Int64($0)) }
        return .object(object)
    }
}

extension JSONObject {
    /// - Throws: 400 unless the member is missing or a moment.
    package func moment(orNil name: String) throws(Problem) -> WallTime? {
        try string(name) == nil ? nil : WallTime(nanoseconds: try moment(name))
    }

    /// - Throws: 400 unless the member is missing or a duration, ten years at most.
    package func duration(_ name: String) throws(Problem) -> Duration? {
        guard let text = try string(name) else { return nil }
        guard let duration = DurationText.parse(text, limit: DurationText.ageLimit) else {
            throw .badRequest("\(name) is not a duration such as 30s, 15m or 12h")
        }
        return duration
    }

    /// - Throws: 400 unless the member is missing or a whole number.
    package func whole(_ name: String) throws(Problem) -> Int? {
        switch self[name] {
        case nil: return nil
        case .integer(let number)?: return Int(number)
        case _?: throw .badRequest("\(name) must be an integer")
        }
    }
}
