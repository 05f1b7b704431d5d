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
        guard
            let workflow = candidates.first(where: { $0.version == history.info.version })
                ?? candidates.max(by: { $0.version < $1.version })
        else {
            throw WorkflowError(.unknownWorkflow, "the history is one of '\(history.info.type)', which is not given")
        }
        do {
            try await replay(history: history, against: workflow)
            return .json(.object(["mismatch": .null]))
        } catch let mismatch as ReplayMismatch {
            return .json(.object(["mismatch": .string(mismatch.description)]))
        }
    }
}
