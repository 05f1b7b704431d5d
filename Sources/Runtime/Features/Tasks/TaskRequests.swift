import FlotillaAPI
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

// What nodes ask each other about tasks; names and members stay for ever.

/// A question about tasks, which any node answers.
protocol TaskRequest: RemoteRequest {
    func perform(on exchange: NodeTasks) async throws -> Reply
}

/// Tells the keeper of queues what waits on a node.
struct OfferTasks: TaskRequest {
    static let name = "offerTasks"
    var node: NodeID
    var offers: [TaskOffer] = []
    /// Those that wait no more.
    var withdrawn: [UInt64] = []
    /// Nothing else waits.
    var isAll = false

    struct Reply: Codable, Sendable {
        /// How many of the node's tasks are known there now.
        var counts: KeeperMatcher.Counts
    }

    func perform(on exchange: NodeTasks) async throws -> Reply {
        exchange.failedOwners.withLock { _ = $0.remove(node) }
        for number in withdrawn { exchange.kept.withdraw(number, of: node) }
        return Reply(counts: exchange.kept.offer(offers, of: node, isAll: isAll))
    }
}

/// Asks the keeper of a queue for tasks.
struct PollTasks: TaskRequest {
    static let name = "pollTasks"
    var worker: TaskWorker
    var wait: Duration
    var patience: Duration { wait + .seconds(10) }

    struct Reply: Codable, Sendable {
        var tasks: [TaskWork]
    }

    func perform(on exchange: NodeTasks) async throws -> Reply {
        let tasks = try await exchange.kept.tasks(for: worker, wait: wait) { await exchange.fetch($0, for: $1) }
        return Reply(tasks: tasks)
    }
}

/// Asks the node on which a task waits to hand it over.
struct FetchTask: TaskRequest {
    static let name = "fetchTask"
    var number: UInt64
    var worker: TaskWorker

    struct Reply: Codable, Sendable {
        /// Nil where it needs no worker any more.
        var work: TaskWork?
    }

    func perform(on exchange: NodeTasks) async throws -> Reply {
        Reply(work: try await exchange.owned.fetch(number, for: worker))
    }
}

/// Tells the owner of runs that their tasks go on.
struct BeatTasks: TaskRequest {
    static let name = "beatTasks"
    var beats: [Beat]

    struct Beat: Codable, Hashable, Sendable {
        @Base64 var digest: [UInt8]
        @Base64 var progress: [UInt8]?
    }

    struct Reply: Codable, Sendable {
        /// Which of them nobody there waits for.
        var unknown: [Int]
    }

    func perform(on exchange: NodeTasks) async throws -> Reply {
        let unknown = beats.indices.filter { !exchange.owned.hear(beats[$0].digest, progress: beats[$0].progress) }
        // Such a node does not learn that its runs have new owners.
        return Reply(unknown: exchange.router.isLeftBehind ? Array(beats.indices) : unknown)
    }
}

/// Tells the owner of a run what came of its task.
struct FinishTask: TaskRequest {
    static let name = "finishTask"
    @Base64 var digest: [UInt8]
    /// Nil where the worker gives it back.
    var outcome: TaskOutcome?
    var patience: Duration { .seconds(30) }

    struct Reply: Codable, Sendable {
        /// Whether it is on record; nil where nobody there waits for it.
        var isRecorded: Bool?
    }

    func perform(on exchange: NodeTasks) async throws -> Reply {
        guard !exchange.router.isLeftBehind else { return Reply(isRecorded: nil) }
        let news = outcome.map(TaskAssignment.News.outcome) ?? .released
        return Reply(isRecorded: try await exchange.owned.finish(digest, news))
    }
}

/// Passes on to the owner of a run what the worker with its body says or asks.
struct ExchangeWithBody: TaskRequest {
    typealias Reply = LinkBytes
    static let name = "exchangeWithBody"
    @Base64 var digest: [UInt8]
    var request: BodyExchange

    func perform(on exchange: NodeTasks) async throws -> LinkBytes {
        guard let link = exchange.links.withLock({ $0[digest] }) else { throw WorkflowError.bodyIsOver }
        link.noteContact()
        guard let bytes = request.bytes else { return LinkBytes(try await link.outgoing(from: request.offset)) }
        try link.receive(bytes.wrappedValue, at: request.offset)
        return LinkBytes([])
    }
}

/// Asks a node for the queues that it keeps.
package struct ListQueues: TaskRequest {
    package static let name = "listQueues"
    package var patience: Duration { .seconds(3) }

    package struct Reply: Codable, Sendable {
        var workers: [KeeperQueues.Known]
        var lengths: [String: Int]
        /// Nil from older nodes.
        var runs: [WaitingRuns]?
        var tasks: [WaitingRuns]?
    }

    package init() {}

    func perform(on exchange: NodeTasks) async throws -> Reply {
        Reply(
            workers: exchange.kept.workers, lengths: exchange.kept.lengths, runs: exchange.waitingRuns,
            tasks: exchange.owned.waitingTasks)
    }
}

/// Asks the owner of a run which of its tasks wait for a worker.
struct ListQueuedTasks: TaskRequest {
    typealias Reply = [QueuedTasks]
    static let name = "listQueuedTasks"
    var id: String
    var limit: Int
    var patience: Duration { .seconds(1) }

    func perform(on exchange: NodeTasks) async throws -> Reply {
        Array(exchange.owned.queuedTasks(of: id).prefix(max(0, limit)))
    }
}

/// Tells the keeper of a worker's queue that the worker goes on.
struct HearWorker: TaskRequest {
    typealias Reply = Nothing
    static let name = "hearWorker"
    var worker: TaskWorker

    func perform(on exchange: NodeTasks) async throws -> Nothing {
        exchange.kept.hear(of: worker)
        return Nothing()
    }
}

/// Asks a node whether a worker holds a watch there.
struct FindWorker: TaskRequest {
    typealias Reply = Bool
    static let name = "findWorker"
    var key: WorkerWatches.Key
    var patience: Duration { .seconds(2) }

    func perform(on exchange: NodeTasks) async throws -> Bool { exchange.watches.has(key, at: exchange.loop.now) }
}

/// Tells a node that a worker is gone.
struct LoseWorker: TaskRequest {
    typealias Reply = Nothing
    static let name = "loseWorker"
    var key: WorkerWatches.Key
    var patience: Duration { .seconds(2) }

    func perform(on exchange: NodeTasks) async throws -> Nothing {
        _ = try await ForgetWorker(key: key).perform(on: exchange)
        exchange.peers.lose(key)
        exchange.owned.lose(key.worker, of: key.queue)
        return Nothing()
    }
}
