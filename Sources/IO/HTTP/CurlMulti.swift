import CCurl
import CLibuv

/// libcurl's transfers on an event loop: it watches their sockets and keeps their time.
///
/// `@unchecked Sendable`: used on the loop only, which its methods check.
final class CurlMulti: LoopResource, @unchecked Sendable {
    /// So many connections are kept for the next request, or as many as were ever in use at once.
    static let keptConnectionsMin = 256
    /// How long a body that is not needed may take after its status.
    static let bodyPatience: Duration = .seconds(1)

    /// Calls back on the loop with IP addresses.
    typealias LookUp =
        @Sendable (HostPort, EventLoop, @escaping @Sendable (Result<[String], NetworkError>) -> Void) -> Void

    /// Called before a transfer gets its outcome. `isSilent` means that it was connected, and timed out without a response.
    typealias DidEnd = (CurlMulti, CurlTransfer, _ isSilent: Bool) -> Void

    private enum Phase {
        /// Its name is looked up; the timer is for that.
        case findsHost(timer: TimerToken)
        /// libcurl has it.
        case isOut
    }

    private let loop: EventLoop
    private let lookUp: LookUp
    private let didEnd: DidEnd
    private var names = NameCache()
    /// Nil before the first transfer and after the end.
    private var multi: UnsafeMutableRawPointer?
    private var transfers: [UnsafeMutableRawPointer: (transfer: CurlTransfer, phase: Phase)] = [:]
    private var polls: [curl_socket_t: UnsafeMutablePointer<uv_poll_t>] = [:]
    private var timer: TimerToken?
    /// Transfers that have got their status since libcurl was last called, and do not need their body.
    private var answered: [CurlTransfer] = []
    private var keptConnections = keptConnectionsMin

    init(loop: EventLoop, lookUp: @escaping LookUp, didEnd: @escaping DidEnd) {
        (self.loop, self.lookUp, self.didEnd) = (loop, lookUp, didEnd)
    }

    var isIdle: Bool { transfers.isEmpty }

    // MARK: Transfers

    /// Its outcome comes in any case.
    func begin(_ transfer: CurlTransfer) {
        loop.preconditionOnLoop()
        resolve(transfer, found: [], since: loop.now)
    }

    /// Looks up the transfer's remaining names, and sends it.
    private func resolve(_ transfer: CurlTransfer, found: [[String]], since start: MonotonicTime) {
        guard let host = transfer.names.dropFirst(found.count).first else {
            return send(transfer, to: found, since: start)
        }
        if let known = names.addresses(of: host, at: start) {
            return resolve(transfer, found: found + [known], since: start)
        }
        let limit = start.advanced(by: min(transfer.request.connectTimeout, transfer.request.timeout))
        let timer = loop.schedule(at: limit) { [weak self] in
            self?.end(transfer, CURLE_OPERATION_TIMEDOUT)
        }
        transfers[transfer.handle] = (transfer, .findsHost(timer: timer))
        lookUp(host, loop) { [weak self] outcome in
            guard let self, case .findsHost(let timer) = self.transfers[transfer.handle]?.phase else { return }
            self.loop.cancel(timer)
            switch outcome {
            case .success(let addresses):
                self.names.keep(addresses, of: host, at: self.loop.now)
                self.resolve(transfer, found: found + [addresses], since: start)
            case .failure:
                self.end(transfer, host == transfer.url.name ? CURLE_COULDNT_RESOLVE_HOST : CURLE_COULDNT_RESOLVE_PROXY)
            }
        }
    }

    /// Ends a transfer early, if it is in this pool.
    func cancel(_ transfer: CurlTransfer) {
        loop.preconditionOnLoop()
        end(transfer, CURLE_ABORTED_BY_CALLBACK)
    }

    private func send(_ transfer: CurlTransfer, to found: [[String]], since start: MonotonicTime) {
        let spent = start.duration(to: loop.now)
        let isAllowed = transfer.prepare(
            found, connectTimeout: transfer.request.connectTimeout - spent, timeout: transfer.request.timeout - spent)
        transfers[transfer.handle] = (transfer, .isOut)
        guard isAllowed else { return end(transfer, CURLE_COULDNT_CONNECT) }
        transfer.didGetStatus = { [unowned self, unowned transfer] in answered.append(transfer) }
        guard let multi = multi ?? open(), curl_multi_add_handle(multi, transfer.handle) == CURLM_OK else {
            return end(transfer, CURLE_OUT_OF_MEMORY)
        }
        guard transfers.count > keptConnections else { return }
        // libcurl counts those in use as well, and would close each one that an answer sets free.
        keptConnections = transfers.count
        flotilla_curl_multi_set_long(multi, CURLMOPT_MAXCONNECTS, keptConnections)
    }

    private func end(_ transfer: CurlTransfer, _ code: CURLcode) {
        guard let (_, phase) = transfers.removeValue(forKey: transfer.handle) else { return }
        switch phase {
        case .findsHost(let timer): loop.cancel(timer)
        case .isOut: if let multi { curl_multi_remove_handle(multi, transfer.handle) }
        }
        // It may have moved.
        if code == CURLE_COULDNT_CONNECT, let host = transfer.peerName { names.forget(host) }
        didEnd(self, transfer, code == CURLE_OPERATION_TIMEDOUT && transfer.awaitsFirstByte)
        transfer.end(code)
    }

    // MARK: libcurl

    private func open() -> UnsafeMutableRawPointer? {
        guard let multi = curl_multi_init() else { return nil }
        self.multi = multi
        loop.register(self)
        let context = Unmanaged.passUnretained(self).toOpaque()
        flotilla_curl_multi_set_long(multi, CURLMOPT_PIPELINING, Int(CURLPIPE_MULTIPLEX))
        flotilla_curl_multi_set_long(multi, CURLMOPT_MAXCONNECTS, keptConnections)
        flotilla_curl_multi_set_socket(
            multi,
            { _, socket, what, context, _ in
                multiOf(context).watch(socket, what)
                return 0
            }, context)
        flotilla_curl_multi_set_timer(
            multi,
            { _, milliseconds, context in
                multiOf(context).setTimer(milliseconds)
                return 0
            }, context)
        return multi
    }

    /// Called by libcurl, which must not be called from here.
    private func setTimer(_ milliseconds: Int) {
        if let timer { loop.cancel(timer) }
        timer = nil
        guard milliseconds >= 0 else { return }
        timer = loop.schedule(at: loop.now.advanced(by: .milliseconds(milliseconds))) { [weak self] in
            self?.timer = nil
            self?.act(on: CURL_SOCKET_TIMEOUT, 0)
        }
    }

    /// The same.
    private func watch(_ socket: curl_socket_t, _ what: Int32) {
        guard what != CURL_POLL_REMOVE else {
            // It may be closed, and its number given to another, before libuv has let go of the memory.
            if let poll = polls.removeValue(forKey: socket) { closePoll(poll) }
            return
        }
        guard let poll = polls[socket] ?? makePoll(socket) else { return }
        var events: UInt32 = 0
        if what == CURL_POLL_IN || what == CURL_POLL_INOUT { events |= UV_READABLE.rawValue }
        if what == CURL_POLL_OUT || what == CURL_POLL_INOUT { events |= UV_WRITABLE.rawValue }
        start(poll, events)
    }

    private func start(_ poll: UnsafeMutablePointer<uv_poll_t>, _ events: UInt32) {
        uv_poll_start(poll, Int32(events)) { poll, status, events in
            var socket: uv_os_fd_t = -1
            let handle = UnsafeMutableRawPointer(poll!).assumingMemoryBound(to: uv_handle_t.self)
            guard uv_fileno(handle, &socket) == 0 else { return }
            // At an error libuv names no events. With none libcurl looks itself, and reads the answer that may have come
            // before the error.
            var mask: Int32 = 0
            if events & Int32(UV_READABLE.rawValue) != 0 { mask |= CURL_CSELECT_IN }
            if events & Int32(UV_WRITABLE.rawValue) != 0 { mask |= CURL_CSELECT_OUT }
            let multi = multiOf(poll!.pointee.data)
            multi.act(on: socket, mask)
            // libuv has stopped to look there, and libcurl may want more.
            if status < 0, multi.polls[socket] == poll { multi.start(poll!, UV_READABLE.rawValue) }
        }
    }

    private func makePoll(_ socket: curl_socket_t) -> UnsafeMutablePointer<uv_poll_t>? {
        // While the loop stops libcurl is not heard any more, but for its sockets' ends.
        guard let handles = loop.openHandles else { return nil }
        let poll = UnsafeMutablePointer<uv_poll_t>.allocate(capacity: 1)
        let result = uv_poll_init(handles.uv, poll, socket)
        precondition(result == 0, "uv_poll_init: \(uvErrorText(result))")
        poll.pointee.data = Unmanaged.passUnretained(self).toOpaque()
        polls[socket] = poll
        return poll
    }

    private func closePoll(_ poll: UnsafeMutablePointer<uv_poll_t>) {
        uv_poll_stop(poll)
        uv_close(UnsafeMutableRawPointer(poll).assumingMemoryBound(to: uv_handle_t.self)) { $0?.deallocate() }
    }

    private func act(on socket: curl_socket_t, _ events: Int32) {
        guard let multi else { return }
        var running: Int32 = 0
        curl_multi_socket_action(multi, socket, events, &running)
        var left: Int32 = 0
        while let message = curl_multi_info_read(multi, &left) {
            guard message.pointee.msg == CURLMSG_DONE, let handle = message.pointee.easy_handle,
                let transfer = transfers[handle]?.transfer
            else { continue }
            // The message ends with the handle's place in libcurl.
            let code = message.pointee.data.result
            end(transfer, code)
        }
        // Most bodies come with their status, so most transfers need no timer.
        for transfer in answered where transfers[transfer.handle] != nil {
            _ = loop.schedule(at: loop.now.advanced(by: Self.bodyPatience)) { [weak self] in
                self?.end(transfer, CURLE_OPERATION_TIMEDOUT)
            }
        }
        answered.removeAll(keepingCapacity: true)
    }

    // MARK: The end

    func loopWillStop() { close() }

    /// Ends all transfers and connections. Idempotent.
    func close() {
        loop.preconditionOnLoop()
        for (transfer, _) in Array(transfers.values) { end(transfer, CURLE_ABORTED_BY_CALLBACK) }
        guard let multi else { return }
        curl_multi_cleanup(multi)
        self.multi = nil
        if let timer { loop.cancel(timer) }
        for poll in polls.values { closePoll(poll) }
        polls = [:]
        loop.unregister(self)
    }
}

private func multiOf(_ context: UnsafeMutableRawPointer?) -> CurlMulti {
    Unmanaged<CurlMulti>.fromOpaque(context!).takeUnretainedValue()
}

/// Where names were found, for a while: one that is called often is not looked up each time.
struct NameCache {
    static let lifetime: Duration = .seconds(30)
    /// At that many all are forgotten.
    static let countMax = 4096

    private var entries: [String: (addresses: [String], until: MonotonicTime)] = [:]

    func addresses(of name: HostPort, at now: MonotonicTime) -> [String]? {
        entries[name.host].flatMap { now < $0.until ? $0.addresses : nil }
    }

    mutating func keep(_ addresses: [String], of name: HostPort, at now: MonotonicTime) {
        if entries.count >= Self.countMax { entries = [:] }
        entries[name.host] = (addresses, now.advanced(by: Self.lifetime))
    }

    mutating func forget(_ name: HostPort) { entries[name.host] = nil }
}
