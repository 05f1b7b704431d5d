import FlotillaIO
import Testing

@testable import FlotillaHost

@Suite struct HostPipeTests {
    @Test("the mark of a backlog comes after the jobs before it, and a few jobs are no backlog")
    func backlog() throws {
        let (pipe, done) = (try HostPipe(), Lock<[Int]>([]))
        for number in 0..<1_000 {
            if number == 10 { #expect(pipe.markBacklog() == nil) }
            pipe.execute { done.withLock { $0.append(number) } }
        }
        let mark = try #require(pipe.markBacklog())
        while mark.value == nil, pipe.beginExchange() { _ = pipe.endExchange(into: .init(start: nil, count: 0)) }
        #expect(done.withLock { $0 } == Array(0..<1_000) && pipe.markBacklog() == nil)
    }
}
