import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct StreamTokenTests: Deploying {
    private static let asking = Semantics.workflow { context in
        try await context.emit(try await context.awakeable("approval", as: Bool.self).token)
        _ = try await context.receive(Semantics.proceed)
    }

    private func get(_ target: String, _ simulation: SimulatedCluster, from origin: String = "null") async throws
        -> HTTPResponse
    {
        var access = AccessControl(directory: FakeAccessDirectory())
        access.browsers = BrowserGuard(origins: ["https://Shop.example:443/"])
        var request = try #require(HTTPRequest(method: "GET", target: target, body: []))
        request.headers = [("origin", origin)]
        return await HTTPAPI(node: try simulation.node(1), table: RouteTable(), access: access).respond(to: request)
    }

    @Test("a token reads only the streams of its run, without awakeable tokens, and only allowed pages see them")
    func scope() async throws {
        try await play([Self.asking]) { simulation in
            let node = try simulation.node(1)
            try await simulation.submit(Self.asking, id: "other")
            async let second = node.streamToken(for: "other")
            let path = try await node.streamToken(for: "run").path
            #expect(try await get(second.path, simulation).status == 200)
            let secret = try #require(try await node.stream(of: "run", as: String.self).first { _ in true }).value
            let page = try await get(path, simulation, from: "https://shop.example")
            #expect(page.status == 200 && !page.body.contains(secret.utf8))
            #expect(page.headers.contains { $0 == ("Access-Control-Allow-Origin", "https://shop.example") })
            #expect(try await !get(path, simulation).headers.contains { $0.name == "Access-Control-Allow-Origin" })
            #expect(try await get(path + "?stream=flotilla.summary", simulation).status == 403)
            var longer = path.split(separator: ".")
            longer[2] = Substring(String(Int64.max, radix: 36))
            for wrong in [
                path.replacing("/run/", with: "/other/"), longer.joined(separator: "."), "/v1/workflows/run/stream",
            ] {
                #expect(try await get(wrong, simulation).status == 401)
            }
        }
    }

    @Test("a token ends with its lifetime, its key and its run", arguments: ["lifetime", "key", "run"])
    func end(cause: String) async throws {
        try await play([Self.asking]) { simulation in
            let node = try simulation.node(1)
            let path = try await node.streamToken(for: "run", expiresIn: .seconds(60)).path
            await simulation.advance(by: .seconds(20))
            #expect(try await get(path, simulation).status == 200)
            switch cause {
            case "lifetime": await simulation.advance(by: .seconds(60))
            case "key": for key in try await node.tokens() { #expect(try await node.revokeToken(key.id)) }
            default:
                try await simulation.control("run", .terminate)
                try await node.prune("run")
                try await simulation.submit(Self.asking, id: "run")
            }
            #expect(try await get(path, simulation).status == (cause == "run" ? 409 : 401))
            #expect(try await get(node.streamToken(for: "run").path, simulation).status == 200)
        }
    }

    @Test("a fork cannot take the ID of a pruned run whose earlier executions it would show")
    func forkOverPrunedRun() async throws {
        let workflow = Semantics.workflow { context in
            try await context.step("greet") { _ in try await context.emit("turn \(context.executionNumber)") }
            if context.executionNumber == 1 { try await context.continueAsNew(0) }
        }
        try await play([workflow]) { simulation in
            let node = try simulation.node(1)
            try await simulation.submit(workflow, id: "other")
            await simulation.advance(by: .seconds(2))
            try await node.prune("other")
            let error = await #expect(throws: WorkflowError.self) {
                try await node.fork("run", from: "greet", id: "other")
            }
            #expect(error?.code == .conflict)
            try await node.prune("other~1")
            try await node.fork("run", from: "greet", id: "other")
            #expect(try await node.stream(of: "other", as: String.self).reduce([]) { $0 + [$1.value] } == ["turn 2"])
        }
    }
}
