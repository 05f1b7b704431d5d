import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// A worker's operations reach every replica, so one that traps would end all of them.
@Suite("Operations that a worker may ask for", .timeLimit(.minutes(5)))
struct BodyOperationTests {
    private static let run = Bench.address("a")
    private static let failure = WorkflowFailure(type: "t", message: "m")

    @Test("a worker may have recorded what a body can, and of its own run alone")
    func allowed() {
        let run = Self.run
        let step = WorkflowOperation.recordStep(run, StepKey("s", 0), value: [])
        #expect(step.isAllowed(toBodyOf: "a") && !step.isAllowed(toBodyOf: "b"))
        let others: [WorkflowOperation] = [
            .recordStep(run, StepKey("s", .max), value: [], keeping: 1),
            .setCheckpoint(run, StepKey("$input", 0), value: []),
            .lendRun(run, to: "w"), .controlRun(workflowID: "a", .pause, reason: ""),
            .loseExecutor(node: NodeID(1), registration: 1),
            .relation(.send(run, OutboxMessage(workflowID: "b", content: .reportEnd, createdAt: 0), nil)),
        ]
        #expect(others.filter { $0.isAllowed(toBodyOf: "a") }.isEmpty)
    }

    @Test("with any names and numbers, in any order, they leave a state that can be described, stored and restored")
    func extremes() throws {
        var applied: Set<UInt32> = []
        let seeds = Simulation.seeds(1_500)
        for seed in seeds {
            var (bench, random) = (Bench(), SeededGenerator(seed: seed))
            try bench.apply([Bench.register(1), Bench.start("a")])
            for kind in [WorkflowMessageKind.signal, .update] {
                let box = Mailbox(kind, "m")
                try bench.apply([
                    .message(.send(.init(workflowID: "a", runID: nil, box: box, value: [49], sender: "s", number: 1)))
                ])
            }
            let names = Array(Self.names.shuffled(using: &random).prefix(2))
            for _ in 0..<60 {
                let sent = Self.operation(named: names, &random).encoded
                guard let operation = try? WorkflowOperation(sent), operation.isAllowed(toBodyOf: "a") else { continue }
                let epoch = try #require(bench.machine.run("a")).epoch
                let answer = try bench.apply([operation], epoch: epoch, level: FeatureLevel.newest)
                if answer.refusal == nil { applied.insert(sent.type) }
                bench.time += 1_000
            }
            let run = try #require(bench.machine.run("a"))
            #expect(WorkflowDescription(run, key: RunKey("default", "a")).epoch == run.epoch, "seed \(seed)")
            let restored = WorkflowStateMachine()
            #expect(throws: Never.self, "seed \(seed)") {
                try restored.restore(
                    bench.machine.snapshotView().serialize(), formatVersion: WorkflowStateMachine.formatVersion)
            }
            try #require(restored.stateHash == bench.machine.stateHash && restored.state.check() == nil, "seed \(seed)")
        }
        // One seed that is replayed does not reach every kind of operation.
        guard seeds.count > 1 else { return }
        #expect(applied.isSuperset(of: [2, 3, 4, 5, 6, 12, 65, 66, 67, 68, 70, 71, 72, 73, 80]))
    }

    private static let names = ["s", "", "signal/m", "update/m", "awakeable/s#0", "awakeable/", "$child/c", "$step/s"]

    private static func operation(named names: [String], _ random: inout SeededGenerator) -> WorkflowOperation {
        func one<Value>(_ values: Value...) -> Value { values[Int.random(in: values.indices, using: &random)] }
        func number() -> UInt64 { one(0, 0, 0, 0, 1, 1, 2, .max / 2 - 1, .max / 2, .max - 1, .max) }
        func time() -> Int64 { one(.min, -1, 0, 1, 5_000, .max - 1, .max) }
        let key = StepKey(one(names[0], names[1]), number())
        let value: [UInt8] = one([], [49], [255])
        let effort = StepEffort(attempt: one(0, 1, 2, .max), duration: time())
        let content: OutboxMessage.Content = one(
            .signal(name: key.name.text, value: value),
            .startChild(type: Bench.type, input: value, attributes: RunAttributes()))
        let message = OutboxMessage(workflowID: one("a", "c", ""), content: content, step: key, createdAt: time())
        let next = CompositionOperation.Continuation(
            run: run, type: Bench.type, input: value, formerID: RunID(high: 7, low: number()),
            kept: one([], [key, key]))
        if Int.random(in: 0..<40, using: &random) == 0 {
            return one(.finishRun(run, one(.success(value), .cancelled)), .composition(.continueRun(next)))
        }
        let failed = StepFailure(failure: failure, effort: effort, delay: one(nil, time()), progress: one(nil, value))
        let asks: MessageOperation = one(
            .limit(run, ask: key, time()), .announce(run, ask: key), .reply(run, key, .value(value)),
            .take(run, ask: key, number: number(), isDue: one(true, false), at: one(nil, time())),
            .createAwakeable(run, key, secret: value, limits: .init(total: time(), silence: time())))
        let relation: RelationOperation = one(.send(run, message, one(nil, .cancel)), .takeEnd(run, child: key))
        return one(
            .recordStep(run, key, value: value, effort, keeping: number(), at: one(nil, time())),
            .recordFailure(run, key, failed),
            .recordProgress(run, key, attempt: effort.attempt, value: value), .setCheckpoint(run, key, value: value),
            .startTimer(run, key, one(.after(time()), .at(time()))), .fireTimer(run, key, at: one(nil, time())),
            .composition(.setAttributes(run, key, [key.name: key.name])),
            .message(asks), .message(asks), .message(asks), .message(asks), .relation(relation), .relation(relation))
    }
}
