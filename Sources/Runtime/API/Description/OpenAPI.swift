package import FlotillaValues

/// The description of all routes that `GET /openapi.json` answers: https://spec.openapis.org/oas/v3.1.0
package enum OpenAPI {
    package static func document(of table: RouteTable) -> JSONValue {
        var paths: [String: [String: JSONValue]] = [:]
        var schemas: [String: Schema] = [:]
        Schema.problem.addNamed(to: &schemas)
        for route in table.routes {
            paths[route.path, default: [:]][route.method.lowercased()] = operation(route)
            for schema in Array(route.query.values) + route.members.values { schema.addNamed(to: &schemas) }
            for answer in route.answers.values {
                if case .json(let schema) = answer { schema.addNamed(to: &schemas) }
                if case .jsonOrEvents(let schema) = answer { schema.addNamed(to: &schemas) }
            }
        }
        return [
            "openapi": "3.1.0",
            "info": [
                "title": "Flotilla", "version": .string(FlotillaVersion.current),
                "description": "Any node can serve any request.",
            ],
            "paths": .object(paths.mapValues(JSONValue.object)),
            "components": [
                "schemas": .object(schemas.mapValues { $0.json() }),
                "responses": [
                    "Problem": problem("application/problem+json", .problem),
                    "FormerProblem": problem("application/json", ["error": .text, "type?": .text]),
                ],
                "securitySchemes": ["token": ["type": "http", "scheme": "bearer"]],
            ],
        ]
    }

    private static func problem(_ type: String, _ schema: Schema) -> JSONValue {
        [
            "description": "The cause of the error, and its remedy.",
            "content": .object([type: ["schema": schema.json()]]),
        ]
    }

    private static func operation(_ route: Route) -> JSONValue {
        let problem = JSONValue.string(
            "#/components/responses/" + (route.traits.contains(.former) ? "FormerProblem" : "Problem"))
        var responses = errors(of: route).mapValues { JSONValue.object(["$ref": problem, "description": .string($0)]) }
        if route.need.isGuarded {
            // The same for all routes: they are not asked yet.
            let refused: JSONValue = "#/components/responses/Problem"
            responses["401"] = ["$ref": refused, "description": "A token or a client certificate is required."]
            responses["403"] = ["$ref": refused, "description": "The caller's role does not allow the request."]
        }
        for (status, answer) in route.answers { responses["\(status)"] = response(answer) }
        var operation: [String: JSONValue] = [
            "operationId": .string(route.name), "summary": .string(route.summary),
            "description": .string("For \(route.need)."), "responses": .object(responses),
        ]
        var parameters = route.pathParameters.map { parameter($0, in: "path", .text) }
        for (name, schema) in route.query.sorted(by: { $0.key < $1.key }) {
            parameters.append(parameter(name, in: "query", schema))
        }
        if !parameters.isEmpty { operation["parameters"] = .array(parameters) }
        if let body = route.body, !body.isEmpty {
            operation["requestBody"] = [
                "required": .bool(route.traits.contains(.needsBody) || body.keys.contains { !$0.hasSuffix("?") }),
                "content": [
                    "application/json": ["schema": Schema.members(body).json(isClosed: !route.traits.contains(.former))]
                ],
            ]
        }
        // Without certificates nobody has to say who they are.
        if route.need.isGuarded { operation["security"] = [["token": []], .object([:])] }
        return .object(operation)
    }

    /// What may be wrong, by status.
    private static func errors(of route: Route) -> [String: String] {
        var errors = [
            "400": "The request is invalid.", "default": "Any other error. The response says whether to retry.",
        ]
        if !route.pathParameters.isEmpty { errors["404"] = "The resource does not exist." }
        return errors
    }

    private static func parameter(_ key: String, in place: String, _ schema: Schema) -> JSONValue {
        [
            "name": .string(Schema.name(key)), "in": .string(place), "required": .bool(!key.hasSuffix("?")),
            "schema": schema.json(),
        ]
    }

    private static func response(_ answer: Route.Answer) -> JSONValue {
        switch answer {
        case .nothing: ["description": "Done."]
        case .json(let schema):
            ["description": "The response.", "content": ["application/json": ["schema": schema.json()]]]
        case .jsonOrEvents(let schema):
            [
                "description": "The response.",
                "content": [
                    "application/json": ["schema": schema.json()], "text/event-stream": ["schema": ["type": "string"]],
                ],
            ]
        case .text(let types):
            [
                "description": "The response.",
                "content": .object(
                    Dictionary(uniqueKeysWithValues: types.map { ($0, ["schema": ["type": "string"]]) })),
            ]
        }
    }
}
