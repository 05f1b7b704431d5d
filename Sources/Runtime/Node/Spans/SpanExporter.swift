import FlotillaFeatures
import FlotillaIO
import FlotillaRaft
import FlotillaValues
import FlotillaWorkflows

/// Sends spans to an OpenTelemetry collector in batches: OTLP over HTTP, as JSON
/// (https://opentelemetry.io/docs/specs/otlp/#otlphttp).
///
/// What the collector does not take now waits in memory and is sent again. A collector that is slow or away holds nobody up.
final class SpanExporter: SpanSink {
    /// Spans that may wait; further ones are left out, and counted.
    static let waitingMax = 8_192
    /// Spans in a request. So many are sent at once, fewer after an interval.
    static let batchMax = 512
    static let intervalDefault: Duration = .seconds(5)
    private static let requestTimeout: Duration = .seconds(10)
    private static let pauseMax: Duration = .seconds(60)
    /// Of why something failed: bounds what waits, and a request.
    private static let reasonBytesMax = 1_024
    /// How long a node that ends waits for the collector.
    private static let patience: Duration = .seconds(3)

    private struct State {
        var waiting: [WorkflowSpan] = []
        var omitted = 0
        var work: Task<Void, Never>?
    }

    private let url: String
    private let node: UInt64
    /// Whom the configuration names as well.
    private let other: (any SpanSink)?
    private let sender: any HTTPSender
    private let loop: any Loop
    private let logger: FlotillaLogger
    private let state = Lock(State())
    /// Rung when something is to be sent; a sender at work needs to hear it once.
    private let (bells, bell) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// - Parameter collector: such as "http://collector:4318".
    init(
        collector: String, node: UInt64, other: (any SpanSink)?, sender: any HTTPSender, loop: any Loop,
        logger: FlotillaLogger
    ) {
        url = collector + (collector.hasSuffix("/") ? "" : "/") + "v1/traces"
        (self.node, self.other, self.sender, self.loop, self.logger) = (node, other, sender, loop, logger)
    }

    /// Nil for a node without a collector, or in surroundings that have no way out.
    convenience init?(_ configuration: NodeConfiguration, _ environment: NodeEnvironment) {
        guard let collector = configuration.collector else { return nil }
        guard let sender = environment.spanSender else {
            configuration.logger.warning("spans are not exported: the node's environment cannot send them")
            return nil
        }
        self.init(
            collector: collector, node: configuration.id.rawValue, other: configuration.spans, sender: sender,
            loop: environment.loop, logger: configuration.logger)
    }

    func record(_ span: WorkflowSpan) {
        other?.record(span)
        var span = span
        if let reason = span.failure?.message.utf8, reason.count > Self.reasonBytesMax {
            span.failure?.message = String(decoding: reason.prefix(Self.reasonBytesMax), as: UTF8.self)
        }
        let isBatch = state.withLock { [span] state in
            guard state.waiting.count < Self.waitingMax else {
                state.omitted += 1
                return false
            }
            state.waiting.append(span)
            return state.waiting.count % Self.batchMax == 0
        }
        if isBatch { bell.yield() }
    }

    /// Sends from now on, until `finish()`.
    func start(every interval: Duration = intervalDefault) {
        let clock = Task { [loop, bell] in
            while (try? await loop.sleep(until: loop.now.advanced(by: interval))) != nil { bell.yield() }
        }
        let work = Task {
            var delivery = Delivery()
            for await _ in bells { await send(&delivery, Self.requestTimeout) }
            clock.cancel()
            await clock.value
            delivery.pausesUntil = loop.now
            await send(&delivery, Self.requestTimeout)
        }
        state.withLock { $0.work = work }
    }

    /// Sends what is left, within a few seconds; also in a task that is cancelled, as a node's is at its end.
    func finish(within patience: Duration = patience) async {
        bell.finish()
        guard let work = state.withLock({ $0.work }) else { return }
        let limit = Task { [loop] in
            guard (try? await loop.sleep(until: loop.now.advanced(by: patience))) != nil else { return }
            work.cancel()
        }
        await work.value
        limit.cancel()
        await limit.value
    }

    // MARK: Sending

    /// How it went so far.
    private struct Delivery {
        var pausesUntil = MonotonicTime(nanoseconds: 0)
        var backoff = Backoff(upTo: SpanExporter.pauseMax)
        /// Empty while all is well. Logged when it changes, not each time.
        var problem = ""
    }

    private enum Outcome {
        case taken
        /// Sending it again would not help.
        case refused(String)
        case later(String, pause: Duration)
    }

    /// Batch after batch, until nothing is left or the collector wants to be left alone.
    private func send(_ delivery: inout Delivery, _ timeout: Duration) async {
        while loop.now >= delivery.pausesUntil, !Task.isCancelled {
            let batch = state.withLock { Array($0.waiting.prefix(Self.batchMax)) }
            guard !batch.isEmpty else { return }
            let problem: String
            switch await send(batch, timeout) {
            case .taken: problem = ""
            case .refused(let reason): problem = reason
            case .later(let reason, let pause):
                var generator = SystemRandomNumberGenerator()
                delivery.pausesUntil = loop.now.advanced(by: max(pause, delivery.backoff.next(using: &generator)))
                return note(reason, &delivery)
            }
            delivery.backoff = Backoff(upTo: Self.pauseMax)
            let omitted = state.withLock { state in
                state.waiting.removeFirst(batch.count)
                defer { state.omitted = 0 }
                return state.omitted
            }
            if omitted > 0 {
                logger.warning("the collector was too slow; spans were dropped", ["spans": "\(omitted)"])
            }
            note(problem, &delivery)
        }
    }

    private func note(_ problem: String, _ delivery: inout Delivery) {
        guard problem != delivery.problem else { return }
        delivery.problem = problem
        // Without a password that may be in it.
        let url = (try? OutgoingURL(url))?.origin ?? ""
        if problem.isEmpty {
            logger.info("the collector accepts spans again", ["url": url])
        } else {
            logger.warning("the collector does not accept spans", ["url": url, "reason": problem])
        }
    }

    private func send(_ batch: [WorkflowSpan], _ timeout: Duration) async -> Outcome {
        var request = OutgoingRequest(url)
        request.headers = [("Content-Type", "application/json")]
        request.body = SpanJSON.request(batch, node: node).canonicalBytes
        (request.timeout, request.connectTimeout) = (timeout, timeout)
        let answer: OutgoingAnswer
        do throws(OutgoingError) {
            answer = try await sender.send(request)
        } catch {
            return error.code == .invalidRequest ? .refused(error.message) : .later(error.message, pause: .zero)
        }
        switch answer.status {
        case 200..<300: return SpanJSON.refusal(answer.body).map(Outcome.refused) ?? .taken
        case 429, 502, 503, 504:
            let pause = answer.header("retry-after").flatMap { RetryAfter.pause($0, now: loop.wallNow) }
            return .later("it responded with \(answer.status)", pause: pause ?? .zero)
        default:
            return .refused(
                "it responded with \(answer.status): \(String(decoding: answer.body.prefix(200), as: UTF8.self))")
        }
    }
}
