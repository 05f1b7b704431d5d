import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRouting
import FlotillaValues

/// What this node has to tell the fleet of its instances. Of each the newest counts, and it is told until it is heard.
final class ServiceReports: Sendable {
    private let core: NodeCore
    private let logger: FlotillaLogger
    private let state = Lock<[UInt64: ServiceChange]>([:])
    private let bell = Bell()

    /// In one command.
    private static let portion = 500
    private static let retryInterval: Duration = .milliseconds(200)

    init(_ core: NodeCore, logger: FlotillaLogger) {
        self.core = core
        self.logger = logger
    }

    /// Any thread.
    func add(_ change: ServiceChange, of instance: UInt64) {
        state.withLock { $0[instance] = change }
        bell.ring()
    }

    /// Until the task is cancelled.
    func run() async {
        for await _ in bell.rings {
            while await !tell() {
                do { try await core.loop.sleep(for: Self.retryInterval) } catch { return }
            }
        }
    }

    /// - Returns: whether the fleet knows everything.
    @discardableResult
    func tell() async -> Bool {
        while case let changes = take(), !changes.isEmpty {
            do {
                try await core.manage(changes.map { .changeServices($0.value) })
            } catch {
                logger.debug("could not tell how services are; trying again", ["error": "\(error)"])
                state.withLock { $0.merge(changes) { newer, _ in newer } }
                return false
            }
        }
        return true
    }

    private func take() -> [(key: UInt64, value: ServiceChange)] {
        state.withLock { state in
            let changes = state.sorted { $0.key < $1.key }.prefix(Self.portion)
            for change in changes { state[change.key] = nil }
            return Array(changes)
        }
    }
}
