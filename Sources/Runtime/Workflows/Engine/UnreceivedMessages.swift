package import FlotillaIO

/// Logs and counts the signals and updates that were acknowledged, and whose runs ended without receiving them.
package final class UnreceivedMessages: Sendable {
    private let logger: FlotillaLogger
    private let count = Lock<UInt64>(0)

    package init(logger: FlotillaLogger) { self.logger = logger }

    /// The messages of the runs that ended on this node since it started.
    package var total: UInt64 { count.withLock { $0 } }

    func note(_ messages: UInt64, _ id: String, type: String) {
        count.withLock { $0 &+= messages }
        logger.warning(
            "run finished without receiving all of its messages",
            ["id": id.printable, "type": type.printable, "messages": "\(messages)"])
    }
}
