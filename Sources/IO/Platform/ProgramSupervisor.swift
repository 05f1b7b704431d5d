import CPlatform
import Glibc

/// Runs one program under a guardian process, and enforces its limits. The guardian stops the program's whole process
/// tree, even if this process is killed or suspended; see docs/internals/platform.md.
final class ProgramSupervisor: Sendable {
    struct Policy: Sendable {
        var limits: ChildProgram.Limits
        /// How often CPU time and memory are measured.
        var measureInterval: Duration
        /// The time from SIGTERM to SIGKILL. It is read repeatedly during a stop, because it can shrink.
        var grace: @Sendable () -> Duration
        var lease: ProgramLease?
        /// The working directory; nil for this process's own.
        var directory: String?
        /// How long descendants that hold the standard output may outlive a program that has succeeded.
        var linger = Duration.zero
    }

    private struct State {
        /// The socket to the guardian, while there is one.
        var control: Int32?
        var deadline = Int64.max
        var mustStop = false
        var skipsGrace = false
        /// The time that a filter of the output has added to `Policy.linger`.
        var filterTime = Duration.zero
    }

    private static let filterTimeMax: Duration = .seconds(300)

    private let policy: Policy
    private let state = Lock(State())

    private init(_ policy: Policy) { self.policy = policy }

    /// Calls `body` on a dedicated thread. Cancelling the task stops the program that `body` runs.
    static func with<Result: Sendable>(
        _ policy: Policy, _ body: @escaping @Sendable (ProgramSupervisor) throws -> Result
    ) async throws -> Result {
        let supervisor = ProgramSupervisor(policy)
        return try await withTaskCancellationHandler {
            try await onThread("flotilla-child") { try body(supervisor) }
        } onCancel: {
            supervisor.update { $0.mustStop = true }
        }
    }

    /// Blocks until the program and all its descendants have exited.
    /// - Returns: how the program ended, without its output. An expired lease counts as the time limit.
    /// - Throws: `ChildProgramError` if it cannot be started, and `CancellationError` if it was stopped before that.
    func run(
        _ words: [String], environment: [String: String?], input: [UInt8], started: () -> Void,
        exited: (ChildProgram.End) -> Void, output: (Terminal.Stream, ArraySlice<UInt8>) -> Void
    ) throws -> ChildProgram.End {
        var pipes = ProgramPipes(input: input)
        try pipes.open()
        var inputPipe = stat()
        fstat(pipes.childEnds[0], &inputPipe)
        let control = try start(words, environment, on: pipes.childEnds)
        defer {
            update { $0.control = nil }
            close(control)
        }
        pipes.closeChildEnds()
        var first = flotilla_report()
        guard flotilla_guardian_report(control, &first) != 0 else {
            throw ChildProgramError("\(words[0]) cannot be started: its guardian process exited")
        }
        guard first.event == .started else { throw Self.failure(words, first.value) }
        started()

        var (end, outputBytes, bytesAtExit) = (ChildProgram.End(), 0, 0)
        var (isStopping, hasExited) = (false, false)
        var (exitedAt, hasFilter) = (ContinuousClock.now, false)
        func take(_ stream: Terminal.Stream, _ bytes: ArraySlice<UInt8>) {
            if stream == .output { outputBytes += bytes.count }
            guard stream == .output, outputBytes > policy.limits.output else { return output(stream, bytes) }
            end.limit = end.limit ?? .output
            stop(for: .output)
        }
        var (measureAt, orderAt) = (ContinuousClock.now + policy.measureInterval, ContinuousClock.now)
        while true {
            let timeout = ContinuousClock.now.duration(to: min(measureAt, orderAt))
            if pipes.exchange(watching: control, timeout: timeout, take).otherIsReady {
                var report = flotilla_report()
                guard flotilla_guardian_report(control, &report) != 0 else { break }
                if report.event == .exited {
                    pipes.drain(take)
                    (hasExited, bytesAtExit, exitedAt, orderAt) = (true, outputBytes, .now, .now)
                    let signal = report.value & 0x7F
                    (end.status, end.signal) = signal == 0 ? (report.value >> 8 & 0xFF, nil) : (nil, signal)
                    if end.limit == nil, !state.withLock({ $0.mustStop }) { exited(end) }
                } else {
                    (isStopping, orderAt) = (true, .now)
                    // At a deadline, the guardian's signal may have closed the output before this report is read.
                    let isCut = pipes.isOutputOpen || report.value != 0
                    if isCut, policy.linger > .zero, end.status == 0 { end.bytesAtExit = bytesAtExit }
                    let isLate = state.withLock { $0.deadline } <= SystemClock.continuous.nanoseconds
                    if report.value != 0, !hasExited || hasFilter && isLate { end.limit = end.limit ?? .time }
                }
            }
            if hasExited, !isStopping, !pipes.isOutputOpen {
                (isStopping, hasFilter) = (true, false)
                update { $0.mustStop = true }
            }
            let now = ContinuousClock.now
            if orderAt <= now {
                // The search is repeated, because a filter may still be starting when the program exits.
                let isLingering = hasExited && !isStopping && policy.linger > .zero && end.status == 0
                if isLingering {
                    let hadFilter = hasFilter
                    hasFilter = ProcessTree(guardian: first.guardian).hasFilter(besides: inputPipe.st_ino)
                    if hadFilter {
                        // The guardian reports a stop before it signals, so a pending report may mean a killed filter.
                        if pipes.exchange(watching: control, timeout: .zero, take).otherIsReady { hasFilter = true }
                        pipes.drain(take)
                        bytesAtExit = outputBytes
                    }
                }
                update { if hasFilter { $0.filterTime = min(exitedAt.duration(to: now), Self.filterTimeMax) } }
                // Well before the lease that the guardian knows of expires.
                let pause = isStopping || isLingering ? .zero : policy.lease.map { $0.remaining() / 4 } ?? .seconds(1)
                orderAt = now + min(max(pause, .milliseconds(20)), .seconds(1))
            }
            if measureAt <= now {
                if let limit = exceededLimit(below: first.guardian) {
                    // Leftover processes do not change the outcome of a program that has exited.
                    if !hasExited || hasFilter { end.limit = end.limit ?? limit }
                    stop(for: limit)
                }
                // Measuring a large tree may take a twentieth of the time at most.
                measureAt = now + max(policy.measureInterval, now.duration(to: .now) * 20)
            }
        }
        if !hasExited {
            // The guardian was killed, and the kernel has killed the program's first process with it.
            kill(-first.value, SIGKILL)
            end.signal = SIGKILL
        }
        pipes.drain(take)
        return end
    }

    /// - Returns: the socket to the guardian.
    private func start(_ words: [String], _ environment: [String: String?], on streams: [Int32]) throws -> Int32 {
        // Checked here, because the error number alone would blame the program.
        if let directory = policy.directory, access(directory + "/.", X_OK) != 0 {
            throw ChildProgramError("the working directory \(directory) cannot be used: \(systemErrorText(errno))")
        }
        let orders = try state.withLock { state in
            guard !state.mustStop else { throw CancellationError() }
            state.deadline = policy.limits.time.map { SystemClock.continuous.nanoseconds + $0.bounded } ?? .max
            return self.orders(state)
        }
        let arguments = words.map { strdup($0) } + [nil]
        let variables = Self.variables(adding: environment).map { strdup($0) } + [nil]
        defer { for pointer in arguments + variables { free(pointer) } }
        let control = flotilla_guardian_start(arguments, variables, policy.directory, streams, orders)
        guard control >= 0 else { throw Self.failure(words, -control) }
        // A cancellation since the check above reaches the guardian with the next orders, which `run` sends at once.
        state.withLock { $0.control = control }
        return control
    }

    private static func variables(adding added: [String: String?]) -> [String] {
        var (result, next) = ([String](), environ)
        while let entry = next.pointee {
            let text = String(cString: entry)
            if added.index(forKey: String(text.prefix { $0 != "=" })) == nil { result.append(text) }
            next += 1
        }
        return result + added.compactMap { name, value in value.map { "\(name)=\($0)" } }.sorted()
    }

    private static func failure(_ words: [String], _ number: Int32) -> ChildProgramError {
        ChildProgramError("\(words[0]) cannot be started: \(systemErrorText(number))")
    }

    private func exceededLimit(below guardian: pid_t) -> ChildProgram.Limit? {
        guard policy.limits.memory != nil || policy.limits.processor != nil else { return nil }
        let tree = ProcessTree(guardian: guardian)
        if let bytes = policy.limits.memory, tree.exceeds(memory: bytes) { return .memory }
        if let time = policy.limits.processor, tree.processorTime > time { return .processor }
        return nil
    }

    /// Excess memory or output would keep growing during a grace period.
    private func stop(for limit: ChildProgram.Limit) {
        update { state in
            state.mustStop = true
            if limit != .processor { state.skipsGrace = true }
        }
    }

    /// Changes the state, and sends the resulting orders to the guardian.
    private func update(_ change: (inout State) -> Void) {
        state.withLock { state in
            change(&state)
            if let control = state.control { flotilla_guardian_order(control, orders(state)) }
        }
    }

    private func orders(_ state: State) -> flotilla_orders {
        let grace = state.skipsGrace ? 0 : policy.grace().bounded
        var orders = flotilla_orders(
            stop_at: state.deadline, kill_at: .max, grace: grace, orphan_grace: grace,
            linger: (policy.linger + state.filterTime).bounded)
        if let lease = policy.lease {
            // The clock is read first, so that a suspension between the two reads cannot extend the lease.
            let now = SystemClock.continuous.nanoseconds
            let stopAt = max(1, now + (lease.remaining() + lease.margin).bounded)
            (orders.stop_at, orders.kill_at) = (min(orders.stop_at, stopAt), stopAt + lease.margin.bounded)
            // A restarted supervisor may get the lease at once, and start the program again.
            orders.orphan_grace = 0
        }
        if state.mustStop { orders.stop_at = 0 }
        return orders
    }
}

extension Duration {
    /// In nanoseconds, limited so that adding it to a time cannot overflow.
    fileprivate var bounded: Int64 { Int64(Swift.min(Swift.max(self / .nanoseconds(1), -1e18), 1e18)) }
}
