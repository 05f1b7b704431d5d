import Glibc

/// Finds the addresses of names, each on a thread of its own. libuv looks up two names at a time, so that some that do not
/// resolve would hold up all others, and the end of the loop as well.
enum NameLookup {
    typealias Outcome = Result<[SocketAddress], NetworkError>

    /// Who waits for a name: it is looked up once at a time, however many ask.
    private static let waiting = Lock<[String: [@Sendable (Outcome) -> Void]]>([:])

    /// Calls `completion` on the loop, later; not at all where the loop has ended by then.
    static func start(_ target: HostPort, on loop: EventLoop, completion: @escaping @Sendable (Outcome) -> Void) {
        let answer: @Sendable (Outcome) -> Void = { outcome in
            loop.execute { completion(outcome.map { $0.map { $0.with(port: target.port) } }) }
        }
        let isFirst = waiting.withLock { waiting in
            waiting[target.host, default: []].append(answer)
            return waiting[target.host]?.count == 1
        }
        guard isFirst else { return }
        let started = Thread.start(name: "flotilla-name") { finish(target.host, find(target.host)) }
        switch started {
        case .success(let thread): thread.detach()
        case .failure(let failure):
            finish(
                target.host,
                .failure(Self.failure(target.host, "cannot create a thread: \(systemErrorText(failure.errno))")))
        }
    }

    /// Looks the name up while the caller waits: for listeners, which open when a node starts.
    static func now(_ target: HostPort) throws(NetworkError) -> [SocketAddress] {
        if let address = SocketAddress(numeric: target) { return [address] }
        return try find(target.host).get().map { $0.with(port: target.port) }
    }

    private static func finish(_ host: String, _ outcome: Outcome) {
        for answer in waiting.withLock({ $0.removeValue(forKey: host) }) ?? [] { answer(outcome) }
    }

    /// The addresses in the order in which the system prefers them, with port 0.
    private static func find(_ host: String) -> Outcome {
        var hints = addrinfo()
        hints.ai_family = AF_UNSPEC
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        let status = getaddrinfo(host, nil, &hints, &list)
        guard status == 0 else { return .failure(failure(host, String(cString: gai_strerror(status)))) }
        defer { freeaddrinfo(list) }
        let addresses = sequence(first: list) { $0?.pointee.ai_next }.prefix { $0 != nil }.compactMap { info in
            info?.pointee.ai_addr.flatMap { SocketAddress(copying: $0, port: 0) }
        }
        return addresses.isEmpty ? .failure(failure(host, "the name has no address")) : .success(addresses)
    }

    private static func failure(_ host: String, _ why: String) -> NetworkError {
        NetworkError(
            .connectFailed, "\(host) could not be looked up: \(why); check the name, or use the IP address")
    }
}
