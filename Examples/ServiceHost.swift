import Dispatch
import Glibc

// A stand-in for the web framework and the HTTP client of your choice. It handles one request per connection, one
// connection at a time, and only on loopback. Do not use it in production.

/// Serves HTTP requests with `answer` while `clients` runs.
func withService(
    _ answer: @escaping @Sendable (_ method: String, _ path: [String], _ body: [UInt8]) async -> OrderService.Answer,
    clients: (ServiceClient) async throws -> Void
) async throws {
    let listener = try Socket()
    defer { close(listener.descriptor) }
    let port = try listener.listen()
    try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
            while let connection = try? await blocking({ try listener.accept() }) {
                defer { close(connection.descriptor) }
                guard let request = try? await blocking({ try connection.receive() }) else { continue }
                let path = request.words[1].split(separator: "/").map(String.init)
                let response = await answer(request.words[0], path, request.body)
                try? await blocking { try connection.send("HTTP/1.1 \(response.status) ", Array(response.text.utf8)) }
            }
        }
        // This makes `accept` fail, which ends the loop.
        defer { shutdown(listener.descriptor, Int32(SHUT_RDWR)) }
        try await clients(ServiceClient(port: port))
    }
}

/// Calls the service, as another program would.
struct ServiceClient: Sendable {
    fileprivate let port: in_port_t

    func send(_ method: String, _ path: String, _ body: [UInt8] = []) async throws -> OrderService.Answer {
        try await blocking {
            let connection = try Socket()
            defer { close(connection.descriptor) }
            try connection.connect(to: port)
            try connection.send("\(method) \(path) HTTP/1.1\r\nHost: localhost", body)
            let (words, body) = try connection.receive()
            return OrderService.Answer(status: Int(words[1]) ?? 0, text: String(decoding: body, as: UTF8.self))
        }
    }
}

/// Runs a blocking call outside the threads that execute tasks.
private func blocking<Value: Sendable>(_ call: @escaping @Sendable () throws -> Value) async throws -> Value {
    try await withCheckedThrowingContinuation { continuation in
        DispatchQueue.global().async { continuation.resume(with: Result(catching: call)) }
    }
}

private struct Socket: Sendable {
    struct Failure: Error, CustomStringConvertible {
        var description: String
    }

    let descriptor: Int32

    init(_ descriptor: Int32 = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)) throws {
        self.descriptor = try Self.checked(descriptor)
    }

    /// Listens on a free port, and returns it in network byte order.
    func listen() throws -> in_port_t {
        try Self.withLoopback(port: 0) { address, length in
            var length = length
            try Self.checked(bind(descriptor, address, length))
            try Self.checked(Glibc.listen(descriptor, 16))
            try Self.checked(getsockname(descriptor, address, &length))
            return UnsafeRawPointer(address).load(as: sockaddr_in.self).sin_port
        }
    }

    func accept() throws -> Socket { try Socket(Glibc.accept(descriptor, nil, nil)) }

    func connect(to port: in_port_t) throws {
        _ = try Self.withLoopback(port: port) { try Self.checked(Glibc.connect(descriptor, $0, $1)) }
    }

    func send(_ head: String, _ body: [UInt8]) throws {
        var rest = Array("\(head)\r\nContent-Length: \(body.count)\r\nConnection: close\r\n\r\n".utf8) + body
        while !rest.isEmpty {
            rest.removeFirst(try Self.checked(Glibc.send(descriptor, rest, rest.count, Int32(MSG_NOSIGNAL))))
        }
    }

    /// Reads a request or a response. `words` are those of its first line, and there are at least two.
    func receive() throws -> (words: [String], body: [UInt8]) {
        var head: [UInt8] = []
        while !head.suffix(4).elementsEqual("\r\n\r\n".utf8) { head += try read(upTo: 1) }
        let lines = String(decoding: head, as: UTF8.self).split(whereSeparator: \.isNewline)
        let words = (lines.first ?? "").split(separator: " ").map(String.init)
        guard words.count >= 2 else { throw Failure(description: "the message is not HTTP") }
        let header = lines.first { $0.lowercased().hasPrefix("content-length:") }
        let length = header.flatMap { Int(String($0.filter(\.isNumber))) } ?? 0
        var body: [UInt8] = []
        while body.count < length { body += try read(upTo: min(length - body.count, 4096)) }
        return (words, body)
    }

    private func read(upTo limit: Int) throws -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: limit)
        let count = try Self.checked(Glibc.read(descriptor, &bytes, limit))
        guard count > 0 else { throw Failure(description: "the connection was closed early") }
        return Array(bytes.prefix(count))
    }

    private static func withLoopback<Value>(
        port: in_port_t, _ body: (UnsafeMutablePointer<sockaddr>, socklen_t) throws -> Value
    ) rethrows -> Value {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        let length = socklen_t(MemoryLayout<sockaddr_in>.size)
        return try withUnsafeMutablePointer(to: &address) { pointer in
            try pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { try body($0, length) }
        }
    }

    @discardableResult
    private static func checked<Number: SignedInteger>(_ result: Number) throws -> Number {
        guard result >= 0 else { throw Failure(description: String(cString: strerror(errno))) }
        return result
    }
}
