import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaSimulation
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Versions side by side", .timeLimit(.minutes(5)))
struct WorkflowVersionTests {
    @Test(
        "a run of version 1 finishes on version 1 after version 2 was registered, whoever chooses the version",
        arguments: [UInt32(1), FeatureLevel.release2])
    func versions(level: UInt32) async throws {
        try await withCluster(featureLevel: level) { cluster in
            let one = Workflow("v", version: 1) {
                (_: Int, context: WorkflowContext) async throws -> String in
                try await context.sleep(for: .seconds(10))
                return "one"
            }
            let two = Workflow("v", version: 2) {
                (_: Int, _: WorkflowContext) async throws -> String in "two"
            }
            let first = try cluster.start(1, [one])
            try await first.until { !$0.executors.isEmpty }
            _ = try await first.engine.start(one, id: "old", input: 0)
            try await first.until { $0.run("old")?.timers.count == 1 }
            let second = try cluster.start(2, [one, two])
            try await second.until { $0.executors.count == 2 }
            let new = try await first.engine.start(
                type: "v", version: nil, id: "new", input: Array("0".utf8))
            #expect(new.type.version == 2)
            #expect(try await second.engine.result(of: "new", as: String.self) == "two")
            first.die()
            try await cluster.lose(first, noticedBy: second)
            cluster.clock.advance(by: .seconds(11))
            #expect(try await second.engine.result(of: "old", as: String.self) == "one")
            #expect(try await second.engine.describe("old").info.version == 1)
            // Without a version, the id's own run is found, not a conflict.
            let again = try await second.engine.start(
                type: "v", version: nil, id: "old", input: Array("0".utf8))
            #expect(again.existed && again.type.version == 1)
            let conflict = await #expect(throws: WorkflowError.self) {
                try await second.engine.start(type: "v", version: nil, id: "old", input: Array("1".utf8))
            }
            let unknown = await #expect(throws: WorkflowError.self) {
                try await second.engine.start(type: "w", version: nil, id: "other", input: Array("0".utf8))
            }
            #expect(conflict?.code == .conflict && unknown?.code == .unknownWorkflow)
            // Members of an earlier level would stop at an open version.
            let areOpen = try cluster.log.flatMap(\.command.operations).compactMap { operation -> Bool? in
                if case .startRun(let start) = try WorkflowOperation(operation) { start.isVersionOpen } else { nil }
            }
            #expect(areOpen == [false] + Array(repeating: level == FeatureLevel.release2, count: 3))
        }
    }

    @Test(
        "a run whose version no live node has is parked with that reason, and goes on when one comes"
    )
    func parked() async throws {
        try await withCluster { cluster in
            let one = Workflow("v", version: 1) {
                (_: Int, context: WorkflowContext) async throws -> String in
                let begun = try await context.step("begin") { _ in "one" }
                try await context.sleep(for: .seconds(10))
                return begun
            }
            let two = Workflow("v", version: 2) {
                (_: Int, _: WorkflowContext) async throws -> String in "two"
            }
            let first = try cluster.start(1, [one])
            try await first.until { !$0.executors.isEmpty }
            let second = try cluster.start(2, [two])
            try await second.until { $0.executors.count == 2 }
            _ = try await second.engine.start(one, id: "old", input: 0)
            try await second.until { $0.run("old")?.timers.count == 1 }
            first.die()
            try await cluster.lose(first, noticedBy: second)
            let info = try await second.engine.describe("old").info
            #expect(info.status == .parked && info.owner == nil)
            #expect(info.parkedReason?.contains("no live node has 'v' version 1") == true)
            // A start of what is known but not there is kept, too.
            _ = try await second.engine.start(one, id: "late", input: 0)
            #expect(
                try await second.engine.list(WorkflowFilter(status: .parked)).runs.map(\.workflowID)
                    == ["old", "late"])
            let third = try cluster.start(3, [one])
            try await third.until { $0.run("late")?.timers.count == 1 }
            cluster.clock.advance(by: .seconds(11))
            #expect(try await third.engine.result(of: "old", as: String.self) == "one")
            #expect(try await third.engine.result(of: "late", as: String.self) == "one")
        }
    }

    @Test("a start without a version finds a name that Unicode spells in another way")
    func spelling() async throws {
        try await withCluster { cluster in
            let workflow = Workflow("caf\u{E9}", version: 3) { (_: Int, _: WorkflowContext) async throws -> Int in 0 }
            let node = try cluster.start(1, [workflow])
            try await node.until { !$0.executors.isEmpty }
            let run = try await node.engine.start(type: "cafe\u{301}", version: nil, id: "a", input: Array("0".utf8))
            #expect(run.type == workflow.type)
        }
    }
}
