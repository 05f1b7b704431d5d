package import FlotillaAPI
import FlotillaIO
import FlotillaRouting
package import FlotillaValues

extension Feature {
    /// Workflows that are started at certain times. Whichever node it is, a schedule may be its to keep.
    package static let schedules = Feature(
        workflows: [ScheduleWorkflow.workflow], routes: ScheduleRoutes.all, commands: ScheduleCommands.all)
}

package protocol ScheduleOperations: Sendable {
    func createSchedule(_ name: String, _ schedule: Schedule, isPaused: Bool) async throws -> ScheduleDescription
    func schedule(_ name: String) async throws -> ScheduleDescription
    func listSchedules() async throws -> (schedules: [ScheduleDescription], unavailable: [String])
    func changeSchedule(_ name: String, _ command: ScheduleCommand) async throws -> ScheduleDescription
    func deleteSchedule(_ name: String) async throws
}

extension WorkflowRouter: ScheduleOperations {}

extension Call {
    fileprivate var schedules: any ScheduleOperations {
        get async throws { try await node.feature((any ScheduleOperations).self) }
    }
}

/// Schedules over HTTP.
enum ScheduleRoutes {
    private static let schedule: [String: Schema] = [
        "workflow": .text, "version?": .whole, "input?": .any, "attributes?": .map(.text), "cron?": .text,
        "timeZone?": .text, "everySeconds?": .whole, "jitterSeconds?": .whole,
        "overlap?": .choice(ScheduleOverlap.allCases.map(\.rawValue)), "catchUpSeconds?": .whole,
        "options?": StartOptionsJSON.schema,
    ]

    private static let description = Schema.named(
        "Schedule",
        .members(schedule).with([
            "name": .text, "paused": .flag, "next": .list(.moment), "queued": .whole, "fired": .whole,
            "skipped": .whole,
            "recent": .list(["time": .moment, "workflow": .text]), "note?": .text, "running?": .text, "problem?": .text,
        ]))

    static let all: [Route] = [
        Route(
            "GET /v1/schedules", .reader, "listSchedules", "Lists schedules and their next firing times.",
            shard: .all(isPaged: false), returns: ["schedules": .list(description), "unavailable?": .list(.text)]
        ) { call in
            let (schedules, unavailable) = try await call.schedules.listSchedules()
            return .json(
                JSONValue.object(["schedules": .array(schedules.map(ScheduleJSON.value))], unavailable: unavailable))
        },
        Route(
            "POST /v1/schedules", .operator, "createSchedule", "Creates a schedule with 'cron' or 'everySeconds'.",
            shard: .creation(.init(nameMember: "name", isRepeatable: false)),
            body: schedule + ["name": .text, "paused?": .flag], answers: [201: .json(description)]
        ) { call in
            guard let name = try call.body.string("name") else { throw Problem.badRequest("name is missing") }
            let made = try await call.schedules.createSchedule(
                name, ScheduleJSON.schedule(call.body), isPaused: call.body.flag("paused"))
            return .json(ScheduleJSON.value(made), status: 201).located("/v1/schedules", name)
        },
        Route(
            "GET /v1/schedules/{name}", .reader, "describeSchedule", "Returns a schedule.", shard: .name,
            returns: description
        ) {
            .json(ScheduleJSON.value(try await $0.schedules.schedule($0[0])))
        },
        Route(
            "PUT /v1/schedules/{name}", .operator, "replaceSchedule", "Replaces a schedule's timing and workflow.",
            shard: .name, resend: .never, body: schedule, returns: description
        ) { call in
            let schedule = try ScheduleJSON.schedule(call.body)
            return .json(ScheduleJSON.value(try await call.schedules.changeSchedule(call[0], .replace(schedule))))
        },
        Route(
            "DELETE /v1/schedules/{name}", .operator, "deleteSchedule",
            "Deletes a schedule. Workflows that it started keep running.", shard: .name
        ) { call in
            try await call.schedules.deleteSchedule(call[0])
            return .done
        },
        action("pause", "Pauses a schedule.", ["note?": .text]) { .pause(note: try $0.string("note") ?? "") },
        action("resume", "Resumes a paused schedule.") { _ in .resume },
        action("trigger", "Fires a schedule now.") { _ in .trigger },
        action("backfill", "Fires a schedule for a past period.", ["from": .moment, "to": .moment]) {
            .backfill(from: try $0.moment("from"), to: try $0.moment("to"))
        },
    ]

    private static func action(
        _ verb: String, _ summary: String, _ body: [String: Schema] = [:],
        _ command: @escaping @Sendable (JSONObject) throws -> ScheduleCommand
    ) -> Route {
        Route(
            "POST /v1/schedules/{name}/\(verb)", .operator, "\(verb)Schedule", summary, shard: .name, body: body,
            returns: description
        ) { .json(ScheduleJSON.value(try await $0.schedules.changeSchedule($0[0], command($0.body)))) }
    }
}

/// Schedules as JSON.
package enum ScheduleJSON {
    package static func schedule(_ body: JSONObject) throws(Problem) -> Schedule {
        guard let workflow = try body.string("workflow") else {
            throw .badRequest("workflow is missing: the type of the workflow to start")
        }
        var schedule = Schedule(workflow, everySeconds: 1)
        schedule.everySeconds = try whole("everySeconds", body)
        schedule.cron = try body.string("cron")
        schedule.version = try body.version("version")
        schedule.input = try body.value("input")
        if case let text = body.document("input").bytes, text != schedule.input.canonicalBytes {
            schedule.inputText = String(decoding: text, as: UTF8.self)
        }
        schedule.attributes = try body.texts("attributes") ?? [:]
        schedule.timeZone = try body.string("timeZone") ?? schedule.timeZone
        guard schedule.cron != nil || schedule.timeZone == "UTC" else { throw .badRequest("timeZone requires cron") }
        schedule.jitterSeconds = try whole("jitterSeconds", body) ?? schedule.jitterSeconds
        schedule.catchUpSeconds = try whole("catchUpSeconds", body) ?? schedule.catchUpSeconds
        schedule.overlap = try overlap(body) ?? schedule.overlap
        schedule.options = try StartOptionsJSON.options(in: body)
        return schedule
    }

    package static func overlap(_ body: JSONObject) throws(Problem) -> ScheduleOverlap? {
        guard let name = try body.string("overlap") else { return nil }
        guard let overlap = ScheduleOverlap(rawValue: name) else {
            let known = ScheduleOverlap.allCases.map(\.rawValue).joined(separator: ", ")
            throw .badRequest("overlap \(name): expected one of \(known)")
        }
        return overlap
    }

    private static func whole(_ name: String, _ body: JSONObject) throws(Problem) -> Int? {
        switch body[name] {
        case nil, .null?: return nil
        case .integer(let number)? where number >= 0: return Int(number)
        case _?: throw .badRequest("\(name) is not a whole number of seconds")
        }
    }

    package static func value(_ description: ScheduleDescription) -> JSONValue {
        let schedule = description.schedule
        var object: [String: JSONValue] = [
            "name": .string(description.name), "workflow": .string(schedule.workflow), "input": schedule.input,
            "overlap": .string(schedule.overlap.rawValue), "paused": .bool(description.isPaused),
            "jitterSeconds": .integer(Int64(schedule.jitterSeconds)),
            "catchUpSeconds": .integer(Int64(schedule.catchUpSeconds)),
            "next": .array(description.next.map(JSONValue.time)), "queued": .integer(Int64(description.queued)),
            "fired": .integer(Int64(description.fired)), "skipped": .integer(Int64(description.skipped)),
            "recent": .array(
                description.recent.map { firing in
                    .object(["time": JSONValue.time(firing.time), "workflow": .string(firing.workflowID)])
                }),
        ]
        object["options"] = schedule.options.map(StartOptionsJSON.value)
        if let version = schedule.version { object["version"] = .integer(Int64(version)) }
        if !schedule.attributes.isEmpty {
            object["attributes"] = .object(schedule.attributes.mapValues(JSONValue.string))
        }
        if let cron = schedule.cron {
            object["cron"] = .string(cron)
            object["timeZone"] = .string(schedule.timeZone)
        }
        if let seconds = schedule.everySeconds { object["everySeconds"] = .integer(Int64(seconds)) }
        if !description.note.isEmpty { object["note"] = .string(description.note) }
        if let running = description.running { object["running"] = .string(running) }
        if let problem = description.problem { object["problem"] = .string(problem) }
        return .object(object)
    }
}
