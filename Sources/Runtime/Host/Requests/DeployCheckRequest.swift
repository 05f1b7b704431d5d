import FlotillaAPI
import FlotillaIO
import FlotillaRuns
import FlotillaSimulation
import FlotillaValues
import FlotillaWorkflows

/// Checks the host's code against the open runs that the HTTP API lists.
struct DeployCheckRequest {
    static let path = "/host/check-deploy"
    private static let progressInterval: Duration = .seconds(5)

    let hello: Hello
    let target: any RequestTarget

    func respond(to request: HostRequest) async throws -> HTTPResponse {
        let options = try FrameOptions(request.body, allowing: ["types", "sample"])
        var checker = try DeployChecker(
            hello.workflows, types: try options.decoded("types", "a list of names"), sample: try options.count("sample")
        )
        let statuses = DeployChecker.statuses.map(\.description).joined(separator: ",")
        var (after, reportedAt) = ("", target.elapsed)
        while true {
            let page = try JSONValue(parsing: try await get("/v1/workflows?status=\(statuses)&limit=1000\(after)"))
            try DeployChecker.checkComplete(unavailable: page["unavailable"]?.elements.compactMap(\.text) ?? [])
            guard case .array(let runs)? = page["workflows"] else { throw Self.foreignAnswer }
            for run in runs {
                guard let id = run["id"]?.text, let name = run["type"]?.text,
                    case .integer(let version)? = run["version"]
                else { throw Self.foreignAnswer }
                try await checker.check(id, WorkflowType(name, version: UInt32(clamping: version))) {
                    try WorkflowHistory(json: try await get(RequestDesk.historyPath + PercentEncoding.encode(id)))
                }
                guard target.elapsed - reportedAt >= Self.progressInterval else { continue }
                reportedAt = target.elapsed
                hello.logger.info("checking open runs", ["done": "\(checker.result.checked + checker.result.skipped)"])
            }
            guard let next = page["next"]?.text else { break }
            after = "&after=" + PercentEncoding.encode(next)
        }
        var members = try JSONText(parsing: try JSONCoding.encode(checker.result)).members
        members["report"] = .string(checker.result.description)
        return .json(JSONText.object(members).bytes)
    }

    private static let foreignAnswer = WorkflowError(.unavailable, "the server's answer is no list of runs")

    private func get(_ path: String) async throws -> [UInt8] {
        let response = try await RequestDesk.respond(to: HostRequest("GET", path), by: target, isIdempotent: true)
        guard response.status != 200 else { return response.body }
        let detail = (try? JSONValue(parsing: response.body))?["detail"]?.text
        throw WorkflowError(
            WorkflowError.Code(rawValue: ErrorJSON.code(of: response)) ?? .unavailable,
            detail ?? "a request failed with status \(response.status)")
    }
}
