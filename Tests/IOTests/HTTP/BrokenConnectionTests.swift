import Testing

@testable import FlotillaIO

@Suite("Requests whose connection breaks, or that take too long") struct BrokenConnectionTests {
    private func request(
        _ url: String, _ method: String = "POST", headers: [(name: String, value: String)] = []
    ) -> OutgoingRequest {
        var request = OutgoingRequest(url)
        (request.method, request.headers) = (method, headers)
        (request.connectTimeout, request.timeout) = (.seconds(300), .seconds(300))
        return request
    }

    /// Answers the first request of its first connection, and closes that at the second; serves all others.
    private func withFickleServer(_ body: (String, Collector<String>) async throws -> Void) async throws {
        let requests = Collector<String>()
        let connections = Lock(0)
        try await withLoop { loop in
            let listener = try await listen(loop, nil) {
                let number = connections.withLock { count in
                    count += 1
                    return count
                }
                let served = Lock(0)
                return StreamEnd(onBytes: { end in
                    let isSecond = served.withLock { count in
                        count += 1
                        return count == 2
                    }
                    requests.append("\(number)")
                    if number == 1, isSecond {
                        end.stream?.close()
                    } else {
                        end.stream?.write(Array("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n".utf8).span.bytes)
                    }
                })
            }
            try await body("http://\(listener.address)/", requests)
        }
    }

    @Test("a request that may not arrive twice is not sent again where a kept connection breaks")
    func notRepeated() async throws {
        try await withFickleServer { url, requests in
            try await withSender { sender in
                try await #expect(sender.send(request(url)).status == 200)
                let error = try await sender.failure(request(url))
                #expect(error.code == .failed && error.mayHaveArrived, "\(error)")
                #expect(requests.values == ["1", "1"])
                try await #expect(sender.send(request(url)).status == 200)
            }
        }
    }

    @Test("one that may is sent again", arguments: ["PUT", "GET", "POST"])
    func repeated(method: String) async throws {
        try await withFickleServer { url, requests in
            try await withSender { sender in
                for _ in 0..<2 {
                    let request = self.request(url, method, headers: [("Idempotency-Key", "17")])
                    try await #expect(sender.send(request).status == 200)
                }
                #expect(requests.values == ["1", "1", "2"])
            }
        }
    }

    @Test("a server that closes instead of answering may have the request; one that never shakes hands has not")
    func silent() async throws {
        try await withLoop { loop in
            let closing = try await listen(loop, nil) { StreamEnd(onBytes: { $0.stream?.close() }) }
            let silent = try await listen(loop, nil) { StreamEnd() }
            try await withSender { sender in
                let error = try await sender.failure(request("http://\(closing.address)/"))
                #expect(error.code == .failed && error.mayHaveArrived, "\(error)")
                for (scheme, hasArrived) in [("http", true), ("https", false)] {
                    var request = self.request("\(scheme)://\(silent.address)/")
                    (request.connectTimeout, request.timeout) = (.milliseconds(500), .milliseconds(500))
                    var error = try await sender.failure(request)
                    // Nothing has left where the sender got no processor in that time.
                    while hasArrived && !error.mayHaveArrived { error = try await sender.failure(request) }
                    #expect(error.code == .timedOut && error.mayHaveArrived == hasArrived, "\(error)")
                }
            }
        }
    }

    @Test("a name that is never found ends at the time for the connection")
    func slowName() async throws {
        let sender = try CurlSender.start(OutgoingRoute()) { _, _, _ in }
        var request = self.request("http://slow.example/")
        request.connectTimeout = .milliseconds(50)
        let error = try await sender.failure(request)
        #expect(error.code == .timedOut && !error.mayHaveArrived, "\(error)")
        await sender.shutdown()
    }

    @Test("whoever stops waiting closes the connection, and hears whether the request may have arrived")
    func cancelled() async throws {
        try await withLoop { loop in
            let ends = Collector<StreamEnd>()
            let listener = try await listen(loop, nil) {
                let end = StreamEnd()
                ends.append(end)
                return end
            }
            try await withSender { sender in
                let url = "http://\(listener.address)/"
                let task = Task { try await sender.failure(request(url)) }
                _ = await ends.wait(for: 1)[0].arrivals.wait(for: 1)
                task.cancel()
                let error = try await task.value
                #expect(error.code == .failed && error.mayHaveArrived, "\(error)")
                _ = await ends.values[0].closed.wait(for: 1)
                // Before it began.
                let early = Task {
                    while !Task.isCancelled { await Task.yield() }
                    return try await sender.failure(request(url))
                }
                early.cancel()
                #expect(try await early.value.code == .failed)
            }
        }
    }

    @Test("the shutdown ends what is under way and what is kept, and nothing is sent behind it")
    func shutdown() async throws {
        try await withLoop { loop in
            let ends = Collector<StreamEnd>()
            let listener = try await listen(loop, nil) {
                let end = StreamEnd(onBytes: { end in
                    guard end.received.withLock({ $0.starts(with: "GET".utf8) }) else { return }
                    end.stream?.write(Array("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n".utf8).span.bytes)
                })
                ends.append(end)
                return end
            }
            let sender = try CurlSender.start(to: .all)
            let url = "http://\(listener.address)/"
            let waiting = Task { try await sender.failure(request(url)) }
            _ = await ends.wait(for: 1)[0].arrivals.wait(for: 1)
            try await #expect(sender.send(request(url, "GET")).status == 200)
            await sender.shutdown()
            #expect(try await waiting.value.mayHaveArrived)
            for end in ends.values { _ = await end.closed.wait(for: 1) }
            let late = try await sender.failure(request(url))
            #expect(late.code == .failed && !late.mayHaveArrived, "\(late)")
            await sender.shutdown()
        }
    }
}
