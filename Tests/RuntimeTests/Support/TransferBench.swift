import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues

/// Groups by number, for tests of what goes on between them.
struct TransferBench {
    var bench: Bench
    let group: GroupID

    init(_ group: UInt64, slots: [Int] = []) throws {
        self.group = GroupID(group)
        bench = Bench(machine: WorkflowStateMachine(of: self.group))
        try bench.apply([Bench.register(group)])
        if !slots.isEmpty { try apply(.openSlots(slots, epoch: 1)) }
    }

    var state: WorkflowState { bench.machine.state }

    @discardableResult
    mutating func apply(_ operation: TransferOperation) throws -> WorkflowAnswer {
        try bench.apply([.transfer(operation)])
    }

    mutating func start(
        _ id: String, run: UInt64 = 1, _ placement: WorkflowOperation.StartRun.Placement = .atHome, below: UInt64 = 0,
        type: WorkflowType = Bench.type
    ) throws -> WorkflowAnswer {
        guard case .startRun(var start) = Bench.start(id, type, run: run) else { preconditionFailure() }
        (start.placement, start.admitBelow) = (placement, below)
        return try bench.apply([.startRun(start)])
    }

    mutating func reserve(
        _ id: String, run: UInt64, at group: UInt64, instead: UInt64? = nil, of replaced: UInt64 = 0,
        isLost: Bool = false
    ) throws -> WorkflowAnswer {
        try apply(
            .reserveRun(
                .init(
                    workflowID: id, runID: RunID(high: 7, low: run), group: GroupID(group),
                    replacing: instead.map {
                        .init(runID: RunID(high: 7, low: $0), group: GroupID(replaced), isLost: isLost)
                    })))
    }

    mutating func end(_ id: String, run: UInt64 = 1) throws {
        let epoch = try #require(bench.machine.run(id)?.epoch)
        try bench.apply([.finishRun(Bench.address(id, run: run), .success([]))], epoch: epoch)
    }

    func restarted() throws -> TransferBench {
        var copy = self
        let machine = WorkflowStateMachine(of: group)
        try machine.restore(bench.machine.snapshotView().serialize(), formatVersion: WorkflowStateMachine.formatVersion)
        #expect(machine.stateHash == bench.machine.stateHash)
        copy.bench.machine = machine
        return copy
    }

    func address(_ id: String) -> Transfers.Address? { state.transfers.addresses[RunKey("default", id)] }
}
