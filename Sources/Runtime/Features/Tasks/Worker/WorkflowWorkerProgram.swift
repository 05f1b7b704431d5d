import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// `flotilla worker run --workflows`: a `StreamWorker` with its connections, its signals and its probes.
struct WorkflowWorkerProgram: Sendable {
    var worker: TaskWorker
    var code: BodyWorker
    var concurrency: Int
    var reconnectWindow: Duration
    /// The address for probes and metrics.
    var healthAddress: String?
    let connection: WorkerConnection
    /// Set if the worker is part of another program, and leaves signals to it.
    var embedding: WorkerEmbedding?

    /// Opening a worker waits this long for its registration, so that a start can follow at once.
    private static let openingTime: Duration = .seconds(3)

    func run() async throws {
        let stream = StreamWorker(worker, code: code, concurrency: concurrency, transport: connection)
        var front: HTTPFront?
        if let healthAddress {
            front = try await HTTPFront.start(on: healthAddress, loop: code.loop, tls: nil, name: worker.name) {
                Self.respond(to: $0, stream.status, queue: worker.queue)
            }
            front?.open()
            code.logger.info("the worker serves its probes and metrics", ["address": front?.address ?? ""])
        }
        var failure: (any Error)?
        do { try await run(stream) } catch { failure = error }
        await front?.stop()
        if let failure { throw failure }
    }

    private func run(_ stream: StreamWorker) async throws {
        embedding?.worker.withLock { $0 = stream }
        try await withThrowingDiscardingTaskGroup { group in
            defer { group.cancelAll() }
            group.addTask(executorPreference: LoopTaskExecutor(code.loop)) {
                await connection.watch(worker, window: reconnectWindow)
            }
            group.addTask {
                let forever: @Sendable () async throws -> Void = { try await Promise<Void>().wait() }
                if let embedding {
                    try? await embedding.untilStopped(forever)
                } else {
                    try? await TerminationSignals.cancelling(forever)
                }
                stream.close()
            }
            group.addTask {
                let timer = code.loop.promise(
                    stream.firstContact, fulfilledAt: code.loop.now.advanced(by: Self.openingTime), with: ())
                defer { timer.cancel() }
                if (try? await stream.firstContact.wait()) != nil { embedding?.didStart() }
            }
            do {
                try await stream.run()
            } catch let error as CommandError {
                // Released programs expect a refused token when they wait for the worker, and not when they open it.
                stream.firstContact.fulfill(())
                throw error
            }
        }
    }

    static func respond(to request: HTTPRequest, _ status: StreamWorker.Status, queue: String) -> HTTPResponse {
        switch request.path {
        case "/health/live" where !status.isStalled: return .json(.object(["status": "ok"]))
        case "/health", "/health/live", "/health/ready":
            return status.problem.map { .problem(.unavailable($0)) } ?? .json(.object(["status": "ok"]))
        case "/metrics":
            var page = MetricsPage()
            let figures: [(String, MetricsPage.Kind, String, UInt64)] = [
                ("ready", .gauge, "Whether the worker takes runs.", status.problem == nil ? 1 : 0),
                ("running", .gauge, "Runs and queries that the worker executes.", UInt64(status.running)),
                ("concurrency", .gauge, "The most that it executes at a time.", UInt64(status.concurrency)),
                ("executions_total", .counter, "Executions that it has begun.", status.startCount),
                (
                    "adoptions_total", .counter, "Executions that have continued under a new owner.",
                    status.adoptionCount
                ),
            ]
            for (name, kind, help, value) in figures {
                page.family("flotilla_worker_" + name, kind, help, [.init(labels: ["queue": queue], value: "\(value)")])
            }
            return HTTPResponse(
                status: 200, headers: [("Content-Type", "text/plain; version=0.0.4; charset=utf-8")],
                body: Array(page.text.utf8))
        default: return .problem(.notFound("a worker serves /health/live, /health/ready and /metrics"))
        }
    }
}
