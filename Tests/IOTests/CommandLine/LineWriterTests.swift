import FlotillaIO
import Glibc
import Testing

@Suite("Line writers")
struct LineWriterTests {
    @Test("an output that is stuck holds up neither a writer nor the end, and what did not fit is counted")
    func stuckOutput() async throws {
        var ends: [CInt] = [0, 0]
        try #require(pipe(&ends) == 0)
        let (gate, key) = (ends[0], ends[1])
        defer { close(gate) }
        let texts = Lock<[String]>([])
        let begun = Latch()
        let writer = LineWriter { text in
            begun.open()
            var byte: UInt8 = 0
            // Waits until the other end is closed.
            _ = read(gate, &byte, 1)
            texts.withLock { $0.append(text) }
        }
        writer.write("first\n")
        await begun.wait()
        let half = String(repeating: "x", count: (1 << 19) - 1) + "\n"
        for _ in 0..<5 { writer.write(half) }
        await writer.flush(within: .milliseconds(1))
        #expect(texts.withLock { $0 }.isEmpty)

        close(key)
        await writer.flush(within: .seconds(60))
        #expect(
            texts.withLock { $0 } == [
                "first\n", half + half + "3 log lines were dropped because the reader was too slow\n",
            ])
    }
}
