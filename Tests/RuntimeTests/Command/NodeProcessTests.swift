import FlotillaIO
import Testing

@testable import FlotillaCommands

@Suite("What a node tells systemd", .timeLimit(.minutes(10)))
struct NodeProcessTests {
    @Test("a node that becomes ready in time is announced once, without a status")
    func ready() async {
        let notes = Lock<[String]>([])
        let isReady = await NodeProcess.announce(
            within: .seconds(3_600), {}, note: { status in notes.withLock { $0.append(status) } })
        #expect(isReady && notes.withLock { $0 } == [""])
    }

    @Test("a node without a majority is announced with the reason, which is cleared once it is ready")
    func late() async {
        let (notes, majority) = (Lock<[String]>([]), Promise<Bool>())
        let isReady = await NodeProcess.announce(
            within: .zero, { _ = try await majority.wait() },
            note: { status in
                notes.withLock { $0.append(status) }
                majority.fulfill(true)
            })
        let said = notes.withLock { $0 }
        #expect(isReady && said.count == 2 && said.first?.contains("majority") == true && said.last == "")
    }

    @Test("a node that stops before it is ready is not announced")
    func stopped() async {
        let isReady = await NodeProcess.announce(
            within: .seconds(3_600), { throw CancellationError() }, note: { Issue.record("announced with '\($0)'") })
        #expect(!isReady)
    }
}
