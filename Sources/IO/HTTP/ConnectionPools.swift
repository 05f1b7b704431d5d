/// Chooses the connection pool for each transfer, so that old and dead connections go out of use.
///
/// libcurl keeps an HTTP/2 connection after a timeout, and checks a connection's age only while it is idle. It cannot be told
/// to stop using one connection. So new transfers move to a new pool, and the old pool closes after its last transfer.
///
/// `@unchecked Sendable`: used on the loop only.
final class ConnectionPools: @unchecked Sendable {
    private let loop: EventLoop
    private let lookUp: CurlMulti.LookUp
    private let lifetime: Duration
    private var shared: CurlMulti?
    /// For origins whose connections in the shared pool may be dead. Other origins keep their connections.
    private var separate: [OutgoingURL: CurlMulti] = [:]
    private var retired: [CurlMulti] = []
    private var renewAt = MonotonicTime(nanoseconds: 0)
    private var isClosed = false
    private let files: [String]
    private var stamps: [FileStamp?] = []
    private var checkFilesAt = MonotonicTime(nanoseconds: 0)

    /// - Parameters:
    ///   - lifetime: how long a connection gets new requests. It bounds how long a name's old address is used.
    ///   - files: the certificates. A connection gets no new requests after one of them was replaced.
    init(loop: EventLoop, lifetime: Duration, files: [String], lookUp: @escaping CurlMulti.LookUp) {
        (self.loop, self.lifetime, self.files, self.lookUp) = (loop, lifetime, files, lookUp)
    }

    private var current: [CurlMulti] { Array(separate.values) + [shared].compactMap(\.self) }

    /// The transfer gets an outcome in any case.
    func begin(_ transfer: CurlTransfer) {
        loop.preconditionOnLoop()
        guard !isClosed, loop.openHandles != nil else {
            transfer.outcome.fulfill(
                .failure(OutgoingError(.failed, "the HTTP client has shut down", mayHaveArrived: false)))
            return
        }
        if haveFilesChanged() || renewAt <= loop.now {
            retired += current
            (shared, separate, renewAt) = (makePool(), [:], loop.now.advanced(by: lifetime))
            closeIdlePools()
        }
        (separate[transfer.url] ?? shared)?.begin(transfer)
    }

    /// Ends a transfer early.
    /// - Returns: whether the server may have the request.
    func cancel(_ transfer: CurlTransfer) -> Bool {
        let mayHaveArrived = transfer.mayHaveArrived
        for pool in current + retired { pool.cancel(transfer) }
        return mayHaveArrived
    }

    /// Ends all transfers and connections. Idempotent.
    func close() {
        isClosed = true
        for pool in current + retired { pool.close() }
    }

    private func haveFilesChanged() -> Bool {
        guard !files.isEmpty, checkFilesAt <= loop.now else { return false }
        checkFilesAt = loop.now.advanced(by: .milliseconds(200))
        let current = files.map(FileStamp.init)
        return exchange(&stamps, with: current) != current
    }

    private func makePool() -> CurlMulti {
        CurlMulti(loop: loop, lookUp: lookUp) { [weak self] pool, transfer, isSilent in
            guard let self else { return }
            // The other transfers on the same dead connection find it replaced already.
            if isSilent, pool === separate[transfer.url] ?? shared,
                let former = separate.updateValue(makePool(), forKey: transfer.url)
            {
                retired.append(former)
            }
            // Deferred, because the pool is still reading libcurl's messages.
            if pool.isIdle, !retired.isEmpty { loop.execute { self.closeIdlePools() } }
        }
    }

    private func closeIdlePools() {
        for pool in retired where pool.isIdle { pool.close() }
        retired.removeAll(where: \.isIdle)
    }
}
