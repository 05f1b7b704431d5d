import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

/// The position of a poll among those of its worker, which has one open at a time.
struct PollNumbers: Codable, Hashable, Sendable {
    static let header = "Flotilla-Poll"

    var current: UInt64
    var lastAnswered: UInt64

    /// The worker has none of the tasks that were given to these polls.
    var missed: Range<UInt64> { lastAnswered < current ? lastAnswered + 1..<current : 0..<0 }
    var text: String { "\(current) \(lastAnswered)" }
}

extension PollNumbers {
    init?(_ text: String) {
        let parts = text.split(separator: " ").map { UInt64($0) }
        guard parts.count == 2, let current = parts[0], let last = parts[1], last < current else { return nil }
        self.init(current: current, lastAnswered: last)
    }
}

/// The polls whose answers were lost. A node remembers them, because it may get the runs of their tasks later.
struct MissedPolls {
    static let memory: Duration = .seconds(120)
    private static let workersMax = 10_000
    private static let rangesMax = 128

    private var workers: [WorkerWatches.Key: (ranges: [Range<UInt64>], heardAt: MonotonicTime)] = [:]

    mutating func add(_ polls: Range<UInt64>, of key: WorkerWatches.Key, at now: MonotonicTime) {
        guard workers.count < Self.workersMax else { return }
        let earlier = workers[key]?.ranges.filter { $0.clamped(to: polls) != $0 } ?? []
        workers[key] = (earlier.suffix(Self.rangesMax) + [polls], now)
    }

    mutating func sweep(at now: MonotonicTime) {
        workers = workers.filter { $0.value.heardAt.duration(to: now) < Self.memory }
    }

    func contains(_ assignment: TaskAssignment) -> Bool {
        guard !workers.isEmpty else { return false }
        return workers[.init(worker: assignment.worker, queue: assignment.queue)]?.ranges.contains {
            assignment.polls.contains(where: $0.contains)
        }
            == true
    }
}

/// Tells a node that a worker has not got the answers to some polls.
struct MissPolls: TaskRequest {
    typealias Reply = Nothing
    static let name = "missPolls"
    var key: WorkerWatches.Key
    var polls: Range<UInt64>
    var patience: Duration { .seconds(1) }

    func perform(on tasks: NodeTasks) async throws -> Nothing {
        tasks.kept.endPolls(of: key)
        tasks.owned.missedPolls.withLock { $0.add(polls, of: key, at: tasks.loop.now) }
        return Nothing()
    }
}

/// A report that a node has not acknowledged. After a quick restart, that node still owns its runs.
struct UnsentReport: Sendable {
    static let countMax = 1_000

    var node: NodeID
    var request: MissPolls
    var expiry: MonotonicTime
}

extension NodeTasks {
    func report(missed polls: Range<UInt64>, of worker: TaskWorker) async {
        let request = MissPolls(key: .init(worker: worker.id, queue: worker.queue), polls: polls)
        let (nodes, expiry) = (
            router.directory.read { $0.nodes.keys.sorted() }, loop.now.advanced(by: MissedPolls.memory)
        )
        await send(nodes.map { UnsentReport(node: $0, request: request, expiry: expiry) })
    }

    func resendReports() async {
        let reports = unsentReports.withLock { Swift.exchange(&$0, with: []) }
        if !reports.isEmpty { await send(reports.filter { loop.now < $0.expiry }) }
    }

    private func send(_ reports: [UnsentReport]) async {
        let live = await liveNodes()
        let left = await concurrently(reports) { report -> UnsentReport? in
            guard live.contains(report.node), (try? await self.ask(report.request, of: report.node)) != nil else {
                return report
            }
            return nil
        }
        unsentReports.withLock { $0 = ($0 + left.compactMap(\.self)).suffix(UnsentReport.countMax) }
    }
}
