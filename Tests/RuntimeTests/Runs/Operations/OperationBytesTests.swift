import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import Flotilla
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// Logs and snapshots of released versions hold these bytes: a later one must write and read them as they are.
@Suite("Operations of a workflow group as bytes", .timeLimit(.minutes(10)))
struct OperationBytesTests {
    private static let run = RunAddress(workflowID: "a", runID: RunID(high: 7, low: 1))
    private static let key = StepKey("s", 3)
    private static let parent = RunRelations.Parent(
        workflowID: "p", runID: RunID(high: 7, low: 2), execution: 2, child: StepKey("$child/c", 1))

    private static let policy = RetentionPolicy(
        finished: WorkflowRetention(age: .nanoseconds(1), count: 2),
        failed: WorkflowRetention(age: .nanoseconds(3), count: 4), idWindow: .nanoseconds(5), rememberedIDsMax: 6)

    private static let full = WorkflowOperation.StartRun(
        workflowID: "a", runID: run.runID, type: Bench.type, input: [49], contentType: "application/json",
        placement: .reserved(epoch: 4), admitBelow: 5, runLimit: 6, typeLimit: 7,
        attributes: RunAttributes().merging([ByteText("k"): ByteText("v")]), parent: parent,
        trace: TraceContext(traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"))

    private static let operations: [(WorkflowOperation, String)] = [
        (
            .startRun(full),
            """
            1 0a01611210000000000000000700000000000000011a050a017710012201312a106170706c69636174\
            696f6e2f6a736f6ec00202c80204d00205b204060a016b120176ba04230a017012100000000000000007\
            00000000000000021a08246368696c642f63200128028005068805079205390a3730302d306166373635\
            31393136636434336464383434386562323131633830333139632d623761643662373136393230333333\
            312d3031
            """
        ),
        (
            .recordStep(run, key, value: [1], StepEffort(attempt: 2, duration: -3), keeping: 4),
            "2 0a01611210000000000000000700000000000000011a017320032a0101300238054004"
        ),
        (.startTimer(run, key, .after(5)), "3 0a01611210000000000000000700000000000000011a017320032805"),
        (.startTimer(run, key, .at(0)), "3 0a01611210000000000000000700000000000000011a017320033000"),
        (.fireTimer(run, key), "4 0a01611210000000000000000700000000000000011a01732003"),
        (.fireTimer(run, key, at: 3), "4 0a01611210000000000000000700000000000000011a017320032806"),
        (.setCheckpoint(run, key, value: [1]), "5 0a01611210000000000000000700000000000000011a017320032a0101"),
        (.finishRun(run, .success([])), "6 0a01611210000000000000000700000000000000011a00"),
        (
            .finishRun(run, .failure(WorkflowFailure(type: "t", message: "m"))),
            "6 0a016112100000000000000007000000000000000122060a017412016d"
        ),
        (.finishRun(run, .cancelled), "6 0a01611210000000000000000700000000000000012801"),
        (.registerExecutor(node: NodeID(1), boot: 2, capabilities: [Bench.type]), "7 080110021a050a01771001"),
        (.loseExecutor(node: NodeID(1), registration: 2), "8 08011002"),
        (.pruneRun(workflowID: "a"), "9 0a0161"),
        (.pruneFinished(keeping: WorkflowRetention(age: .zero, count: 0), limit: 7), "10 080010001807"),
        (.controlRun(workflowID: "a", .pause, reason: "r"), "11 0a016110031a0172"),
        (
            .recordFailure(
                run, key,
                StepFailure(
                    failure: WorkflowFailure(type: "t", message: "m"), effort: StepEffort(attempt: 2, duration: 3),
                    delay: 0, progress: [], thrown: [1])),
            "12 0a01611210000000000000000700000000000000011a017320032a060a017412016d3002380640004a00520101"
        ),
        (.transfer(.seal(epoch: 3)), "32 2003"),
        (.transfer(.exportRun(run, to: GroupID(21))), "33 0a01611210000000000000000700000000000000011815"),
        (
            .transfer(
                .importRun(
                    .init(
                        source: GroupID(20), number: 2, acknowledgedBelow: 1, offset: 4, checksum: 5, isLast: true,
                        bytes: [6]))), "34 0814100218012004280530013a0106"
        ),
        (
            .transfer(
                .completeExport(.init(target: GroupID(21), number: 2, isAccepted: true, isKnownAtHome: true))),
            "35 0815100218012001"
        ),
        (
            .transfer(
                .setAddress(
                    workflowID: "a", Transfers.Address(runID: run.runID, group: GroupID(21), epoch: 3), isFirst: true)),
            "36 0a0161121000000000000000070000000000000001181520032801"
        ),
        (.transfer(.clearAddress(workflowID: "a", run.runID)), "37 0a0161121000000000000000070000000000000001"),
        (
            .transfer(
                .reserveRun(
                    .init(
                        workflowID: "a", runID: run.runID, group: GroupID(21),
                        replacing: .init(runID: parent.runID, group: GroupID(20), isLost: true)))),
            "38 0a0161121000000000000000070000000000000001181522100000000000000007000000000000000228143001"
        ),
        (.transfer(.openSlots([1, 2, 5], epoch: 3)), "39 20032a0401020501"),
        (
            .transfer(.closeSlots([1, 2, 5], epoch: 3, home: GroupID(21), instead: GroupID(0))),
            "40 181520032a04010205013000"
        ),
        (
            .transfer(
                .handOver(
                    epoch: 3,
                    [
                        .init(
                            key: RunKey("n", "a"),
                            address: Transfers.Address(runID: run.runID, group: GroupID(21), epoch: 3))
                    ])), "41 20033a1c0a016e1201611a100000000000000007000000000000000120152803"
        ),
        (.transfer(.releaseSlots([1, 2, 5], epoch: 3)), "42 20032a0401020501"),
        (.transfer(.confirmRelease(workflowID: "a", run.runID)), "43 0a0161121000000000000000070000000000000001"),
        (.transfer(.listExport(Transfers.ID(target: GroupID(21), number: 2))), "44 08151002"),
        (
            .message(
                .send(
                    .init(
                        workflowID: "a", runID: run.runID, box: Mailbox(.signal, "b"), value: [1], sender: "s",
                        number: 2))),
            "64 0a01611210000000000000000700000000000000011a087369676e616c2f622a01013a01734002"
        ),
        (.message(.limit(run, ask: key, -5)), "65 0a01611210000000000000000700000000000000011a017320034809"),
        (
            .message(.take(run, ask: key, number: 0, isDue: true)),
            "66 0a01611210000000000000000700000000000000011a0173200350016000"
        ),
        (.message(.reply(run, key, .value([]))), "67 0a01611210000000000000000700000000000000011a017320032a00"),
        (
            .message(.reply(run, key, .failure(WorkflowFailure(type: "t", message: "m")))),
            "67 0a01611210000000000000000700000000000000011a0173200332060a017412016d"
        ),
        (
            .message(.createAwakeable(run, key, secret: [1], limits: .init(total: 0, silence: 2))),
            "68 0a01611210000000000000000700000000000000011a017320035a010168007002"
        ),
        (
            .message(.complete(run, key, secret: [1], .value([2]))),
            "69 0a01611210000000000000000700000000000000011a017320032a01025a0101"
        ),
        (.message(.announce(run, ask: key)), "70 0a01611210000000000000000700000000000000011a01732003"),
        (
            .composition(.setAttributes(run, key, [ByteText("k"): ByteText("v"), ByteText("l"): nil])),
            "71 0a01611210000000000000000700000000000000011a017320032a060a016b1201762a030a016c"
        ),
        (
            .composition(
                .continueRun(
                    .init(run: run, type: Bench.type, input: [49], formerID: parent.runID, kept: [parent.child]))),
            """
            72 0a01611210000000000000000700000000000000011a050a017710012201312a10000000000000000\
            70000000000000002320c0a08246368696c642f631001
            """
        ),
        (
            .relation(
                .send(
                    run,
                    OutboxMessage(
                        workflowID: "c",
                        content: .startChild(type: Bench.type, input: [49], attributes: full.attributes),
                        step: parent.child, createdAt: 0), .cancel)),
            """
            73 0a0161121000000000000000070000000000000001180222212a01633208246368696c642f6338015\
            2050a017710015a013162060a016b120176
            """
        ),
        (
            .relation(
                .send(
                    run,
                    OutboxMessage(
                        workflowID: "c", content: .signal(name: "n", value: []), step: key, createdAt: 0), nil)),
            "73 0a0161121000000000000000070000000000000001220d2a0163320173380342016e4a00"
        ),
        (
            .relation(.completeDelivery(run, number: 2, [], isFailure: true)),
            "74 0a0161121000000000000000070000000000000001280232003801"
        ),
        (
            .relation(.takeEnd(run, child: parent.child)),
            "75 0a01611210000000000000000700000000000000014208246368696c642f634801"
        ),
        (
            .relation(.reportEnd(parent, child: run.runID, [1])),
            """
            76 12100000000000000007000000000000000132010152230a017012100000000000000007000000000\
            00000021a08246368696c642f6320012802
            """
        ),
        (
            .relation(.closeChild(workflowID: "a", parent: parent.runID, .terminate)),
            "77 0a01611210000000000000000700000000000000021801"
        ),
        (
            .recordProgress(run, key, attempt: 2, value: [1]),
            "80 0a01611210000000000000000700000000000000011a017320032a01013002"
        ),
        (
            .fork(ForkRun(origin: .init(source: run, step: key), start: full, archive: ForkArchive(before: 9))),
            """
            85 0a01611210000000000000000700000000000000011a017320032aab010a016112100000000000000\
            00700000000000000011a050a017710012201312a106170706c69636174696f6e2f6a736f6ec00202c80\
            204d00205b204060a016b120176ba04230a01701210000000000000000700000000000000021a0824636\
            8696c642f63200128028005068805079205390a3730302d3061663736353139313663643433646438343\
            4386562323131633830333139632d623761643662373136393230333333312d303132021009
            """
        ),
        (.message(.heartbeat(run, key, secret: [1])), "90 0a01611210000000000000000700000000000000011a017320035a0101"),
        (
            .trap(TrapReport(run: run, epoch: 2, node: NodeID(1), part: "s")),
            "91 0a0161121000000000000000070000000000000001180220012a0173"
        ),
        (.archiveEnded(keptBytes: 5), "92 0805"),
        (.death(DeathReport(node: NodeID(1), suspects: [.init(sequence: 2, epoch: 3)])), "93 0801120408021003"),
        (.lendRun(run, to: "w", reassigns: true), "94 0a01611210000000000000000700000000000000011a01772001"),
        (.releaseRun(run), "95 0a0161121000000000000000070000000000000001"),
        (
            .commitCalls(run, state: [1], replies: [.init(message: key, value: [2])]),
            "96 0a01611210000000000000000700000000000000011a010122080a017310031a0102"
        ),
        (
            .relation(.retryChild(workflowID: "a", parent: parent, formerID: run.runID)),
            """
            97 0a016112100000000000000007000000000000000152230a01701210000000000000000700000000\
            000000021a08246368696c642f6320012802
            """
        ),
        (.suspendRuns([.init(sequence: 1, epoch: 2, eventVersion: 3, wakeAt: 4)]), "98 0a080801100218062008"),
        (.assignRuns(limit: 5, wakes: true), "99 08051001"),
        (.replayRunsAhead(after: 3), "105 0803"),
        (
            .reviseRun(
                .init(
                    address: run, step: key, mode: .reopen, identity: SHA256Digest(of: []), epoch: 4, input: [49],
                    attributes: full.attributes, progress: [50], historyID: parent.runID)),
            "108 0a01611210000000000000000700000000000000011a0173200328023220"
                + "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
                + "38044201314a060a016b1201765201325a1000000000000000070000000000000002"
        ),
        (
            .recordLastProgress(.init(address: run, step: key, value: [49], attempt: 2, node: NodeID(5))),
            "109 0a01611210000000000000000700000000000000011a017320032a013130023805"
        ),
        (
            .finishRun(run, .failure(WorkflowFailure(type: "t", message: "m")), retryPlan: RetryPlan(steps: [key])),
            "6 0a016112100000000000000007000000000000000122060a017412016d32070a050a01731003"
        ),
        (.loseExecutor(node: NodeID(1), registration: 2, draining: [3]), "8 080110021a0103"),
        (.advanceQueues(limit: 7), "110 0807"),
        (.advanceQueues(limit: 7, isHeld: false), "110 08071000"),
        (.requeueRun(.init(workflowID: "a", priority: 2, delay: .zero)), "112 0a016110021800"),
        (.holdExecutor(.init(node: NodeID(1), boot: 2, heldSince: 3)), "113 080110021806"),
        (.storeRuns([1, 300]), "116 0a0301ac02"),
        (
            .moveRun(
                run, from: WorkflowType("w", version: 1), to: WorkflowTarget(version: 2, build: "b"), builds: ["b"]),
            "115 0a01611210000000000000000700000000000000011a050a0177100120022a0162320162"
        ),
        (
            .setQueue(.init(name: "q", runID: run.runID, limits: .init(concurrency: 5, perKey: 2))),
            "111 0a01711210000000000000000700000000000000011a0408051002"
        ),
        (.applyRetention(policy, limit: 7), "100 0801100218072003280430053806"),
        (
            .transfer(.handOverIDs(epoch: 2, [RememberedID(fingerprint: .init(RunKey("default", "a")), expiry: 9)])),
            "101 20023a107254e39035a4797da8b5e96300000009"
        ),
        (
            .transfer(.clearAddress(workflowID: "a", run.runID, expiry: 9)),
            "37 0a01611210000000000000000700000000000000013009"
        ),
    ]

    @Test("every operation is written and read as released versions do it")
    func bytes() throws {
        for (operation, bytes) in Self.operations {
            let encoded = operation.encoded
            let hex = encoded.body.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
            #expect("\(encoded.type) \(hex)" == bytes && encoded.version == 1)
            #expect(try WorkflowOperation(encoded) == operation)
        }
        #expect(Set(Self.operations.map(\.0.encoded.type)) == Set(Self.names.keys))
    }

    private static let names: [UInt32: String] = [
        1: "startRun", 2: "recordStep", 3: "startTimer", 4: "fireTimer", 5: "setCheckpoint", 6: "finishRun",
        7: "registerExecutor", 8: "loseExecutor", 9: "pruneRun", 10: "pruneFinished", 11: "controlRun",
        12: "recordFailure", 32: "seal", 33: "exportRun", 34: "importRun", 35: "completeExport",
        36: "setAddress", 37: "clearAddress", 38: "reserveRun", 39: "openSlots", 40: "closeSlots",
        41: "handOver", 42: "releaseSlots", 43: "confirmRelease", 44: "listExport", 64: "send", 65: "limit",
        66: "take", 67: "reply", 68: "createAwakeable", 69: "complete", 70: "announce", 71: "setAttributes",
        72: "continueRun", 73: "post", 74: "settle", 75: "takeEnd", 76: "reportEnd", 77: "closeChild",
        80: "recordProgress", 85: "forkRun", 90: "heartbeat", 91: "reportTrap", 92: "archiveEnded",
        93: "reportDeath", 94: "lendRun", 95: "releaseRun", 96: "commitCalls", 97: "retryChild",
        98: "suspendRuns", 99: "assignRuns", 100: "applyRetention", 101: "handOverIDs", 105: "replayRunsAhead",
        108: "reviseRun", 109: "recordLastProgress", 110: "advanceQueues", 111: "setQueue", 112: "requeueRun",
        113: "holdExecutor", 115: "moveRun", 116: "storeRuns",
    ]

    @Test("a number, version or field that this version does not know stops the group, and is named")
    func unknown() throws {
        func error(_ number: UInt32, version: UInt32 = 1, _ body: [UInt8] = []) -> ApplyError? {
            #expect(throws: ApplyError.self) {
                try WorkflowOperation(Operation(type: number, version: version, body: body))
            }
        }
        for number: UInt32 in 0...120 {
            guard let name = Self.names[number] else {
                let unknown = error(number)
                #expect(unknown?.code == .unknownCommand && unknown?.message.contains("\(number) is unknown") == true)
                continue
            }
            let newer = error(number, version: 2)
            #expect(newer?.code == .unknownVersion && newer?.message.contains("version 2 of '\(name)'") == true)
            // Field 99, with 1 as its value.
            let longer = error(number, [0x98, 0x06, 1])
            #expect(longer?.code == .unknownField && longer?.message.contains("'\(name)': field 99 of") == true)
            let damaged = error(number, [0x80])
            #expect(damaged?.code == .damagedCommand && damaged?.message.contains("'\(name)'") == true)
        }
    }
}
