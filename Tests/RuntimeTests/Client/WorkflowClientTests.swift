import FlotillaIO
import Testing

@testable import FlotillaClients
@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows

@Suite("The same calls on a node and on a client", .timeLimit(.minutes(2)))
struct WorkflowClientTests {
    enum Kind: CaseIterable { case node, client }

    private func with(_ kind: Kind, _ body: @escaping @Sendable (any WorkflowClient) async throws -> Void) async throws
    {
        try await Shop.run { node, address in
            try await withFlotillaClient([address]) { try await body(kind == .node ? node : $0) }
        }
    }

    @Test("runs are started, described, listed, counted, forked and pruned", arguments: Kind.allCases)
    func runs(kind: Kind) async throws {
        try await with(kind) { fleet in
            let trace = TraceContext(traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
            let run = try await fleet.start(Shop.doubling, id: "a", input: 4, attributes: ["batch": "7"], trace: trace)
            #expect(try await run.result() == 8)
            let description = try await fleet.describe("a")
            #expect(description.output == Array("8".utf8) && description.trace == trace)
            #expect(try await fleet.history(of: "a", limit: 1).next != nil)
            #expect(try await fleet.wholeHistory(of: "a").events.map(\.name) == ["first", "second"])

            let generated = try await fleet.fork("a", from: "second").workflowID
            #expect(try await !fleet.fork("a", from: "second", id: "b").existed)
            for id in [generated, "b"] { #expect(try await fleet.result(of: id, as: Int.self) == 8) }

            let page = try await fleet.list(WorkflowFilter(type: "doubling"), limit: 2)
            #expect(page.runs.map(\.workflowID) == ["a", generated])
            #expect(try await fleet.list(WorkflowFilter(type: "doubling"), after: page.next).runs.count == 1)
            #expect(try await fleet.count(WorkflowFilter(type: "doubling")).byStatus == [.completed: 3])
            #expect(try await fleet.workflowVersions().versions.contains { $0.type == "doubling" })

            try await fleet.prune("a")
            #expect(await thrownCode { try await fleet.describe("a") } == .notFound)
            let nothing = WorkflowRetention(age: nil, count: 0)
            #expect(try await fleet.pruneFinished(keeping: WorkflowRetention(age: .seconds(Int64.max))).count == 0)
            #expect(try await fleet.pruneFinished(keeping: nothing, limit: 1) == (1, true))
            #expect(try await fleet.pruneFinished(keeping: nothing) == (1, false))
        }
    }

    @Test("runs are controlled, and a failure keeps the workflow's own error", arguments: Kind.allCases)
    func controls(kind: Kind) async throws {
        try await with(kind) { fleet in
            for id in ["a", "b"] { try await fleet.start(Shop.basket, id: id) }
            #expect(try await fleet.control("a", .pause, reason: "audit").reason == "audit")
            #expect(try await fleet.control("a", .resume).status != .paused)
            try await fleet.control("a", .cancel)
            #expect(await thrownCode { try await fleet.result(of: "a", as: [Int].self) } == .cancelled)
            #expect(try await fleet.control("b", .terminate).status == .terminated)
            #expect(await thrownCode { try await fleet.control("b", .retry) } == .wrongState)

            let run = try await fleet.start(Shop.failing, id: "c", input: "no money")
            let error = await #expect(throws: WorkflowError.self) { try await run.result() }
            #expect(error?.cause(as: Shop.Declined.self) == Shop.Declined(reason: "no money"))
            #expect(await thrownCode { try await fleet.control("c", .retry) } == nil)
        }
    }

    @Test("signals, streams, checkpoints, updates, queries and awakeables work", arguments: Kind.allCases)
    func messages(kind: Kind) async throws {
        try await with(kind) { fleet in
            let run = try await fleet.start(Shop.basket, id: "basket")
            for _ in 0..<2 { try await fleet.signal("basket", Shop.item, 5, from: ("till", 1)) }
            for value in [6, 6, 0] { try await fleet.signal("basket", Shop.item, value) }
            var emitted: [Int] = []
            for try await element in fleet.stream(of: "basket", as: Int.self) { emitted.append(element.value) }
            #expect(try await run.result() == [5, 6, 6] && emitted == [5, 6, 6])
            #expect(try await fleet.checkpoints("items", of: "basket", from: 1, limit: 1).next == 2)

            try await fleet.start(Shop.till, id: "till")
            #expect(
                await thrownCode { try await fleet.update("till", Shop.add, 2, updateID: "1", timeout: .zero) }
                    == .timedOut)
            try await fleet.signal("till", Shop.item, 1)
            #expect(try await fleet.update("till", Shop.add, 2, updateID: "1") == 2)
            #expect(await thrownCode { try await fleet.update("till", Shop.add, -1, updateID: "2") } == .rejected)
            #expect(try await fleet.query("till", Shop.total, 10) == 12)

            let token = try await Shop.token(of: "paid", fleet)
            try await fleet.heartbeat(token)
            try await fleet.resolve(token, 3)
            #expect(try await fleet.result(of: "paid", as: String.self) == "3")
            #expect(await thrownCode { try await fleet.reject(token, reason: "late") } == .alreadyCompleted)
            try await fleet.reject(try await Shop.token(of: "unpaid", fleet), throwing: Shop.Declined(reason: ""))
            #expect(try await fleet.result(of: "unpaid", as: String.self).hasSuffix("Declined"))
        }
    }

    @Test("options, queues, newest-first lists and bulk operations work", arguments: Kind.allCases)
    func queuesAndBulk(kind: Kind) async throws {
        try await with(kind) { fleet in
            try await fleet.setQueue("q", WorkflowQueueLimits(concurrency: 0))
            for id in ["a", "b"] { try await fleet.start(Shop.basket, id: id, options: StartOptions(queue: "q")) }
            #expect(try await fleet.queue("q").queued == 2)
            #expect(try await fleet.queues().map(\.name) == ["q"])
            let filter = WorkflowFilter(type: "basket")
            #expect(try await fleet.list(filter, order: .newest).runs.map(\.workflowID) == ["b", "a"])

            let request = BulkRequest(.terminate, filter)
            #expect(try await fleet.bulk.count(request).total == 2)
            let operation = try await fleet.bulk.start(request)
            #expect(try await fleet.bulk.wait(for: operation.id).done == 2)
            #expect(try await fleet.bulk.list().operations.map(\.id) == [operation.id])
            try await fleet.deleteQueue("q", force: true)

            let run = try await fleet.signalWithStart(Shop.basket, id: "c", input: NoInput(), signal: Shop.item, 0)
            #expect(try await run.result() == [])
        }
    }

    @Test("schedules and objects work", arguments: Kind.allCases)
    func schedulesAndObjects(kind: Kind) async throws {
        try await with(kind) { fleet in
            let schedule = Schedule("doubling", everySeconds: 86_400, input: .object(["a": .null, "b": .number(0.1)]))
            #expect(try await fleet.createSchedule("daily", schedule).schedule == schedule)
            #expect(try await fleet.changeSchedule("daily", .pause(note: "holiday")).isPaused)
            #expect(try await fleet.schedule("daily").note == "holiday")
            #expect(try await fleet.schedules().map(\.name) == ["daily"])
            try await fleet.deleteSchedule("daily")
            #expect(await thrownCode { try await fleet.schedule("daily") } == .notFound)

            #expect(try await fleet.state(of: Shop.counter, "k") == nil)
            for _ in 0..<2 { #expect(try await fleet.call(Shop.counter, "k", Shop.increment, 2, callID: "1") == 2) }
            #expect(try await fleet.call(Shop.counter, "k", Shop.increment, 3) == 5)
            #expect(try await fleet.state(of: Shop.counter, "k") == 5)
        }
    }

    @Test("cancellation ends a wait for a result, an update or a stream, and the run goes on", arguments: Kind.allCases)
    func cancellation(kind: Kind) async throws {
        try await with(kind) { fleet in
            try await fleet.start(Shop.till, id: "till")
            let waits: [Task<Void, any Error>] = [
                Task { _ = try await fleet.result(of: "till", as: Int.self) },
                Task { for try await _ in fleet.stream(of: "till", as: Int.self) {} },
                Task { _ = try await fleet.update("till", Shop.add, 2, updateID: "1") },
            ]
            while try await !fleet.history(of: "till").events.contains(where: { $0.name == "update/add" }) {}
            for wait in waits {
                wait.cancel()
                await #expect(throws: CancellationError.self) { try await wait.value }
            }
            try await fleet.signal("till", Shop.item, 1)
            #expect(try await fleet.update("till", Shop.add, 3, updateID: "2") == 5)
        }
    }
}
