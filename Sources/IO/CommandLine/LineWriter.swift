/// Writes lines to standard error on a thread of its own: a terminal that is stopped, or a collector that is stuck, must not
/// stop the loops that have something to say.
package final class LineWriter: Sendable {
    /// What waits at most; more is left out, and its number is said once there is room.
    private static let waitingBytesMax = 1 << 20

    private struct State {
        var waiting = ""
        var dropped = 0
        /// The thread writes, and looks again before it ends.
        var isWriting = false
        var idle: [Latch] = []
    }

    private let state = Lock(State())
    private let omission: @Sendable (Int) -> String
    private let output: @Sendable (String) -> Void

    /// - Parameters:
    ///   - output: writes a text whole, however long that takes.
    ///   - omission: says in a line how many were left out.
    package init(
        output: @escaping @Sendable (String) -> Void = { Terminal.write($0, to: .error) },
        omission: @escaping @Sendable (Int) -> String = {
            "\($0) log lines were dropped because the reader was too slow"
        }
    ) {
        self.omission = omission
        self.output = output
    }

    /// - Parameter line: with its line feed. Any thread; never waits.
    package func write(_ line: String) {
        let begins = state.withLock { state -> Bool in
            guard state.waiting.utf8.count + line.utf8.count <= Self.waitingBytesMax else {
                state.dropped += 1
                return false
            }
            state.waiting += line
            defer { state.isWriting = true }
            return !state.isWriting
        }
        guard begins else { return }
        switch Thread.start(name: "flotilla-lines", { self.writeAll() }) {
        case .success(let thread): thread.detach()
        case .failure: writeAll()
        }
    }

    /// Waits until all has left, or the time is over: nobody may take the lines.
    package func flush(within limit: Duration) async {
        let latch = Latch()
        let isIdle = state.withLock { state in
            if state.isWriting { state.idle.append(latch) }
            return !state.isWriting
        }
        guard !isIdle else { return }
        // Leaving this function cancels the pause, whose error then means nothing.
        async let _: Void = {
            try? await Task.sleep(for: limit)
            latch.open()
        }()
        await latch.wait()
    }

    private func writeAll() {
        while true {
            let (text, idle) = state.withLock { state -> (String, [Latch]) in
                var text = state.waiting
                if state.dropped > 0 {
                    text += omission(state.dropped) + "\n"
                }
                (state.waiting, state.dropped) = ("", 0)
                guard text.isEmpty else { return (text, []) }
                state.isWriting = false
                defer { state.idle = [] }
                return ("", state.idle)
            }
            guard !text.isEmpty else {
                for latch in idle { latch.open() }
                return
            }
            output(text)
        }
    }
}
