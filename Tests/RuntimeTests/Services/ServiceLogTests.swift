import FlotillaRaft
import Testing

@testable import FlotillaFleet
@testable import FlotillaServices
@testable import FlotillaValues

@Suite("Logs of services")
struct ServiceLogTests {
    /// Their clocks stand still, and differ.
    private let buffers = [ServiceLogBuffer { 1_000 }, ServiceLogBuffer { 5 }]

    private func add(_ text: String, on node: Int, to service: String = "a") {
        let instance = ServiceInstance(
            number: UInt64(node), service: service, revision: 1, node: NodeID(UInt64(node)), reason: "")
        buffers[node - 1].add(text, of: instance)
    }

    private func read(
        _ service: String = "a", instance: UInt64? = nil, limit: Int = 10_000, after: String? = nil, down: UInt64 = 0
    ) async throws -> ServiceLog {
        try await ServiceLogQuery(service, instance: instance, limit: limit, after: after).run(on: [
            NodeID(1), NodeID(2),
        ]) { request, node in
            guard node.rawValue != down else { throw WorkflowError(.unavailable, "down") }
            return buffers[Int(node.rawValue) - 1].read(request)
        }
    }

    @Test("a cursor returns every later line once, also after a node did not respond")
    func following() async throws {
        for number in 0..<6 { add("old \(number)", on: 1 + number % 2) }
        var page = try await read(limit: 2)
        #expect(page.lines.map(\.text) == ["old 2", "old 4"])
        #expect(try await read(instance: 2).lines.map(\.text) == ["old 1", "old 3", "old 5"])
        for number in 0..<10 { add("\(number)", on: 1 + number % 2) }
        var seen: [String] = []
        for down: UInt64 in [2, 0, 1, 0, 0] {
            page = try await read(limit: 3, after: page.cursor, down: down)
            #expect(page.missingNodes == (down == 0 ? [] : [down]) && !page.hasGap)
            seen += page.lines.map(\.text)
        }
        #expect(seen.sorted() == (0..<10).map { "\($0)" })
    }

    @Test("memory is bounded for a service and for a node, and a follower is told once of discarded lines")
    func bounds() async throws {
        let (cursor, text) = (try await read().cursor, String(repeating: "x", count: 10_000))
        add("quiet", on: 1, to: "b")
        for _ in 0..<200 { add(text, on: 1) }
        let page = try await read(after: cursor)
        #expect(page.hasGap && (50...64).contains(page.lines.count))
        #expect(try await !read(after: page.cursor).hasGap)
        #expect(try await read("b").lines.count == 1)
        for service in 0..<100 { for _ in 0..<70 { add(text, on: 1, to: "\(service)") } }
        var bytes = 0
        for service in 0..<100 { bytes += try await read("\(service)").lines.reduce(0) { $0 + $1.text.utf8.count } }
        #expect(bytes <= ServiceLogBuffer.bytesMax)
        buffers[0].keep { $0 == "b" }
        #expect(try await read().lines.isEmpty)
    }

    @Test("an invalid cursor or limit is rejected")
    func invalid() async {
        for cursor in ["x", "1-", "1-2-3", "1-99999999999999999999"] {
            await #expect(throws: WorkflowError.self) { try await read(after: cursor) }
        }
        await #expect(throws: WorkflowError.self) { try await read(limit: 0) }
    }
}
