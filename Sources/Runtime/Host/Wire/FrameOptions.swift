import FlotillaIO
import FlotillaValues
import FlotillaWorkflows

/// The options of a frame: a JSON object in which null counts as missing.
///
/// They come from users' arguments, so a wrong one is an error of that call, with `invalidInput`.
struct FrameOptions: Sendable {
    /// Sums of durations and clocks stay within 64 bits.
    private static let durationMax: Duration = .days(36_500)

    private let members: [String: JSONValue]

    init(_ bytes: [UInt8], allowing names: [String]) throws {
        try self.init(bytes.isEmpty ? nil : try Self.parse(bytes), allowing: names)
    }

    init(_ value: JSONValue?, allowing names: [String]) throws {
        guard case .object(let members) = value ?? [:] else { throw Self.invalid("options must be an object") }
        if let unknown = members.keys.filter({ !names.contains($0) }).min() {
            throw Self.invalid("unknown option '\(unknown)'; valid options: \(names.joined(separator: ", "))")
        }
        self.members = members
    }

    private static func parse(_ bytes: [UInt8]) throws -> JSONValue {
        do throws(JSONError) {
            return try JSONValue(parsing: bytes)
        } catch {
            throw invalid("the options are not JSON: \(error.message)")
        }
    }

    static func invalid(_ message: String) -> WorkflowError { WorkflowError(.invalidInput, message) }

    subscript(name: String) -> JSONValue? { members[name].flatMap { $0 == .null ? nil : $0 } }

    private func read<Value>(_ name: String, _ expected: String, _ convert: (JSONValue) -> Value?) throws -> Value? {
        guard let value = self[name] else { return nil }
        guard let converted = convert(value) else {
            let text = String(decoding: value.canonicalBytes, as: UTF8.self).cut(100)
            throw Self.invalid("\(name) must be \(expected), got \(text)")
        }
        return converted
    }

    /// - Throws: also if the option is missing.
    func required<Value>(_ name: String, _ read: (String) throws -> Value?) throws -> Value {
        guard let value = try read(name) else { throw Self.invalid("\(name) is missing") }
        return value
    }

    func text(_ name: String) throws -> String? { try read(name, "a string", \.text) }

    func flag(_ name: String) throws -> Bool? {
        try read(name, "true or false") { if case .bool(let flag) = $0 { flag } else { nil } }
    }

    func whole(_ name: String, in range: ClosedRange<Int>) throws -> Int? {
        try read(name, "an integer from \(range.lowerBound) to \(range.upperBound)") { value in
            guard case .integer(let number) = value, range.contains(Int(number)) else { return nil }
            return Int(number)
        }
    }

    func count(_ name: String) throws -> Int? { try whole(name, in: 0...Int(UInt32.max)) }

    func version(_ name: String) throws -> UInt32? { try whole(name, in: 1...Int(UInt32.max)).map(UInt32.init) }

    func number(_ name: String, in range: ClosedRange<Double>) throws -> Double? {
        try read(name, "a number from \(range.lowerBound) to \(range.upperBound)") { value in
            let number: Double? =
                switch value {
                case .integer(let number): Double(number)
                case .number(let number): number
                default: nil
                }
            return number.flatMap { range.contains($0) ? $0 : nil }
        }
    }

    func duration(_ name: String) throws -> Duration? {
        try read(name, "a duration such as 1500ms, of at most 100 years") {
            $0.text.flatMap { DurationText.parse($0, limit: Self.durationMax) }
        }
    }

    func moment(_ name: String) throws -> WallTime? {
        try read(name, "an RFC 3339 timestamp") { $0.text.flatMap(WallTime.init(rfc3339:)) }
    }

    func list(_ name: String) throws -> [JSONValue]? {
        try read(name, "a list") { if case .array(let elements) = $0 { elements } else { nil } }
    }

    func decoded<Value: Decodable>(_ name: String, _ expected: String) throws -> Value? {
        try read(name, expected) { try? JSONCoding.decode(Value.self, from: $0.canonicalBytes) }
    }

    func headers() throws -> [String: String] { try decoded("headers", "an object of strings") ?? [:] }

    /// The policy in the option `retry`; members that it lacks keep the values of `base`.
    func retry(from base: RetryPolicy = RetryPolicy(attempts: nil)) throws -> RetryPolicy? {
        guard let value = self["retry"] else { return nil }
        let options = try FrameOptions(
            value,
            allowing: [
                "attempts", "delay", "factor", "maxDelay", "jitter", "attemptTimeout", "heartbeatTimeout",
                "totalTimeout", "cancelWithRun",
            ])
        var policy = base
        if value["attempts"] != nil { policy.attempts = try options.whole("attempts", in: 1...Int(Int32.max)) }
        policy.delay = try options.duration("delay") ?? policy.delay
        policy.factor = try options.number("factor", in: 1...1_000) ?? policy.factor
        policy.delayMax = try options.duration("maxDelay") ?? policy.delayMax
        policy.jitter = try options.number("jitter", in: 0...1) ?? policy.jitter
        policy.attemptTimeout = try options.duration("attemptTimeout")
        policy.heartbeatTimeout = try options.duration("heartbeatTimeout")
        policy.timeLimit = try options.duration("totalTimeout")
        policy.isCancelledWithRun = try options.flag("cancelWithRun") ?? false
        return policy
    }
}

extension Frame {
    func options(_ names: String...) throws -> FrameOptions { try FrameOptions(options, allowing: names) }

    /// The payload as a user's value. An empty one is null.
    var value: JSONText {
        get throws {
            do throws(JSONError) {
                return payload.isEmpty ? .null : try JSONText(verbatim: payload)
            } catch {
                throw WorkflowError(.unencodable, "a value cannot be recorded: \(error.message)").permanent
            }
        }
    }
}

extension Frame {
    mutating func canonicalize() {
        if !payload.isEmpty { payload = (try? JSONCoding.canonical(payload)) ?? payload }
    }
}

extension Frame.Kind {
    /// Whether the library sends it with a payload that can hold a user's JSON. Responses depend on their request.
    var carriesValue: Bool {
        switch self {
        case .begin, .value, .failure, .rethrow, .check, .attempt, .query, .invoke, .refusal: true
        default: false
        }
    }
}
