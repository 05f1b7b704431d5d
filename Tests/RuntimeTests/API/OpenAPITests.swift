import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("The API's description of itself")
struct OpenAPITests {
    private static let rules = RouteTable.all.routes

    private func ask(
        _ rule: Route, _ query: [(name: String, value: String)] = [], body: String = ""
    ) async -> HTTPResponse {
        let token = TaskToken(workflowID: "a", node: NodeID(1), secret: [UInt8](repeating: 1, count: 16)).text
        let path = rule.path.replacing("{token}", with: token).replacing(/{[a-z]+}/, with: "1")
        var request = HTTPRequest(rule.method, path, body: body)
        request.query = query
        return await HTTPAPI(node: FakeNode(.init(run: FakeNode.run()))).respond(to: request)
    }

    @Test("every route has a description of its own, and what it refers to is there")
    func complete() throws {
        let names = Self.rules.map(\.name)
        #expect(Set(names).count == names.count)
        let document = OpenAPI.document(of: .all)
        let text = String(decoding: document.canonicalBytes, as: UTF8.self)
        for match in text.matches(of: /"#\/components\/([a-z]+)\/([A-Za-z]+)"/) {
            #expect(document["components"]?[String(match.1)]?[String(match.2)] != nil, "\(match.0)")
        }
        let paths = try #require(document["paths"])
        for rule in Self.rules { #expect(paths[rule.path]?[rule.method.lowercased()] != nil, "\(rule.path)") }
    }

    @Test("a route takes the parameters and members that its description has, and no others")
    func parameters() async throws {
        /// Of "unknown member zz; valid members: id, input", or the same for parameters.
        func known(_ response: HTTPResponse) -> Set<String>? {
            guard response.status == 400,
                let line = response.detail.split(separator: "\n").first(where: { $0.contains("zz") })
            else { return nil }
            let list = line.split(separator: #/valid (?:members|parameters): /#, maxSplits: 1).dropFirst().first ?? ""
            return Set(list.split(separator: ", ").map(String.init))
        }
        for rule in Self.rules {
            guard !rule.traits.contains(.former) else { continue }
            let query = known(await ask(rule, [("zz", "1")])) ?? []
            #expect(Set(rule.query.keys.map(Schema.name)) == query, "\(rule.method) \(rule.path)")
            let needed = rule.query.keys.filter { !$0.hasSuffix("?") }.map { (name: $0, value: "1") }
            let body = known(await ask(rule, needed, body: #"{"zz":1}"#))
            #expect(rule.body.map { Set($0.keys.map(Schema.name)) } == body, "\(rule.method) \(rule.path)")
        }
    }

    @Test("answers have the shapes that the description gives them")
    func answers() async throws {
        var seen = 0
        for rule in Self.rules where rule.method == "GET" {
            let response = await ask(rule)
            guard case .json(let schema)? = rule.answers[response.status] else { continue }
            let problem = schema.problem(of: try JSONValue(parsing: response.body), at: rule.path)
            #expect(problem == nil)
            seen += 1
        }
        #expect(seen > 15)
    }
}

extension Schema {
    /// What a value has that does not fit; nil where all does.
    fileprivate func problem(of value: JSONValue, at place: String) -> String? {
        switch (self, value) {
        case (.any, _), (.text, .string), (.moment, .string), (.duration, .string), (.flag, .bool): return nil
        case (.whole, .integer), (.whole, .unsigned), (.count, .integer): return nil
        case (.number, .number), (.number, .integer), (.orNull, .null): return nil
        case (.orNull(let schema), _): return schema.problem(of: value, at: place)
        case (.choice(let texts), .string(let text)) where texts.contains(text): return nil
        case (.named(_, let schema), _): return schema.problem(of: value, at: place)
        case (.list(let schema), .array(let elements)):
            return elements.lazy.compactMap { schema.problem(of: $0, at: place + "[]") }.first
        case (.map(let schema), .object(let members)):
            return members.lazy.compactMap { schema.problem(of: $1, at: "\(place).\($0)") }.first
        case (.members(let schemas), .object(let members)):
            if let missing = schemas.keys.first(where: { !$0.hasSuffix("?") && members[$0] == nil }) {
                return "\(place) lacks \(missing)"
            }
            return members.lazy.compactMap { name, member in
                guard let schema = schemas[name] ?? schemas[name + "?"] else {
                    return "\(place).\(name) is not described"
                }
                return schema.problem(of: member, at: "\(place).\(name)")
            }.first
        default: return "\(place) is \(value)"
        }
    }
}
