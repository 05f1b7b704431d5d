package import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

extension HTTPRequest {
    /// What the request belongs to. A header that is none is ignored, as its specification asks for.
    package var trace: TraceContext? {
        header("traceparent").flatMap { TraceContext(traceparent: $0, tracestate: list("tracestate") ?? "") }
    }

    /// The preference (RFC 7240) of a client that wants recorded values as they were written, and not in canonical form.
    package static let verbatimHeader = (name: "prefer", value: "verbatim-json")

    var prefersVerbatim: Bool {
        list(Self.verbatimHeader.name)?.split(whereSeparator: { $0 == "," || $0 == " " })
            .contains { $0.lowercased() == Self.verbatimHeader.value } == true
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

    /// The parameters that `filter` reads.
    package static let filterParameters: [String: Schema] = [
        "status?": .text, "type?": .text, "attribute?": .list(.text), "idPrefix?": .text, "startedFrom?": .moment,
        "startedBefore?": .moment, "since?": .duration, "until?": .duration, "internal?": .bit,
        "version?": .count(Int(UInt32.max)), "build?": .text, "finishedFrom?": .moment, "finishedBefore?": .moment,
        "parent?": .text, "queueKey?": .text, "attributePrefix?": .list(.text), "attributeFrom?": .list(.text),
        "attributeBefore?": .list(.text),
    ]

    /// Which workflows are meant: "attribute" may stand there more than once.
    package func filter() throws(Problem) -> WorkflowFilter {
        var filter = WorkflowFilter(type: text("type"))
        var statuses: [WorkflowStatus] = []
        let flagName = text("status").flatMap { QueueAttribute.flags[$0] }
        for name in text("status")?.split(separator: ",", omittingEmptySubsequences: false) ?? [] where flagName == nil
        {
            guard let status = WorkflowStatus(name: String(name)) else {
                let known = WorkflowStatus.allCases.map(\.description).joined(separator: ", ")
                throw .badRequest("status=\(name): expected one of \(known), or only queued or timed-out")
            }
            if !statuses.contains(status) { statuses.append(status) }
        }
        // Nodes of every version understand a single status.
        if statuses.count > 1 { filter.statuses = statuses } else { filter.status = statuses.first }
        (filter.since, filter.until) = (try age("since"), try age("until"))
        if text("internal") != nil { filter.excludesInternal = try !flag("internal") }
        filter.idPrefix = text("idPrefix")
        (filter.version, filter.build) = (try number("version", in: 1...UInt32.max), text("build"))
        filter.attributes = try attributes()
        if let flagName, filter.attributes.updateValue("true", forKey: flagName) ?? "true" != "true" {
            throw .badRequest("the attribute \(flagName) contradicts the status")
        }
        filter.startedFrom = try moment("startedFrom")
        filter.startedBefore = try moment("startedBefore")
        (filter.finishedFrom, filter.finishedBefore) = (try moment("finishedFrom"), try moment("finishedBefore"))
        (filter.parent, filter.queueKey) = (text("parent"), text("queueKey"))
        func conditions(_ parameter: String) throws(Problem) -> [String: String]? {
            let found = try attributes(parameter)
            return found.isEmpty ? nil : found
        }
        filter.attributePrefixes = try conditions("attributePrefix")
        filter.attributesFrom = try conditions("attributeFrom")
        filter.attributesBefore = try conditions("attributeBefore")
        return filter
    }

    /// The attributes that a parameter names, however often it stands there.
    package func attributes(_ parameter: String = "attribute") throws(Problem) -> [String: String] {
        var attributes: [String: String] = [:]
        for text in query.filter({ $0.name == parameter }).map(\.value) {
            guard let attribute = AttributeText(text) else {
                throw .badRequest("\(parameter)=\(text): expected \(parameter)=NAME=VALUE")
            }
            guard attributes.updateValue(attribute.value, forKey: attribute.name) ?? attribute.value == attribute.value
            else {
                throw .badRequest("the attribute \(attribute.name) appears twice in the query, with different values")
            }
        }
        return attributes
    }

    private func moment(_ name: String) throws(Problem) -> Int64? {
        guard let text = text(name) else { return nil }
        guard let time = WallTime(rfc3339: text) else {
            throw .badRequest("\(name)=\(text) is not a timestamp; use \(JSONObject.momentForms), from 1678 to 2261")
        }
        return time.nanoseconds
    }

    /// The body as a JSON object. A member that is null counts as missing, unless it may be any JSON value.
    /// - Parameter schema: the allowed members; nil allows any.
    /// - Throws: 400, naming what is wrong; 413 for too many values.
    package func object(_ schema: [String: Schema]?) throws(Problem) -> JSONObject {
        if let encoding = list("content-encoding"), encoding.lowercased() != "identity" {
            throw .unsupportedMedia("the body is encoded with \(encoding); send it without a content encoding")
        }
        if body.count > JSONSize.valuesMax, JSONSize.values(in: body, depthMax: 1) > JSONSize.valuesMax {
            throw .tooLarge("the body has more than \(JSONSize.valuesMax) members")
        }
        let members: [(key: String, value: JSONText)]?
        do throws(JSONError) {
            members = try JSONText.members(of: body)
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
        if body.count > JSONSize.valuesMax, JSONSize.values(in: body) > JSONSize.valuesMax {
            try BodySize.check(members, schema ?? [:])
        }
        var documents: [String: JSONText] = [:]
        for (name, document) in members {
            if let schema, schema[name] == nil {
                let known = schema.keys.sorted().joined(separator: ", ")
                throw .badRequest("unknown member \(name); valid members: \(known)")
            }
            guard documents.updateValue(document, forKey: name) == nil else {
                throw .badRequest("\(name) appears twice in the body")
            }
        }
        let object = JSONObject(documents: documents.filter { $0.value != .null || schema?[$0.key] ?? .any == .any })
        if case .newRunID? = schema?["id"], let id = try object.string("id") {
            do { try InternalID.checkNew(id) } catch { throw Problem(describing: error) }
        }
        return object
    }
}

extension HTTPResponse {
    package static let done = HTTPResponse(status: 204)

    package func with(_ header: String, _ value: String) -> HTTPResponse {
        var response = self
        response.headers.append((header, value))
        return response
    }

    /// The same response with the `Location` of a resource.
    package func located(_ collection: String, _ name: String) -> HTTPResponse {
        with("Location", collection + "/" + PercentEncoding.encode(name))
    }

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
        var members: [String: JSONText] = [
            "type": .string(problem.type), "title": .string(problem.title),
            "status": .integer(Int64(problem.status)), "detail": .string(problem.detail),
        ]
        members["code"] = problem.code.map(JSONText.string)
        members["failure"] = problem.failure.map(WorkflowJSON.value)
        return HTTPResponse(
            status: problem.status, headers: headers, body: JSONText.object(members).bytes + [UInt8(ascii: "\n")])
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
