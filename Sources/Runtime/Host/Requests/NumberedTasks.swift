import FlotillaIO

/// The tasks of requests that the other side has numbered, and may withdraw.
final class NumberedTasks: Sendable {
    private let tasks = Lock<[UInt32: Task<Void, Never>]>([:])

    var isEmpty: Bool { tasks.withLock { $0.isEmpty } }

    /// - Parameter respond: gets the result after the number has become free again.
    func start(
        _ number: UInt32, _ body: @escaping @Sendable () async -> Frame,
        then respond: @escaping @Sendable (Frame) -> Void
    ) throws(ProtocolError) {
        let isNew = tasks.withLock { all in
            guard all[number] == nil else { return false }
            all[number] = Task {
                let response = await body()
                self.tasks.withLock { $0[number] = nil }
                respond(response)
            }
            return true
        }
        guard isNew else { throw ProtocolError("two open requests have the number \(number)") }
    }

    func cancel(_ number: UInt32) { tasks.withLock { $0[number] }?.cancel() }

    func cancelAll() {
        for (_, task) in tasks.withLock({ $0 }).sorted(by: { $0.key < $1.key }) { task.cancel() }
    }
}
