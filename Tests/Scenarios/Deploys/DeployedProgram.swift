import Flotilla
import FlotillaIO
import FlotillaValues
import FlotillaWorkflows

/// One call of a workflow function that a deploy can edit. Its `id` identifies the effect in every version.
struct ProgramLine: Hashable, Sendable {
    enum Call: Hashable, Sendable {
        case namedStep(String)
        case keyedStep
        /// Shares its name with others, and has a fingerprint, as a Python step does.
        case describedStep(argument: Int)
        case child(argument: Int)
        case sleep, receive, bug
        case branches([ProgramLine], [ProgramLine])
        /// The new line and the old one.
        case patch([ProgramLine])
    }

    var id: Int
    var call: Call

    /// The name that it shares with calls that only a fingerprint tells from it.
    var sharedName: String? {
        switch call {
        case .describedStep: "mail"
        case .child: "child"
        case .sleep: "sleep"
        default: nil
        }
    }

    /// The line and all that it contains.
    var all: [ProgramLine] {
        switch call {
        case .branches(let first, let second): [self] + (first + second).flatMap(\.all)
        case .patch(let lines): [self] + lines
        default: [self]
        }
    }
}

/// A random program before and after a random edit.
struct ProgramEdit: Sendable {
    enum Kind: CaseIterable {
        case nothing, insert, remove, rename, reorder, changeArgument, addPatch, removePatch, addBug
    }

    private(set) var kind: Kind
    private(set) var versions: [[ProgramLine]] = []
    private var generator: SeededGenerator
    private var count = 0

    init(seed: UInt64) {
        generator = SeededGenerator(seed: seed)
        kind = Kind.allCases[Int(generator.next() % UInt64(Kind.allCases.count))]
        var old = (0..<below(5) + 4).map { _ in line() }
        if kind == .removePatch { old.insert(patch(replacing: step()), at: below(old.count)) }
        var new = old
        let place = below(old.count)
        if case .branches(var first, let second) = old[place].call, kind != .addBug, kind != .removePatch {
            edit(&first, at: below(first.count), isInBranch: true)
            new[place].call = .branches(first, second)
        } else {
            edit(&new, at: place, isInBranch: false)
        }
        versions = [old, new]
    }

    private mutating func below(_ bound: Int) -> Int { Int(generator.next() % UInt64(bound)) }

    private mutating func make(_ call: ProgramLine.Call) -> ProgramLine {
        count += 1
        return ProgramLine(id: count, call: call)
    }

    private mutating func step() -> ProgramLine {
        make(
            [.namedStep("step \(count + 1)"), .keyedStep, .describedStep(argument: 0), .describedStep(argument: 0)][
                below(4)])
    }

    private mutating func patch(replacing old: ProgramLine) -> ProgramLine { make(.patch([step(), old])) }

    private mutating func line() -> ProgramLine {
        switch below(10) {
        case 0, 1: make(.sleep)
        case 2: make(.receive)
        case 3: make(.child(argument: 0))
        case 4: make(.branches([step(), step()], [step(), step()]))
        default: step()
        }
    }

    private mutating func edit(_ lines: inout [ProgramLine], at place: Int, isInBranch: Bool) {
        switch (kind, lines[place].call) {
        case (.insert, _):
            let added = isInBranch ? step() : line()
            lines.insert(added.call == .receive ? step() : added, at: place)
        case (.remove, let call) where call != .receive: lines.remove(at: place)
        case (.rename, .namedStep(let name)): lines[place].call = .namedStep("renamed \(name)")
        case (.rename, .keyedStep): lines[place].call = .namedStep("renamed")
        case (.reorder, _) where place > 0: lines.swapAt(place, place - 1)
        case (.changeArgument, .describedStep): lines[place].call = .describedStep(argument: 1)
        case (.changeArgument, .child): lines[place].call = .child(argument: 1)
        case (.addPatch, .namedStep), (.addPatch, .keyedStep), (.addPatch, .describedStep):
            lines[place] = patch(replacing: lines[place])
        case (.removePatch, _): lines = lines.map { if case .patch(let both) = $0.call { both[0] } else { $0 } }
        case (.addBug, _): lines.insert(make(.bug), at: place)
        default: kind = .nothing
        }
    }
}

/// One execution of a version of the program. Each call returns its line's ID, so a wrong record shows.
struct DeployedExecution: Sendable {
    static let signal = WorkflowSignal<Int>("go")

    let context: WorkflowContext
    let ledger: DeployLedger
    let version: Int
    /// The result of each line that has returned.
    private let results = Lock<[Int: Int]>([:])

    init(_ context: WorkflowContext, _ ledger: DeployLedger, version: Int) {
        (self.context, self.ledger, self.version) = (context, ledger, version)
    }

    private var isLive: Bool { !context.hasStopped && !context.execution.isDryRun }

    static func child(_ ledger: DeployLedger) -> Workflow<[String], Int> {
        Workflow("deployed_child", version: 1) { (input: [String], context: WorkflowContext) in
            try await context.step("work") { step in
                let line = Int(input[1]) ?? 0
                ledger.begin(line, key: step.idempotencyKey, of: input[0])
                try await step.clock.sleep(for: .milliseconds(100))
                return line
            }
        }
    }

    /// - Returns: the number of signals that it has received.
    func run(_ lines: [ProgramLine]) async throws -> Int {
        if isLive { ledger.noteExecution(of: context.workflowID, version: version) }
        try await context.compensating { try await run(lines, $0) }
        if isLive { ledger.noteReturn(of: context.workflowID, with: results.withLock { $0 }) }
        return lines.count { $0.call == .receive }
    }

    private func run(_ lines: [ProgramLine], _ scope: CompensationScope) async throws {
        for line in lines {
            guard let result = try await call(line, scope) else { continue }
            results.withLock { $0[line.id] = result }
            if isLive, result == line.id { ledger.noteResult(of: line.id, in: context.workflowID) }
        }
    }

    private func call(_ line: ProgramLine, _ scope: CompensationScope) async throws -> Int? {
        let (id, duration) = (context.workflowID, Duration.milliseconds(line.id * 37 % 200 + 20))
        let body: @Sendable (StepContext) async throws -> Int = { [ledger, results] step in
            ledger.check(results.withLock { $0 }, of: id)
            ledger.begin(line.id, key: step.idempotencyKey, of: id)
            try await step.clock.sleep(for: duration)
            return line.id
        }
        let result: Int
        switch line.call {
        case .namedStep(let name): result = try await context.step(name, body)
        case .keyedStep: result = try await context.step("keyed", key: line.id, body)
        case .describedStep(let argument):
            var call = StepCall(hosted: "mail", key: nil, policy: nil, runs: .atLeastOnce)
            (call.arguments, call.mayOverlap) = (Array("\(line.id) \(argument)".utf8), true)
            result = try await context.step(call, body)
        case .child(let argument):
            if isLive { ledger.noteCall(of: line.id, in: id) }
            return try await context.child(Self.child(ledger), name: "child", input: [id, "\(line.id)", "\(argument)"])
                .result()
        case .sleep:
            let length = Duration.milliseconds(200 + line.id * 40)
            if isLive { ledger.noteCall(of: line.id, in: id) }
            try await context.sleep(for: length)
            return !isLive || ledger.time(sinceCallOf: line.id, in: id) >= length ? line.id : 0
        case .receive:
            _ = try await context.receive(Self.signal)
            return nil
        case .bug:
            if isLive { ledger.noteError(after: results.withLock { Set($0.keys) }, of: id) }
            throw MadeToFail(step: "bug")
        case .branches(let first, let second):
            try await withThrowingDiscardingTaskGroup { group in
                for branch in [first, second] { group.addTask { try await run(branch, scope) } }
            }
            return nil
        case .patch(let both):
            try await run([try await context.patched("patch") ? both[0] : both[1]], scope)
            return nil
        }
        scope.undo("undo", key: line.id) { [ledger] _ in ledger.noteUndo(of: line.id, in: id) }
        return result
    }
}
