package import FlotillaIO
import FlotillaValues

/// A request that has passed the gate, as a route's handler sees it.
package struct Call: Sendable {
    package let request: HTTPRequest
    /// Has only members of the route's schema. It is empty if the route parses the body itself.
    package let body: JSONObject
    let api: HTTPAPI
    private let arguments: [String]

    /// Validates a request against its route.
    /// - Throws: 400 for input that the route would ignore or misread; 403 for a reserved ID.
    init(_ request: HTTPRequest, _ route: Route, _ api: HTTPAPI) throws(Problem) {
        (self.request, self.api) = (request, api)
        arguments = route.arguments(in: request.segments)
        try route.checkQuery(of: request)
        if let subject = arguments.first { try route.checkSubject(subject) }
        let isRequired = route.traits.contains(.needsBody) || route.body?.keys.contains { !$0.hasSuffix("?") } == true
        guard route.body != nil, !route.traits.contains(.parsesBody), isRequired || !request.body.isEmpty else {
            body = JSONObject(documents: [:])
            return
        }
        // A low input limit must not restrict other members, such as attributes.
        body = JSONObject(
            documents: try request.object(route.members).documents,
            valueBytesMax: max(api.inputBytesMax, WorkflowLimits.messageBytesMax))
    }

    package var node: any NodeOperations { api.node }

    /// The path's parameters, from 0.
    package subscript(index: Int) -> String { arguments[index] }

    package var namespace: String {
        get throws(Problem) { try body.string("namespace") ?? request.text("namespace") ?? HTTPAPI.namespaceDefault }
    }

    /// The page size.
    package var limit: Int {
        get throws(Problem) { try request.number("limit", in: 1...HTTPAPI.listLimitMax) ?? HTTPAPI.listLimitDefault }
    }

    /// How long the request may wait for something to happen.
    package func wait(default usual: Duration) throws(Problem) -> Duration {
        min(try request.duration("wait") ?? usual, HTTPAPI.resultWaitMax)
    }
}

extension Route {
    /// A misspelled, repeated or empty filter must not select more than the caller meant.
    package func checkQuery(of request: HTTPRequest) throws(Problem) {
        guard !traits.contains(.ignoresQuery) else { return }
        for (name, value) in request.query {
            guard let schema = parameters[name] else {
                let known = parameters.keys.sorted().joined(separator: ", ")
                throw .badRequest(
                    "unknown query parameter \(name); "
                        + (known.isEmpty ? "this path has no parameters" : "valid parameters: \(known)"))
            }
            if case .list = schema { continue }
            guard value == request.query(name) else { throw .badRequest("\(name) appears twice in the query") }
            // Elsewhere an empty parameter counts as missing, because forms send those.
            if value.isEmpty, refusesEmptyParameters, name != "after", name != "namespace" {
                throw .badRequest("\(name) is empty: give it a value, or omit it to select everything")
            }
        }
    }
}

extension HTTPRequest {
    /// Empty segments are dropped, so /v1/jobs//retry would otherwise retry all jobs.
    /// - Throws: 400 if the path has an empty segment between two others.
    package func checkPath() throws(Problem) {
        var rest = Array(path.utf8)[...]
        // Doubled slashes at the start come from base URLs that end in one.
        let joined = segments.joined(separator: "/").utf8
        while !rest.starts(with: joined), rest.first == UInt8(ascii: "/") { rest.removeFirst() }
        guard !rest.starts(with: joined) else { return }
        throw .badRequest("the path \(path) has an empty segment: an ID or a name is missing")
    }
}
