import FlotillaAPI
import FlotillaIO
import Testing

@testable import FlotillaHost

@Suite struct RequestDeskTests {
    /// Fails the first five requests, each after a delay.
    private struct FailingNodes: RequestTarget {
        let delay: Duration
        let state = Lock((elapsed: Duration.zero, count: 0))

        var elapsed: Duration { state.withLock { $0.elapsed } }
        func sleep(for duration: Duration) async throws { state.withLock { $0.elapsed += duration } }

        func respond(to request: HostRequest) async throws -> HTTPResponse {
            state.withLock { state in
                state = (state.elapsed + delay, state.count + 1)
                return HTTPResponse(status: state.count > 5 ? 200 : 503, headers: [], body: [])
            }
        }
    }

    @Test("a wait outlasts nodes that stop one after another, and not a lost quorum", arguments: [18, 30])
    func heldPolls(seconds: Int) async throws {
        let response = try await RequestDesk.respond(
            to: HostRequest("GET", "/v1/workflows/a/result?wait=20s"), by: FailingNodes(delay: .seconds(seconds)),
            isIdempotent: true)
        #expect(response.status == (seconds == 18 ? 200 : 503))
    }
}
