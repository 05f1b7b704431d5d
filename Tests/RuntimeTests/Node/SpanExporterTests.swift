import FlotillaIO
import Testing

@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows

/// A stand-in for a collector: it remembers what it is sent, and answers what the test says.
private final class StandInCollector: HTTPSender {
    fileprivate let answers: Lock<[OutgoingAnswer]>
    private let received = Lock<[JSONValue]>([])

    /// - Parameter answers: one after the other; then 200.
    init(_ answers: [OutgoingAnswer] = []) { self.answers = Lock(answers) }

    func send(_ request: OutgoingRequest) async throws(OutgoingError) -> OutgoingAnswer { answer(request.body) }

    func answer(_ body: [UInt8]) -> OutgoingAnswer {
        let answer = answers.withLock { $0.isEmpty ? OutgoingAnswer(status: 200) : $0.removeFirst() }
        if answer.status == 200 { received.withLock { $0.append((try? JSONValue(parsing: body)) ?? .null) } }
        return answer
    }

    /// The spans of each request that it took.
    var batches: [[JSONValue]] {
        received.withLock { requests in
            requests.map { request in
                let resource = request["resourceSpans"]?.elements.first
                return resource?["scopeSpans"]?.elements.first?["spans"]?.elements ?? []
            }
        }
    }
}

extension JSONValue {
    /// Of a span; 0 where it is no text with a whole number.
    fileprivate var start: Int64 { self["startTimeUnixNano"]?.text.flatMap { Int64($0) } ?? 0 }

    /// Of a span.
    fileprivate func attribute(_ name: String) -> JSONValue? {
        self["attributes"]?.elements.first { $0["key"] == .string(name) }?["value"]
    }
}

@Suite("Spans for a collector", .timeLimit(.minutes(10)))
struct SpanExporterTests {
    private static let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

    private struct Declined: Error {}

    private static let order = Workflow("order", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
        try await context.step("charge", retry: RetryPolicy(attempts: 2)) { step in
            if step.attempt == 1 { throw Declined() }
            return 5
        }
    }

    @Test("a collector gets a run and its steps over HTTP, the last of them while the node ends")
    func node() async throws {
        let loop = EventLoop(name: "test-collector")
        try loop.start()
        let collector = StandInCollector()
        let places = Lock<Set<String>>([])
        let server = try await HTTPServer.start(on: "127.0.0.1:0", loop: loop) { request in
            places.withLock {
                _ = $0.insert("\(request.method) \(request.path) \(request.header("content-type") ?? "")")
            }
            return HTTPResponse(status: collector.answer(request.body).status)
        }
        let serving = Task { await server.run() }
        var configuration = NodeConfiguration(listen: "127.0.0.1:0", data: .memory)
        configuration.collector = "http://\(server.address)"
        try await withNode(configuration, workflows: [Self.order]) { node async throws in
            let run = try await node.start(
                Self.order, id: "order-17", input: 1, trace: TraceContext(traceparent: Self.parent))
            #expect(try await run.result() == 5)
            while collector.batches.flatMap({ $0 }).count < 3 { try await Task.sleep(for: .milliseconds(20)) }
        }
        serving.cancel()
        await serving.value
        await loop.shutdown()

        #expect(places.withLock { $0 } == ["POST /v1/traces application/json"])
        let spans = collector.batches.flatMap { $0 }
        let run = try #require(spans.first { $0["name"] == "order" })
        let steps = spans.filter { $0["name"] == "charge" }.sorted { $0.start < $1.start }
        #expect(spans.count == 3 && steps.count == 2)
        #expect(run["parentSpanId"] == "00f067aa0ba902b7" && run["status"] == nil)
        #expect(run.attribute("flotilla.workflow.id") == ["stringValue": "order-17"])
        #expect(spans.allSatisfy { $0["traceId"] == "4bf92f3577b34da6a3ce929d0e0e4736" && $0["kind"] == 1 })
        #expect(steps.allSatisfy { $0["parentSpanId"] == run["spanId"] })
        #expect(steps.map { $0.attribute("flotilla.attempt") } == [["intValue": "1"], ["intValue": "2"]])
        #expect(steps.first?["status"]?["code"] == 2 && steps.last?["status"] == nil)
        for span in spans {
            let end = try #require(span["endTimeUnixNano"]?.text.flatMap { Int64($0) })
            #expect(span.start <= end && span.start > 1_700_000_000_000_000_000)
        }
    }

    // MARK: A collector that does not do what it should

    private func span(_ number: Int) -> WorkflowSpan {
        let context = TraceContext(traceparent: Self.parent)!.span(named: "\(number)")
        return WorkflowSpan(
            kind: .step, name: "\(number)", context: context, parentID: "00f067aa0ba902b7", workflowID: "w",
            runID: RunID(high: 1, low: 2), attempt: 1, startedAt: .now, endedAt: .now)
    }

    /// - Returns: what was logged.
    private func export(
        to collector: StandInCollector, every interval: Duration, _ body: (SpanExporter) async throws -> Void
    ) async throws -> [String] {
        let loop = EventLoop(name: "test-spans")
        try loop.start()
        let said = Lock<[String]>([])
        let exporter = SpanExporter(
            collector: "http://collector", node: 1, other: nil, sender: collector, loop: loop,
            logger: FlotillaLogger(level: .info) { _, message, metadata in
                said.withLock { $0.append("\(message) \(metadata)") }
            })
        exporter.start(every: interval)
        try await body(exporter)
        await exporter.finish(within: .seconds(60))
        await loop.shutdown()
        return said.withLock { $0 }
    }

    @Test("spans go in batches, in their order, and none twice")
    func batches() async throws {
        let collector = StandInCollector()
        let said = try await export(to: collector, every: .seconds(3_600)) { exporter in
            for number in 0..<(3 * SpanExporter.batchMax + 7) { exporter.record(span(number)) }
        }
        let batches = collector.batches
        #expect(batches.allSatisfy { (1...SpanExporter.batchMax).contains($0.count) })
        let names = batches.flatMap { $0 }.compactMap { $0["name"]?.text }
        #expect(names == (0..<(3 * SpanExporter.batchMax + 7)).map { "\($0)" } && said.isEmpty)
    }

    @Test("what a collector cannot take now it gets later, and what it refuses is dropped, with its reason in the log")
    func refusals() async throws {
        let busy = OutgoingAnswer(status: 503)
        let wrong = OutgoingAnswer(status: 400, body: Array("no such thing".utf8))
        let collector = StandInCollector([busy, busy, wrong])
        let said = try await export(to: collector, every: .milliseconds(1)) { exporter in
            exporter.record(span(1))
            while collector.isWaiting { try await Task.sleep(for: .milliseconds(1)) }
            exporter.record(span(2))
        }
        #expect(collector.batches.flatMap { $0 }.compactMap { $0["name"]?.text } == ["2"])
        #expect(said.count == 3 && said[0].contains("503") && said[1].contains("400: no such thing"), "\(said)")
        #expect(said.last?.contains("accepts spans again") == true)
    }

    @Test("a span says why something failed, but not at any length, and does not end before it begins")
    func bounds() async throws {
        let collector = StandInCollector()
        _ = try await export(to: collector, every: .seconds(3_600)) { exporter in
            var late = self.span(1)
            late.failure = WorkflowFailure(type: "Late", message: String(repeating: "x", count: 60_000))
            late.endedAt = WallTime(nanoseconds: late.startedAt.nanoseconds - 5_000_000)
            exporter.record(late)
        }
        let span = try #require(collector.batches.first?.first)
        #expect(span["status"]?["message"]?.text == String(repeating: "x", count: 1_024))
        #expect(span["startTimeUnixNano"] == span["endTimeUnixNano"])
    }

    @Test("a collector that is away costs a bounded number of spans, and the log says how many are missing")
    func bound() async throws {
        let collector = StandInCollector([OutgoingAnswer(status: 503, headers: [("Retry-After", "3600")])])
        let said = try await export(to: collector, every: .milliseconds(1)) { exporter in
            exporter.record(span(0))
            while collector.isWaiting { try await Task.sleep(for: .milliseconds(1)) }
            for number in 1..<(SpanExporter.waitingMax + 5) { exporter.record(span(number)) }
        }
        #expect(collector.batches.flatMap { $0 }.count == SpanExporter.waitingMax)
        #expect(said.contains { $0.contains("were dropped") && $0.contains("5") }, "\(said)")
    }
}

extension StandInCollector {
    /// Whether it has answers that nobody has asked for yet.
    var isWaiting: Bool { answers.withLock { !$0.isEmpty } }
}
