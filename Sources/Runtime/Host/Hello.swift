import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaServices
import FlotillaValues
import FlotillaWorkflows

/// The host's first frame: its role, its settings, and the code that it has.
struct Hello: Sendable {
    enum Role: String, Sendable, CaseIterable {
        case node, client, worker, simulation, replay
    }

    /// It changes only if a host of an earlier version would break.
    static let protocolVersion = 1

    let link: HostLink
    let role: Role
    let options: FrameOptions
    /// The settings, as the options of a command.
    let words: [String]
    let logger: FlotillaLogger
    private(set) var workflows: [WorkflowDefinition] = []
    private(set) var services: [FleetService] = []

    init(_ frame: Frame, _ link: HostLink) throws {
        let options = try frame.options(
            "protocol", "role", "settings", "logLevel", "workflows", "objects", "services", "exclusive", "evictAfter",
            "stallTimeout", "replayAlways", "seed", "nodes", "skipsTime", "verbatim")
        let version = try options.required("protocol", options.count)
        guard version == Self.protocolVersion else {
            throw ProtocolError("the host speaks protocol \(version), and this library \(Self.protocolVersion)")
        }
        guard let role = Role(rawValue: try options.required("role", options.text)) else {
            throw FrameOptions.invalid("role must be one of \(Role.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        self.link = link
        if try options.flag("verbatim") == true { link.pipe.isVerbatim.withLock { $0 = true } }
        (self.role, self.options, words) = (role, options, try Self.words(options["settings"] ?? [:]))
        logger = try Self.logger(try options.text("logLevel") ?? "info", link.pipe)
        let replaysAlways = try options.flag("replayAlways") ?? false
        for workflow in try options.list("workflows") ?? [] {
            let settings = try FrameOptions(workflow, allowing: ["name", "version", "strict", "pinned"])
            var definition = HostedExecution.definition(
                try Self.type(settings), on: link, usesHostThread: role != .simulation, replaysAlways: replaysAlways)
            definition.isStrict = try settings.flag("strict") ?? false
            definition.isPinned = try settings.flag("pinned") ?? false
            workflows.append(definition)
        }
        if try options.list("objects") != nil {
            let objects = try JSONText(verbatim: frame.options).members["objects"]?.elements ?? []
            workflows += try objects.map { try Self.object($0, link).definition }
        }
        _ = try WorkflowEngine.definitions(of: workflows)
        for service in try options.list("services") ?? [] {
            let type = try Self.type(FrameOptions(service, allowing: ["name", "version"]))
            guard Blueprint.isName(type.name), !services.contains(where: { $0.type == type }) else {
                throw WorkflowError(
                    .invalidName,
                    "service \(type) must be registered once, with a name of 1 to \(Blueprint.nameBytesMax) letters, "
                        + "digits, dots, hyphens and underscores")
            }
            services.append(HostedInstance.service(type, on: link))
        }
    }

    var stallTimeout: Duration {
        get throws { max(try options.duration("stallTimeout") ?? .seconds(30), .milliseconds(100)) }
    }

    private static func type(_ options: FrameOptions) throws -> WorkflowType {
        let name = try options.required("name", options.text)
        guard (1...WorkflowLimits.nameBytesMax).contains(name.utf8.count), !name.hasPrefix("$") else {
            throw WorkflowError(
                .invalidName,
                "'\(name)' is not a name of 1 to \(WorkflowLimits.nameBytesMax) bytes that does not begin with '$'")
        }
        return WorkflowType(name, version: try options.required("version", options.version))
    }

    /// The library keeps an object's state, and sends it along with each call.
    private static func object(_ value: JSONText, _ link: HostLink) throws -> DurableObject<JSONText> {
        let options = try FrameOptions(value.bytes, allowing: ["name", "version", "initial", "methods", "checksState"])
        let type = try type(options)
        if let problem = ObjectID.problem(withName: type.name) { throw WorkflowError(.invalidName, problem) }
        var object = DurableObject(
            type.name, version: Int(type.version), initial: value.members["initial"] ?? .null)
        let facts = JSONValue.object(["object": .string(type.name), "version": .integer(Int64(type.version))])
        for method in try options.decoded("methods", "a list of names") as [String]? ?? [] {
            object.methods[method] = { state, input in
                let payload = JSONText.object(["state": state, "input": input]).bytes
                let frame = Frame(kind: .invoke, name: method, options: facts.canonicalBytes, payload: payload)
                let answer = try await link.perform(frame, for: .handler).value.members
                state = answer["state"] ?? state
                return try ObjectCall.input(answer["output"] ?? .null, "the answer of method '\(method)'")
            }
        }
        let names = Set(object.methods.keys)
        link.objectMethods.withLock {
            if $0[type.name]?.version ?? 0 < type.version { $0[type.name] = (type.version, names) }
        }
        if try options.flag("checksState") == true {
            object.reencode = { state in
                let frame = Frame(kind: .invoke, options: facts.canonicalBytes, payload: state.bytes)
                return try await link.perform(frame, for: .handler).value
            }
        }
        return object
    }

    private static func words(_ settings: JSONValue) throws -> [String] {
        guard case .object(let members) = settings else { throw FrameOptions.invalid("settings must be an object") }
        return try members.sorted { $0.key < $1.key }.flatMap { name, value -> [String] in
            switch value {
            case .null, .bool(false): return []
            case .bool(true): return ["--\(name)"]
            case .array(let values): return try values.map { "--\(name)=\(try text($0, of: name))" }
            default: return ["--\(name)=\(try text(value, of: name))"]
            }
        }
    }

    private static func text(_ value: JSONValue, of name: String) throws -> String {
        switch value {
        case .string(let text) where !text.utf8.contains(0): return text
        case .integer, .unsigned, .number: return String(decoding: value.canonicalBytes, as: UTF8.self)
        default: throw FrameOptions.invalid("the setting \(name) must be a string without NUL, a number or a boolean")
        }
    }

    private static func logger(_ name: String, _ pipe: HostPipe) throws -> FlotillaLogger {
        guard let level = FlotillaLogger.Level.allCases.first(where: { "\($0)" == name }) else {
            throw FrameOptions.invalid("logLevel must be trace, debug, info, notice, warning, error or critical")
        }
        return FlotillaLogger(level: level) { level, message, metadata in
            // Hosts print log lines as they are, and parts of them come from outside.
            let fields = Dictionary(metadata.map { ($0, JSONValue.string($1.printable)) }) { $1 }
            pipe.send(
                Frame(
                    kind: .log, name: "\(level)", options: JSONValue.object(fields).canonicalBytes,
                    payload: Array(message.printable.utf8)))
        }
    }
}
