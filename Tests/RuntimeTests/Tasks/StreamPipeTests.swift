import FlotillaIO
import Testing

@testable import FlotillaTasks

@Suite struct StreamPipeTests {
    @Test(
        "messages arrive once and in order although segments are lost, repeated and reordered",
        arguments: UInt64(1)...20)
    func order(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var (pipes, wire) = ([StreamPipe(), StreamPipe()], [(to: Int, segment: StreamSegment)]())
        var (sent, received) = ([[[UInt8]]](repeating: [], count: 2), [[[UInt8]]](repeating: [], count: 2))
        for round in 0..<20_000 where round < 200 || !pipes.allSatisfy(\.isFlushed) {
            let side = round % 2
            if round < 200 {
                let size = round % 99 == 0 ? 700_000 : Int.random(in: 0...20, using: &random)
                sent[side].append([UInt8](repeating: UInt8(round), count: size))
                pipes[side].send(sent[side].last ?? [])
            }
            if round % 7 == 0 { pipes[side].tick() }
            var budget = StreamBatch.budget
            for segment in pipes[side].take(budget: &budget) {
                wire += repeatElement((to: 1 - side, segment: segment), count: Int.random(in: 0...2, using: &random))
            }
            wire.shuffle(using: &random)
            for _ in 0..<(wire.count + 1) / 2 {
                let (to, segment) = wire.removeLast()
                received[1 - to] += try pipes[to].receive(segment)
            }
        }
        let areEqual = sent == received
        #expect(areEqual && pipes.allSatisfy(\.isFlushed))
    }

    @Test(
        "an acknowledgement of unsent segments and an oversized message are refused",
        arguments: [StreamSegment(ack: .max), StreamSegment(number: 1, bytes: [255, 255, 255, 255])])
    func invalid(segment: StreamSegment) {
        var pipe = StreamPipe(messageBytesMax: 100)
        #expect(throws: WireError.self) { try pipe.receive(segment) }
    }
}
