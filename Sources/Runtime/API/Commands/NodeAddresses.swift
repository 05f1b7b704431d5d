package import FlotillaIO
import FlotillaValues

/// The HTTP addresses of a client or a worker. Requests go to one of them until it fails or hangs.
package final class NodeAddresses: Sendable {
    private struct State {
        /// Counts the changes of the address, so that concurrent failures move on only once.
        var place = 0
        /// The addresses that did not answer the last probe, and until when they are skipped.
        var skipped: (indices: Set<Int>, until: ContinuousClock.Instant) = ([], .now)
        var isProbing = false
        var nodes: [Requests]
    }

    /// The long requests to one address.
    private struct Requests {
        var silentSince = ContinuousClock.now
        /// A caller has given up since the last probe.
        var wasAbandoned = false
        var hangs: [ObjectIdentifier: Promise<Void>] = [:]
    }

    private enum Health { case ready, unready, hung, down }

    private static let probeTimeout: Duration = .milliseconds(1_500)
    private static let silenceMax: Duration = .seconds(2)
    private static let skipTime: Duration = .seconds(15)

    /// With their schemes. There is at least one.
    package let all: [String]
    private let state: Lock<State>

    package init(_ hosts: [String], usesTLS: Bool) {
        all = hosts.map { $0.contains("://") ? $0 : (usesTLS ? "https://" : "http://") + $0 }
        state = Lock(State(nodes: hosts.map { _ in Requests() }))
    }

    package var place: Int { state.withLock { $0.place } }

    package subscript(place: Int) -> String { all[place % all.count] }

    /// Moves on to the next address, unless another request has done that.
    package func leave(_ place: Int) {
        state.withLock { state in
            guard state.place == place else { return }
            let skipped = state.skipped.until > .now ? state.skipped.indices : []
            state.place = (place + 1..<place + all.count).first { !skipped.contains($0 % all.count) } ?? place + 1
        }
    }

    /// Sends a request, which times out early if a probe finds that its node hangs.
    package func send(_ request: OutgoingRequest, at place: Int, by sender: CurlSender) async throws(OutgoingError)
        -> OutgoingAnswer
    {
        // A large upload may be what delays the probe.
        guard all.count > 1, request.timeout > .seconds(10), request.body.count < 256 << 10 else {
            return try await sender.send(request)
        }
        let index = place % all.count
        let hang = Promise<Void>()
        state.withLock { state in
            if state.nodes[index].hangs.isEmpty { state.nodes[index].silentSince = .now }
            state.nodes[index].hangs[hang.id] = hang
        }
        defer { state.withLock { $0.nodes[index].hangs[hang.id] = nil } }
        let outcome = await withTaskGroup(of: Result<OutgoingAnswer, OutgoingError>?.self) { group in
            defer { group.cancelAll() }
            group.addTask {
                do throws(OutgoingError) { return .success(try await sender.send(request)) } catch {
                    return .failure(error)
                }
            }
            group.addTask {
                try? await hang.wait()
                return nil
            }
            return await group.next() ?? nil
        }
        if Task.isCancelled { state.withLock { $0.nodes[index].wasAbandoned = true } }
        guard let outcome else {
            throw OutgoingError(.timedOut, "\(all[index]) does not respond", mayHaveArrived: true)
        }
        let answer = try outcome.get()
        state.withLock { $0.nodes[index].silentSince = .now }
        return answer
    }

    /// Probes the nodes that have open requests and give no answers, until the task is cancelled.
    package func watch(by sender: CurlSender) async {
        while all.count > 1, (try? await Task.sleep(for: Self.silenceMax)) != nil {
            for index in all.indices {
                let (node, wasAbandoned) = state.withLock {
                    ($0.nodes[index], exchange(&$0.nodes[index].wasAbandoned, with: false))
                }
                guard wasAbandoned || !node.hangs.isEmpty && node.silentSince.duration(to: .now) > Self.silenceMax
                else { continue }
                let place = place
                switch await probe(index, "/health/ready?client=1", by: sender) {
                case .hung: await probeAll(by: sender)
                // Its open requests may still succeed.
                case .unready where place % all.count == index: leave(place)
                case .ready, .unready, .down: break
                }
            }
        }
    }

    /// Finds all addresses that hang. Trying them in turn would take longer than the nodes wait for a worker.
    package func probeAll(by sender: CurlSender) async {
        guard all.count > 1, !state.withLock({ exchange(&$0.isProbing, with: true) }) else { return }
        defer { state.withLock { $0.isProbing = false } }
        let findings = await concurrently(Array(all.indices)) { await self.probe($0, "/health/live", by: sender) }
        guard findings.contains(.ready) || findings.contains(.unready), !Task.isCancelled else { return }
        let hung = all.indices.filter { findings[$0] == .hung }
        let (place, hangs) = state.withLock { state in
            state.skipped = (Set(hung), .now + Self.skipTime)
            return (state.place, hung.flatMap { state.nodes[$0].hangs.values })
        }
        if hung.contains(place % all.count) { leave(place) }
        for hang in hangs { hang.fulfill(()) }
    }

    private func probe(_ index: Int, _ path: String, by sender: CurlSender) async -> Health {
        var request = OutgoingRequest(all[index] + path)
        (request.method, request.timeout) = ("GET", Self.probeTimeout)
        do { return try await sender.send(request).status == 503 ? .unready : .ready } catch {
            return error.code == .timedOut ? .hung : .down
        }
    }
}
