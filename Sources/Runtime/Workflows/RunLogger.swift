public import FlotillaIO

extension WorkflowContext {
    /// A replay-aware logger that writes to the node's log.
    ///
    /// Messages are suppressed during replay, so each line appears once. Only a line that was logged just before a
    /// failover can appear again.
    public var logger: FlotillaLogger {
        let (logger, execution) = (execution.environment.logger, execution)
        return FlotillaLogger(level: logger.level) { level, message, metadata in
            guard !execution.isOver, !execution.isReplaying else { return }
            logger.log(level, "run \(execution.key): \(message)", metadata)
        }
    }
}
