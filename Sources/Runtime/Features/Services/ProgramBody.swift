import FlotillaAPI
package import FlotillaFleet
import FlotillaIO

/// A program as the body of a service: it runs until the instance is to end, and is ready when its health says so.
package struct ProgramBody: Sendable {
    private let program: ServiceProgram
    private let name: String
    /// In bytes; 0 for any.
    private let memory: UInt64

    /// How often a program is checked until it is ready.
    private static let startInterval: Duration = .milliseconds(100)

    package init(_ program: ServiceProgram, of service: String, memory: UInt64 = 0) {
        self.program = program
        name = service
        self.memory = memory
    }

    /// - Throws: `ServiceFailure` when the program has ended by itself or answers no more.
    @Sendable package func run(_ service: FleetServiceContext) async throws {
        let port = try LocalPort.free()
        let words = program.words.map { fill($0, port) }
        let hasStarted = Promise<Void>()
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                let end = try await SupervisedProgram.run(
                    words, environment: environment(service, port), directory: program.directory,
                    memory: memory == 0 ? nil : Int(clamping: memory), lease: service.start.lease,
                    grace: { service.start.graceNow }, started: { hasStarted.fulfill(()) },
                    // Its descendants may take the whole stop timeout, and it must not count as ready meanwhile.
                    exited: { service.start.didFail(Self.reason(status: $0, signal: $1)) },
                    output: { line in service.logger.info(line) })
                try Task.checkCancellation()
                throw ServiceFailure(Self.reason(status: end.status, signal: end.signal))
            }
            group.addTask {
                try await hasStarted.wait()
                try await watch(service, port)
            }
            // The first one ends only by an error.
            while try await group.next() != nil {}
        }
    }

    private static func reason(status: Int32?, signal: Int32?) -> String {
        signal.map { "it was killed by signal \($0)" } ?? "it exited with \(status ?? 0)"
    }

    private func fill(_ text: String, _ port: UInt16) -> String { text.replacing("{port}", with: "\(port)") }

    /// This process's own variables may hold what is no program's business, such as its token and keys.
    private func environment(_ service: FleetServiceContext, _ port: UInt16) -> [String: String?] {
        var variables: [String: String?] = [:]
        for name in Terminal.environmentNames where name.hasPrefix("FLOTILLA_") { variables[name] = .some(nil) }
        // These describe the node's systemd unit. A program would report its own readiness as the node's.
        for name in ["NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "JOURNAL_STREAM"] {
            variables[name] = .some(nil)
        }
        variables["FLOTILLA_SERVICE"] = name
        variables["FLOTILLA_INSTANCE"] = "\(service.number)"
        // The inherited value would name the node's directory.
        if let directory = program.directory { variables["PWD"] = .some(directory.hasPrefix("/") ? directory : nil) }
        for (name, value) in program.variables { variables[name] = fill(value, port) }
        return variables
    }

    // MARK: Health

    private func watch(_ service: FleetServiceContext, _ port: UInt16) async throws {
        if program.health == .running { return await service.ready(at: address(service, port)) }
        let timing = program.timing
        try await service.clock.sleep(for: timing.delay)
        while try await !isHealthy(service, port) { try await service.clock.sleep(for: Self.startInterval) }
        await service.ready(at: address(service, port))
        var failures = 0
        while true {
            try await service.clock.sleep(for: timing.interval)
            failures = try await isHealthy(service, port) ? 0 : failures + 1
            if failures == timing.failures {
                let reason = "it failed \(failures == 1 ? "its health check" : "\(failures) consecutive health checks")"
                // A hung program takes its whole stop timeout, and must not count as ready meanwhile.
                service.start.didFail(reason)
                throw ServiceFailure(reason)
            }
        }
    }

    /// Only of a program that was told of its port.
    private func address(_ service: FleetServiceContext, _ port: UInt16) -> String? {
        let texts = program.words + program.variables.values
        guard texts.contains(where: { $0.contains("{port}") }) else { return nil }
        return service.host.contains(":") ? "[\(service.host)]:\(port)" : "\(service.host):\(port)"
    }

    private func isHealthy(_ service: FleetServiceContext, _ port: UInt16) async throws -> Bool {
        let timeout = program.timing.timeout
        switch program.health {
        case .running: return true
        case .port: return try await onThread("flotilla-health") { LocalPort.accepts(port, timeout: timeout) }
        case .http(let path):
            return try await onThread("flotilla-health") {
                let answer = try? HTTPClient.send(
                    method: "GET", url: "http://127.0.0.1:\(port)\(path)", timeout: timeout)
                return answer.map { (200..<300).contains($0.status) } ?? false
            }
        case .command(let words):
            var limits = ChildProgram.Limits()
            limits.time = timeout
            let end = try await ChildProgram.run(
                words.map { fill($0, port) }, input: [], environment: environment(service, port),
                directory: program.directory, limits: limits)
            return end.status == 0 && end.limit == nil
        }
    }
}

/// Why an instance has ended by itself.
package struct ServiceFailure: Error, Hashable, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}
