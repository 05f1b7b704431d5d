import FlotillaFleet
import FlotillaIO

/// The latest output of this node's instances, by service. It outlives instances, so that a crash can be inspected after
/// its rollback. Any thread.
final class ServiceLogBuffer: Sendable {
    private struct Tail {
        /// The first `start` lines are evicted, and are removed in batches.
        var lines: [ReadServiceLog.Line] = []
        var start = 0
        var bytes = 0
        /// The time of the newest evicted line.
        var evicted: Int64 = 0

        mutating func trim(to limit: Int) {
            while bytes > limit {
                bytes -= lines[start].text.utf8.count + lineOverhead
                (evicted, lines[start].text) = (lines[start].time, "")
                start += 1
            }
            guard start > lines.count / 2 else { return }
            (lines, start) = (Array(lines[start...]), 0)
        }
    }

    private struct State {
        var tails: [String: Tail] = [:]
        var lastTime: Int64 = 0

        var share: Int { min(serviceBytesMax, bytesMax / max(1, tails.count)) }
    }

    static let serviceBytesMax = 256 << 10
    static let bytesMax = 16 << 20
    private static let lineOverhead = 64

    private let state = Lock(State())
    private let now: @Sendable () -> Int64

    /// - Parameter now: the wall time, in nanoseconds since 1970.
    init(now: @escaping @Sendable () -> Int64) { self.now = now }

    func add(_ text: String, of instance: ServiceInstance) {
        let (text, now) = (String(decoding: text.utf8.prefix(SupervisedProgram.lineBytesMax), as: UTF8.self), now())
        state.withLock { state in
            if state.tails[instance.service] == nil {
                state.tails[instance.service] = Tail()
                let share = state.share
                for index in state.tails.indices { state.tails.values[index].trim(to: share) }
            }
            // Times are unique and ascending, so they serve as cursors, also across a restart of the node.
            state.lastTime = max(state.lastTime + 1, now)
            let (line, share) = (
                ReadServiceLog.Line(time: state.lastTime, instance: instance.number, text: text), state.share
            )
            state.tails[instance.service]?.lines.append(line)
            state.tails[instance.service]?.bytes += text.utf8.count + Self.lineOverhead
            state.tails[instance.service]?.trim(to: share)
        }
    }

    /// Drops the output of all other services.
    func keep(where isKept: (String) -> Bool) {
        state.withLock { state in state.tails = state.tails.filter { isKept($0.key) } }
    }

    func read(_ request: ReadServiceLog) -> ReadServiceLog.Reply {
        let tail = state.withLock { $0.tails[request.service] } ?? Tail()
        let lines = tail.lines[tail.start...].filter {
            $0.time > request.after ?? 0 && $0.instance == request.instance ?? $0.instance
        }
        let limit = max(0, request.limit)
        return ReadServiceLog.Reply(
            lines: Array(request.after == nil ? lines.suffix(limit) : lines.prefix(limit)), evicted: tail.evicted)
    }
}
