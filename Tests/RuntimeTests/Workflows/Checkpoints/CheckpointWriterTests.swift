import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows

@Suite("CheckpointWriter")
struct CheckpointWriterTests {
    @Test("a delivered value is visible at once, and the late answer to an earlier write does not replace it")
    func lateAnswer() {
        let run = Run(
            sequence: 1, runID: RunID(high: 0, low: 1), type: WorkflowType("w", version: 1), contentType: "",
            input: [], startedAt: 0, status: .parked)
        var writer = CheckpointWriter("a", in: run)
        let (first, second) = (writer.claimForFunction(), writer.claimForFunction())
        writer.note([1], in: first)
        #expect(writer.latest == [1])
        writer.note([2], in: second)
        writer.didWrite(CheckpointWriter.Write(slot: first, value: [1], keepLast: nil) { _ in })
        #expect(writer.latest == [2])
    }
}
