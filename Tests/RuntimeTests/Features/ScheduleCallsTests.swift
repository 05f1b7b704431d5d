import Testing

@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows

// On a busy machine, each of its many hops waits for a thread behind tests that compute.
@Suite("Calls on schedules", .timeLimit(.minutes(10))) struct ScheduleCallsTests {
    // On real threads, because the read races with the schedule's own workflow.
    @Test("a read shows the change that was acknowledged before it")
    func readsItsWrites() async throws {
        let tick = Workflow<Int, Int>("tick", version: 1) { number, _ in number }
        try await withNode(.init(listen: "127.0.0.1:0", data: .memory), workflows: [tick]) { node async throws in
            try await node.createSchedule("s", Schedule("tick", everySeconds: 86_400, input: 1))
            for number in 0..<300 {
                _ = try await node.changeSchedule("s", .pause(note: "\(number)"))
                let note = try await node.schedule("s").note
                try #require(note == "\(number)")
            }
        }
    }
}
