import FlotillaIO
import Testing

@testable import FlotillaFeatures
@testable import FlotillaTasks
@testable import FlotillaValues

struct BodyLinkTests {
    private typealias Link = BodyLink<String, String>

    @Test("lines arrive once and in order, also one that is larger than a request, where each request comes twice")
    func pieces() async throws {
        let (sender, receiver) = (Link(on: EventLoop()), Link(on: EventLoop()))
        let lines = ["a\nb", String(repeating: "x", count: 1 << 20), "c"]
        for line in lines { sender.send(line) }
        for offset in [0, 0, 1 << 20, 1 << 20] {
            try receiver.receive(try await sender.outgoing(from: offset), at: offset)
        }
        receiver.close()
        let areEqual = await receiver.messages.reduce(into: [String]()) { $0.append($1) } == lines
        #expect(areEqual)
    }

    @Test("bytes behind a gap, a line without an end and one that is not understood are refused")
    func refusals() async {
        let link = Link(on: EventLoop(), lineBytesMax: 4)
        for (text, offset) in [("1", 1), ("1", Int.min), ("12345", 0), ("{\n", 0)] {
            #expect(throws: WorkflowError.self) { try link.receive(Array(text.utf8), at: offset) }
        }
        await #expect(throws: WorkflowError.self) { try await link.outgoing(from: .max) }
    }
}
