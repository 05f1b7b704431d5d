import FlotillaAPI
import FlotillaIO
import FlotillaRuns
import FlotillaSimulation
import FlotillaValues
import FlotillaWorkflows

/// The host checks its code against recorded histories, without a node.
struct ReplayRole: HostRole, RequestTarget {
    let workflows: [WorkflowDefinition]

    var target: any RequestTarget { self }

    func run(_ session: HostSession) async throws {
        session.pipe.send(Frame(kind: .ready, options: Array("{}".utf8)))
        try await Promise<Void>().wait()
    }

    /// Takes a history, and responds with how the code differs from it.
    func respond(to request: HostRequest) async throws -> HTTPResponse {
        guard request.target == "/host/replay" else { throw FrameOptions.invalid("this handle only replays histories") }
        let history = try WorkflowHistory(json: request.body)
        let candidates = workflows.filter { $0.name == history.info.type }
        guard !candidates.isEmpty else {
            throw WorkflowError(.unknownWorkflow, "the history is one of '\(history.info.type)', which is not given")
        }
        let own = candidates.first { $0.version == history.info.version }
        // A finished run needs no code, so it may be compared with a later version.
        guard let workflow = own ?? (history.info.status.isFinished ? candidates.max { $0.version < $1.version } : nil)
        else {
            let problem =
                "the run '\(history.info.workflowID)' is open and needs version \(history.info.version) of "
                + "'\(history.info.type)', which is not given, so a deploy would park it; keep that version registered"
            return .json(.object(["mismatch": .string(problem)]))
        }
        do {
            try await replay(history: history, against: workflow)
            return .json(.object(["mismatch": .null]))
        } catch let mismatch as ReplayMismatch {
            return .json(.object(["mismatch": .string(mismatch.description)]))
        }
    }
}
