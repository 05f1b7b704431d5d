import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct HeaderTests: Deploying {
    private let world = Semantics.World()

    private struct Tracer: WorkflowInterceptor {
        let name: String
        let world: Semantics.World

        func intercept<Result>(_ call: InterceptedCall, next: (InterceptedCall) async throws -> Result) async throws
            -> Result
        {
            var call = call
            call.headers["path", default: ""] += name
            world.add("\(call.kind) \(call.name) \(call.headers["path"] ?? "")")
            return try await next(call)
        }
    }

    @Test("encrypted headers reach steps, children, signals and the next execution")
    func travel() async throws {
        let look: @Sendable (String, WorkflowContext) async throws -> Void = { place, context in
            try await context.step(context.headers["tenant"] ?? "none") { _ in
                world.add("\(place) \(context.headers.values.sorted())")
            }
        }
        let child = Semantics.workflow("child") { context in
            try await look("child of \(context.parentID ?? "")", context)
            try await context.signal("run", Semantics.proceed, 1)
        }
        let parent = Semantics.workflow { context in
            if context.executionNumber == 1 { try await context.continueAsNew(NoInput()) }
            try await context.withHandlers([.on(Semantics.proceed) { try await look("handler \($0)", context) }]) {
                _ = try await context.withHeaders(["user": "bob"]) { try await context.child(child).result() }
                try await context.sleep(for: .seconds(60))
                try await look("parent", context)
            }
        }
        let codec = PayloadCoding([try AESGCMCodec(keys: ["a": [UInt8](repeating: 1, count: 32)], current: "a")])
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.codec = codec }
        try await withSimulation(seed: 1, nodes: 3, workflows: [parent, child], configure: configure) {
            simulation in
            await simulation.advance(by: .seconds(2))
            try await simulation.node(2).withHeaders(["tenant": "acme", "user": "ann"]).start(parent, id: "run")
            await simulation.advance(by: .seconds(30))
            try await simulation.node(3).withHeaders(["user": "cy"]).signal("run", Semantics.proceed, 2)
            #expect(try await simulation.status(after: 40) == .completed)
            let history = try await simulation.node(1).wholeHistory(of: "run")
            #expect(try history.headers?.texts() == ["tenant": "acme", "user": "ann"])
            #expect(try await simulation.node(1).history(of: "run").events.allSatisfy { $0.headers == nil })
        }
        #expect(
            world.effects == [
                #"child of run ["acme", "bob"]"#, #"handler 1 ["acme", "bob"]"#, #"handler 2 ["acme", "cy"]"#,
                #"parent ["acme", "ann"]"#,
            ])
    }

    @Test("interceptors nest around client calls, functions and steps, and a replay repeats no step")
    func interceptors() async throws {
        let workflow = Semantics.workflow { context in
            try await context.step(context.headers["path"] ?? "") { _ in }
            _ = try await context.receive(Semantics.proceed)
        }
        let code = [
            workflow.intercepted(by: Tracer(name: "i", world: world)).intercepted(by: Tracer(name: "o", world: world))
        ]
        try await withSimulation(seed: 1, nodes: 1, workflows: code) { simulation in
            await simulation.advance(by: .seconds(2))
            try await simulation.node(1).intercepted(by: Tracer(name: "c", world: world)).start(workflow, id: "run")
            await simulation.advance(by: .seconds(2))
            #expect(try await check(code, simulation) == [])
        }
        let function = ["workflow subject co", "workflow subject coi"]
        #expect(world.effects == ["start subject c"] + function + ["step coi coio", "step coi coioi"] + function)
    }

    @Test("invalid headers are refused", arguments: [("", 1), ("$own", 1), ("large", 20_000)])
    func invalid(name: String, length: Int) async throws {
        try await play([Semantics.workflow { _ = try await $0.receive(Semantics.proceed) }]) { simulation in
            let client = try simulation.node(1).withHeaders([name: String(repeating: "x", count: length)])
            await #expect(throws: WorkflowError.self) { try await client.signal("run", Semantics.proceed, 1) }
            #expect(try await simulation.status() == .running)
        }
    }

    @Test("an undo step has the headers of its registration")
    func undo() async throws {
        let code = Semantics.workflow { context in
            try await context.compensating { scope in
                await context.withHeaders(["user": "ann"]) {
                    scope.undo("refund") { _ in world.add(context.headers["user"] ?? "nobody") }
                }
                throw Semantics.Declined()
            }
        }
        try await play([code]) { (simulation) throws in #expect(try await simulation.status() == .failed) }
        #expect(world.effects == ["ann"])
    }
}
