import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaClients
@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows

/// Workflows that use every kind of request, and a node that has them.
enum Shop {
    struct Declined: Error, Codable, Equatable { var reason: String }

    static let item = WorkflowSignal<Int>("item")
    static let add = WorkflowUpdate<Int, Int>("add")
    static let total = WorkflowQuery<Int, Int>("total")
    static let increment = ObjectMethod<Int, Int>("increment")

    static let doubling = Workflow("doubling", version: 1) {
        (input: Int, context: WorkflowContext) async throws -> Int in
        let half = try await context.step("first") { _ in input }
        return try await context.step("second") { _ in half * 2 }
    }

    /// Collects and emits signals until it gets 0.
    static let basket = Workflow("basket", version: 1) { (_: NoInput, context: WorkflowContext) async throws in
        var items: [Int] = []
        while case let value = try await context.receive(item), value != 0 {
            items.append(value)
            try await context.checkpoint("items", items)
            try await context.emit(value)
        }
        return items
    }

    /// Adds up updates after its first signal, and rejects negative ones.
    static let till = Workflow("till", version: 1) { (_: NoInput, context: WorkflowContext) async throws -> Int in
        let sum = context.variable(0)
        context.answer(total) { sum.value + $0 }
        _ = try await context.receive(item)
        while true {
            let request = try await context.receive(add)
            guard request.input >= 0 else {
                try await request.reject("negative")
                continue
            }
            sum.update { $0 += request.input }
            try await request.reply(sum.value)
        }
    }

    /// Records its token in every place that can hold one, and waits for it.
    static let callback = Workflow("callback", version: 1) { (_: NoInput, context: WorkflowContext) async throws in
        let awakeable = try await context.awakeable("paid", as: Int.self, within: nil, heartbeat: .hours(1))
        _ = try await context.step("link") { _ in "https://shop.example/\(awakeable.token)" }
        try await context.checkpoint("token", awakeable.token)
        try await context.emit(awakeable.token)
        do {
            return "\(try await awakeable.value())"
        } catch let error as WorkflowError where error.code == .rejected {
            return error.failure?.type ?? ""
        }
    }

    static let failing = Workflow("failing", version: 1) { (why: String, _: WorkflowContext) async throws -> Int in
        throw Declined(reason: why)
    }

    static let counter = DurableObject("counter", version: 1, initial: 0).on(increment) { (count: inout Int, by: Int) in
        count += by
        return count
    }

    static var configuration: NodeConfiguration {
        var configuration = NodeConfiguration(listen: "127.0.0.1:0", data: .memory)
        configuration.clients = "127.0.0.1:0"
        return configuration
    }

    static func run(
        _ configuration: NodeConfiguration = configuration,
        _ body: @escaping @Sendable (Node, _ address: String) async throws -> Void
    ) async throws {
        try await withNode(configuration, workflows: [doubling, basket, till, callback, failing, counter]) {
            node async throws in
            try await body(node, try #require(try await node.clientAddress()))
        }
    }

    /// Starts a run of `callback`, and returns its token.
    static func token(of id: String, _ client: some WorkflowClient) async throws -> String {
        try await client.start(callback, id: id)
        var values = client.stream(of: id, as: String.self).makeAsyncIterator()
        return try #require(try await values.next()).value
    }
}

/// The code of the `WorkflowError` that `body` throws; nil if it throws none.
func thrownCode(of body: () async throws -> some Any) async -> WorkflowError.Code? {
    do { _ = try await body() } catch { return (error as? WorkflowError)?.code }
    return nil
}

/// Runs a client port whose requests `body` takes and answers itself.
func withRelay(_ body: (ClientServer, _ address: String, AsyncStream<ClientCall>) async throws -> Void) async throws {
    let loop = EventLoop(name: "relay")
    try loop.start()
    let (calls, continuation) = AsyncStream<ClientCall>.makeStream()
    let (server, address) = try await ClientServer.start(
        on: "127.0.0.1:0", loop: loop, network: TCPNetwork(), node: NodeID(7), cluster: 9
    ) { continuation.yield($0) }
    var failure: (any Error)?
    do { try await body(server, address, calls) } catch { failure = error }
    await server.stop()
    await loop.shutdown()
    if let failure { throw failure }
}
