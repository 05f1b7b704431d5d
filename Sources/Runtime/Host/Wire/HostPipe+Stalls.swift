import FlotillaIO

extension HostPipe {
    /// Reports periodically whether the host has ignored its frames for `timeout`, until the task is cancelled.
    ///
    /// The library has its own threads, so a node or a worker whose host is stuck would keep its runs forever.
    func watchForStalls(of role: String, after timeout: Duration, _ logger: FlotillaLogger, report: (Bool) -> Void)
        async
    {
        // Counted in looks, so that a pause of the whole process is no stall.
        let looksOfStall = 30
        var (ignored, looks) = (UInt64?.none, 0)
        while (try? await Task.sleep(for: timeout / looksOfStall)) != nil {
            let now = ignoredExchange
            (ignored, looks) = (now, now != nil && now == ignored ? looks + 1 : 0)
            if looks == looksOfStall {
                logger.warning(
                    "the program has not served its \(role) for \(timeout), so other \(role)s take over its runs")
            }
            report(looks >= looksOfStall)
            // A step that blocks the loop leaves the host nothing to ignore.
            if now == nil, role == "worker" { execute {} }
        }
    }
}
