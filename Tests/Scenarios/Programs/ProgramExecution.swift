import Flotilla
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// The type of results and messages. A deploy replaces one with the other.
protocol ProgramPayload: Codable, Sendable {
    var text: String { get }
    init(_ text: String)
}

struct FirstPayload: ProgramPayload {
    var text: String
    init(_ text: String) { self.text = text }
}

struct ChangedPayload: ProgramPayload {
    var text: String
    var added = 1
    init(_ text: String) { self.text = text }
}

/// One execution of a random program. It tells the ledger what it observes and what its steps do.
///
/// This file has the calls that contain others; ProgramCalls.swift has the rest.
struct ProgramExecution<Payload: ProgramPayload>: Sendable {
    let context: WorkflowContext
    let ledger: ProgramLedger
    /// How many calls have ended, which is what conditions wait for.
    let ended: RunVariable<Int>
    private let position = Lock(0)
    private let retryCount: Int

    var scope: (name: String, undos: CompensationScope)?
    /// Steps may start here although the run is cancelled.
    var isCleanup = false
    var isInStep = false

    init(_ context: WorkflowContext, _ ledger: ProgramLedger) {
        (self.context, self.ledger, ended) = (context, ledger, context.variable(0))
        retryCount = ledger.retryCount(of: context.workflowID)
    }

    var subject: ProgramLedger.Subject { .init(workflowID: context.workflowID, execution: context.executionNumber) }

    /// A stopped execution and a step's closure observe nothing that a replay must repeat.
    var isObserving: Bool {
        !context.hasStopped && !isInStep && retryCount == ledger.retryCount(of: context.workflowID)
    }

    private func observe(_ line: String) {
        guard isObserving else { return }
        let position = position.withLock { exchange(&$0, with: $0 + 1) }
        // A query's replay can get ahead of the run, for example to a message that waits for a paused run.
        guard !context.execution.isDryRun || position < ledger.observationCount(of: subject) else { return }
        ledger.observe(line, at: position, by: subject)
    }

    func run(_ program: RandomProgram) async throws -> String {
        observe("\(program.name) \(program.kind)?")
        do {
            let result = program.children.isEmpty ? try await call(program) : try await nest(program)
            observe("\(program.name): \(result)")
            if !isInStep { ended.update { $0 += 1 } }
            return String(result.prefix(40))
        } catch {
            observe("\(program.name) threw \(error)")
            throw error
        }
    }

    private func runInOrder(_ programs: some Sequence<RandomProgram>) async throws -> String {
        var results = ""
        for program in programs { results += try await run(program) }
        return results
    }

    private func with(_ change: (inout Self) -> Void) -> Self {
        var changed = self
        change(&changed)
        return changed
    }

    private func nest(_ program: RandomProgram) async throws -> String {
        let (name, children) = (program.name, program.children)
        switch program.kind {
        case .race, .group, .background: return try await spawn(program)
        case .map, .mapOfSet, .mapOfDictionary, .branches: return try await fanOut(program).get().joined()
        case .timeout:
            do {
                return try await context.withTimeout(program.duration * 3) { try await runInOrder(children) }
            } catch let error as WorkflowError where error.code == .timedOut && program.number % 4 != 0 {
                return "timed out"
            }
        case .shield: return try await context.shielded { try await with { $0.isCleanup = true }.runInOrder(children) }
        case .compensation: return try await compensate(program)
        case .fallback:
            do {
                return try await runInOrder(children)
            } catch let error as MadeToFail {
                let result = try await effect("\(name) fallback", program)
                if isObserving { ledger.forbid(error.step, of: subject, because: "its failure was handled") }
                return result
            }
        case .cleanup:
            do {
                return try await runInOrder(children.dropLast())
            } catch let error as WorkflowError where error.code == .cancelled {
                _ = try? await with { $0.isCleanup = true }.runInOrder(children.suffix(1))
                throw error
            }
        case .insideStep:
            return try await context.step(name) { _ in
                try await with { ($0.isInStep, $0.scope) = (true, nil) }.runInOrder(children)
            }
        default: return try await runInOrder(children)
        }
    }

    private func spawn(_ program: RandomProgram) async throws -> String {
        guard program.kind != .background else {
            async let _ = run(program.children[0])
            return try await runInOrder(program.children.dropFirst())
        }
        return try await withThrowingTaskGroup(of: String.self) { group in
            for child in program.children { group.addTask { try await run(child) } }
            guard program.kind == .race else { return try await group.reduce(into: "") { $0 += $1 } }
            defer { group.cancelAll() }
            return try await group.next() ?? ""
        }
    }

    private func fanOut(_ program: RandomProgram) async throws -> BranchResults<String> {
        let (name, children) = (program.name, program.children)
        let concurrency = [nil, 1, 2][program.number % 3]
        let until = [nil, nil, 1, 2][program.number % 4]
        switch program.kind {
        case .map:
            return try await context.map(Array(children.indices), name: name, concurrency: concurrency, until: until) {
                try await run(children[$0])
            }
        case .mapOfSet:
            return try await context.map(Set(children.indices), name: name, concurrency: concurrency, tolerates: 1) {
                try await run(children[$0])
            }
        case .mapOfDictionary:
            let byName = Dictionary(uniqueKeysWithValues: children.map { ($0.name, $0) })
            return try await context.map(byName, name: name, concurrency: concurrency) { try await run($0.value) }
        default:
            return try await context.branches(
                name: name, until: until, { try await run(children[0]) }, { try await runInOrder(children.dropFirst()) }
            )
        }
    }

    private func compensate(_ program: RandomProgram) async throws -> String {
        var hasCompleted = false
        defer { if isObserving { ledger.noteEnd(ofScope: program.name, hasCompleted: hasCompleted, of: subject) } }
        let result = try await context.compensating { undos in
            try await with { $0.scope = (program.name, undos) }.runInOrder(program.children)
        }
        hasCompleted = true
        return result
    }
}
