package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

extension HTTPRequest {
    /// What the request belongs to. A header that is none is ignored, as its specification asks for.
    package var trace: TraceContext? {
        header("traceparent").flatMap { TraceContext(traceparent: $0, tracestate: list("tracestate") ?? "") }
    }

    /// A parameter's value; nil where it is missing or empty.
    package func text(_ name: String) -> String? {
        query(name).flatMap { $0.isEmpty ? nil : $0 }
    }

    /// - Throws: 400, naming the parameter, if its value is no number within `range`.
    package func number<Number: FixedWidthInteger & Sendable>(
        _ name: String, in range: ClosedRange<Number>
    ) throws(Problem) -> Number? {
        guard let text = text(name) else { return nil }
        guard let number = Number(text), range.contains(number) else {
            throw .badRequest(
                "\(name)=\(text) is not a number from \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    /// - Throws: 400 if the value is no duration.
    package func duration(_ name: String) throws(Problem) -> Duration? {
        guard let text = text(name) else { return nil }
        guard let duration = DurationText.parse(text) else {
            throw .badRequest(
                "\(name)=\(text) is not a duration such as 500ms, 30s or 2m (at most 1d)")
        }
        return duration
    }

    /// The same for something that may be as long ago as ten years.
    package func age(_ name: String) throws(Problem) -> Duration? {
        guard let text = text(name) else { return nil }
        guard let age = DurationText.parse(text, limit: DurationText.ageLimit) else {
            throw .badRequest("\(name)=\(text) is not a duration such as 30m, 12h or 7d (at most 3650d)")
        }
        return age
    }

    /// - Throws: 400 if the value is neither 1 or true nor 0 or false.
    package func flag(_ name: String) throws(Problem) -> Bool {
        switch text(name) {
        case nil, "0"?, "false"?: return false
        case "1"?, "true"?: return true
        case let text?: throw .badRequest("\(name)=\(text) is neither 1 nor 0")
        }
    }

    /// - Throws: 400, naming the first parameter that the route does not know: a misspelt filter must not list all.
    package func allowQuery(_ names: String...) throws(Problem) { try allowQuery(names) }

    package func allowQuery(_ names: [String]) throws(Problem) {
        guard let unknown = query.map(\.name).filter({ !names.contains($0) }).min() else { return }
        let known =
            names.isEmpty ? "this path has no parameters" : "valid parameters: " + names.joined(separator: ", ")
        throw .badRequest("unknown query parameter \(unknown); \(known)")
    }

    /// Which workflows are meant: "attribute" may stand there more than once.
    package func filter() throws(Problem) -> WorkflowFilter {
        var filter = WorkflowFilter(type: text("type"))
        if let name = text("status") {
            guard let status = WorkflowStatus(name: name) else {
                let known = WorkflowStatus.allCases.map(\.description).joined(separator: ", ")
                throw .badRequest("status=\(name): expected one of \(known)")
            }
            filter.status = status
        }
        filter.idPrefix = text("idPrefix")
        filter.attributes = try attributes()
        filter.startedFrom = try moment("startedFrom")
        filter.startedBefore = try moment("startedBefore")
        return filter
    }

    /// What "attribute" names, however often it stands there.
    package func attributes() throws(Problem) -> [String: String] {
        var attributes: [String: String] = [:]
        for text in query.filter({ $0.name == "attribute" }).map(\.value) {
            guard let attribute = AttributeText(text) else {
                throw .badRequest("attribute=\(text): expected attribute=NAME=VALUE")
            }
            attributes[attribute.name] = attribute.value
        }
        return attributes
    }

    private func moment(_ name: String) throws(Problem) -> Int64? {
        guard let text = text(name) else { return nil }
        guard let time = WallTime(rfc3339: text) else {
            throw .badRequest("\(name)=\(text) is not a timestamp; use \(JSONObject.momentForms)")
        }
        return time.nanoseconds
    }

    /// The same where the body may be left out.
    package func optionalObject(allowing names: Set<String>) throws(Problem) -> JSONObject {
        body.isEmpty ? JSONObject(documents: [:]) : try object(allowing: names)
    }

    /// The body as a JSON object with none but the members named.
    /// - Throws: 400, naming what is wrong.
    package func object(allowing names: Set<String>) throws(Problem) -> JSONObject {
        if let encoding = list("content-encoding"), encoding.lowercased() != "identity" {
            throw .unsupportedMedia("the body is encoded with \(encoding); send it without a content encoding")
        }
        let members: [(key: String, value: JSONText)]?
        do throws(JSONError) {
            var parser = JSONParser<JSONText>(bytes: body)
            members = try parser.members()
        } catch {
            let type = header("content-type")?.prefix { $0 != ";" }.lowercased() ?? ""
            // curl says that all it sends is a form, so the type alone tells nothing.
            let isForm = ["application/x-www-form-urlencoded", "multipart/form-data"].contains(type)
            throw .badRequest(
                (isForm
                    ? "the body is a form, not JSON; send an object such as {\"input\": 1}: "
                    : "the body is not JSON: ")
                    + error.message)
        }
        guard let members else { throw .badRequest("the body is not a JSON object") }
        var documents: [String: JSONText] = [:]
        for (name, document) in members {
            guard names.contains(name) else {
                throw .badRequest("unknown member \(name); valid members: \(names.sorted().joined(separator: ", "))")
            }
            guard documents.updateValue(document, forKey: name) == nil else {
                throw .badRequest("\(name) appears twice in the body")
            }
        }
        return JSONObject(documents: documents)
    }
}

/// The members of a JSON object; a member that is null counts as missing.
package struct JSONObject: Sendable {
    package let documents: [String: JSONText]

    package var values: [String: JSONValue] { documents.compactMapValues { try? JSONValue(parsing: $0.bytes) } }

    package subscript(name: String) -> JSONValue? { documents[name].flatMap { try? JSONValue(parsing: $0.bytes) } }

    /// A member for code that keeps numbers as a `Double`.
    /// - Throws: 400 where that would change one.
    package func value(_ name: String) throws(Problem) -> JSONValue {
        do throws(JSONError) {
            return try (documents[name] ?? .null).value
        } catch {
            throw .badRequest("\(name): \(error.message)")
        }
    }

    package func string(_ name: String) throws(Problem) -> String? {
        switch self[name] {
        case nil, .null?: return nil
        case .string(let text)?: return text
        case _?: throw .badRequest("\(name) is not a string")
        }
    }

    /// An object of strings; nil where the member is missing.
    package func texts(_ name: String) throws(Problem) -> [String: String]? {
        let value = try self.value(name)
        guard value != .null else { return nil }
        guard case .object(let object) = value else {
            throw .badRequest("\(name) is not an object of strings, such as {\"customer\": \"acme\"}")
        }
        var texts: [String: String] = [:]
        for (key, value) in object {
            guard case .string(let text) = value else { throw .badRequest("\(key) in \(name) is not a string") }
            texts[key] = text
        }
        return texts
    }

    /// Nodes by their numbers; nil where the member is missing.
    package func nodes(_ name: String) throws(Problem) -> [NodeID]? {
        guard let value = self[name], value != .null else { return nil }
        guard case .array(let elements) = value else {
            throw .badRequest("\(name) is not a list of node IDs, such as [1, 2, 3]")
        }
        var nodes: [NodeID] = []
        for element in elements {
            guard case .integer(let number) = element, number > 0 else {
                throw .badRequest("\(name) contains \(element.cell), which is not a node ID; IDs are positive integers")
            }
            nodes.append(NodeID(UInt64(number)))
        }
        return nodes
    }

    /// - Throws: 400 also for what is not a whole number from 1 on.
    package func number(_ name: String) throws(Problem) -> UInt64? {
        switch self[name] {
        case nil, .null?: return nil
        case .integer(let number)? where number >= 1: return UInt64(number)
        case _?: throw .badRequest("\(name) must be a positive integer")
        }
    }

    /// - Throws: 400 also for what is not a number from 1 to the type's largest.
    package func version(_ name: String) throws(Problem) -> UInt32? {
        switch self[name] {
        case nil, .null?: return nil
        case .integer(let number)? where number >= 1 && number <= Int64(UInt32.max):
            return UInt32(number)
        case _?: throw .badRequest("\(name) must be an integer from 1 to \(UInt32.max)")
        }
    }
}

extension JSONObject {
    /// How moments may be written, for messages.
    package static let momentForms = "2026-11-22T08:00:00Z, 2026-11-22T09:00+01:00 or 2026-11-22"

    /// - Throws: 400 unless the member is a moment.
    package func moment(_ name: String) throws(Problem) -> Int64 {
        guard let text = try string(name), let time = WallTime(rfc3339: text) else {
            throw .badRequest("\(name) is not a timestamp; use \(Self.momentForms)")
        }
        return time.nanoseconds
    }
}

extension HTTPResponse {
    package static func json(_ value: JSONValue, status: Int = 200) -> HTTPResponse {
        json(value.canonicalBytes, status: status)
    }

    package static func json(_ bytes: [UInt8], status: Int = 200) -> HTTPResponse {
        HTTPResponse(
            status: status, headers: [("Content-Type", "application/json")],
            body: bytes + [UInt8(ascii: "\n")])
    }

    package static func text(_ text: String, contentType: String) -> HTTPResponse {
        HTTPResponse(status: 200, headers: [("Content-Type", contentType)], body: Array(text.utf8))
    }

    package static func problem(_ problem: Problem) -> HTTPResponse {
        var headers = [(name: "Content-Type", value: "application/problem+json")]
        if let seconds = problem.retryAfter {
            headers.append((name: "Retry-After", value: "\(seconds)"))
        }
        if let allowed = problem.allowedMethods { headers.append((name: "Allow", value: allowed)) }
        if let challenge = problem.challenge { headers.append((name: "WWW-Authenticate", value: challenge)) }
        let value = JSONValue.object([
            "type": .string(problem.type), "title": .string(problem.title),
            "status": .integer(Int64(problem.status)), "detail": .string(problem.detail),
        ])
        return HTTPResponse(
            status: problem.status, headers: headers,
            body: value.canonicalBytes + [UInt8(ascii: "\n")])
    }
}

/// "NAME", or "NAME#N": a step by name and occurrence.
package struct StepText {
    package var name: String
    package var occurrence: UInt64

    package init?(_ text: String) {
        guard let mark = text.lastIndex(of: "#"), let number = UInt64(text[text.index(after: mark)...]) else {
            (name, occurrence) = (text, 0)
            if text.isEmpty { return nil }
            return
        }
        (name, occurrence) = (String(text[..<mark]), number)
        if name.isEmpty { return nil }
    }
}

/// "NAME=VALUE".
package struct AttributeText {
    package var name: String
    package var value: String

    package init?(_ text: some StringProtocol) {
        let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, !parts[0].isEmpty else { return nil }
        (name, value) = (String(parts[0]), String(parts[1]))
    }
}
