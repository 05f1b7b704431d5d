import FlotillaIO

/// The effects of runs whose code is edited, and the checks on them. Touched on the simulation's thread only.
final class DeployLedger: @unchecked Sendable {
    // Unchecked: see above.

    private struct Account {
        /// The versions that have executed the run, without repetitions.
        var versions: [Int] = []
        /// The idempotency key of each line whose step has begun.
        var keys: [Int: String] = [:]
        var calledAt: [Int: MonotonicTime] = [:]
        /// The lines whose results the function has seen.
        var recorded: Set<Int> = []
        var undone: Set<Int> = []
        /// The latest error came before records that the function had not reached.
        var isErrorEarly = false
        /// The run met a difference that only strict mode detects.
        var isAmbiguous = false
        var returned: [Int: Int] = [:]
    }

    let edit: ProgramEdit
    let isStrict: Bool
    private let now: @Sendable () -> MonotonicTime
    private var accounts: [String: Account] = [:]
    /// The first thing that was wrong.
    private(set) var failure: (workflowID: String, text: String)?

    init(_ edit: ProgramEdit, isStrict: Bool, now: @escaping @Sendable () -> MonotonicTime) {
        (self.edit, self.isStrict, self.now) = (edit, isStrict, now)
    }

    private func fail(_ id: String, _ text: String) {
        guard let account = accounts[id], !account.isAmbiguous else { return }
        failure = failure ?? (id, "\(text), under the versions \(account.versions)")
    }

    func hasSeenChangedCode(_ id: String) -> Bool { edit.kind != .nothing && accounts[id]?.versions.count ?? 0 > 1 }

    func noteExecution(of id: String, version: Int) {
        var account = accounts[id] ?? Account()
        guard account.versions.last != version else { return }
        if !isStrict, !account.versions.isEmpty, isUnprovable(account, version) { account.isAmbiguous = true }
        account.versions.append(version)
        accounts[id] = account
    }

    /// The limits that docs/guarantees.md states for the default mode.
    private func isUnprovable(_ account: Account, _ version: Int) -> Bool {
        let (old, new) = (edit.versions[1 - version], edit.versions[version])
        let (oldLines, newIDs) = (old.flatMap(\.all), Set(new.flatMap(\.all).map(\.id)))
        let begun = oldLines.filter { account.keys[$0.id] != nil || account.calledAt[$0.id] != nil }
        let inDoubt = begun.filter { !account.recorded.contains($0.id) }
        switch edit.kind {
        case .nothing, .changeArgument, .addBug: return false
        // A renamed step looks like an added one, and so does the old side of a patch that a run never asked for.
        case .rename: return begun.contains { line in !new.flatMap(\.all).contains(line) && line.all.count == 1 }
        case .removePatch where version == 0: return true
        case .addPatch where !inDoubt.isEmpty: return true
        default: break
        }
        // Of several calls that come before a recorded one, the first can take its record before the others run.
        let moved =
            edit.kind == .reorder ? zip(old, new).filter { $0 != $1 }.map(\.1) : new.filter { !old.contains($0) }
        if moved.contains(where: { $0.all.count > 1 }) { return true }
        // A step in doubt has no record that could hold its fingerprint.
        if inDoubt.contains(where: { $0.sharedName == "mail" }) { return true }
        // A sleep that comes before a recorded one looks like that one with an edited duration.
        let sleeps = [old, new].map { $0.filter { $0.call == .sleep } }
        if sleeps[0] != sleeps[1], sleeps[0].count <= sleeps[1].count { return true }
        // So does the call after a removed one, unless it has a record of its own.
        return begun.contains { removed in
            guard let name = removed.sharedName, !newIDs.contains(removed.id) else { return false }
            let next = old.drop { $0 != removed }.dropFirst().first { $0.all.contains { $0.sharedName == name } }
            return next.map { !account.recorded.contains($0.id) } ?? !old.contains(removed)
        }
    }

    func noteCall(of line: Int, in id: String) {
        if accounts[id]?.calledAt[line] == nil { accounts[id]?.calledAt[line] = now() }
    }

    func time(sinceCallOf line: Int, in id: String) -> Duration {
        accounts[id]?.calledAt[line]?.duration(to: now()) ?? .zero
    }

    func noteResult(of line: Int, in id: String) { accounts[id]?.recorded.insert(line) }

    func begin(_ line: Int, key: String, of id: String) {
        guard let account = accounts[id] else { return }
        if account.recorded.contains(line) { fail(id, "line \(line) ran again although it was recorded") }
        if account.keys[line] ?? key != key { fail(id, "line \(line) got another idempotency key") }
        if account.keys.contains(where: { $0.value == key && $0.key != line }) {
            fail(id, "line \(line) got the idempotency key of another")
        }
        for case .patch(let both) in edit.versions.joined().flatMap(\.all).map(\.call) {
            let other = both.contains { $0.id == line } ? both.first { $0.id != line } : nil
            if let other, account.keys[other.id] != nil { fail(id, "both sides of the patch ran") }
        }
        if !account.undone.isEmpty { fail(id, "line \(line) ran after the run had begun to compensate") }
        accounts[id]?.keys[line] = key
    }

    /// The engine may replay a function that has returned, so only the last return counts.
    func noteReturn(of id: String, with results: [Int: Int]) { accounts[id]?.returned = results }

    func noteCompletion(of id: String) { check(accounts[id]?.returned ?? [:], of: id) }

    /// Whether the run has met a change that the default mode cannot prove.
    func isAmbiguous(_ id: String) -> Bool { accounts[id]?.isAmbiguous == true }

    /// Checks the results that the function is about to act on.
    func check(_ results: [Int: Int], of id: String) {
        for (line, result) in results.sorted(by: <) where line != result {
            fail(
                id, "line \(line) took the record of " + (result == 0 ? "a shorter or earlier sleep" : "line \(result)")
            )
        }
    }

    func noteError(after reached: Set<Int>, of id: String) {
        let isEarly = accounts[id]?.recorded.isSubset(of: reached) == false
        accounts[id]?.isErrorEarly = isEarly
    }

    func noteUndo(of line: Int, in id: String) {
        if accounts[id]?.isErrorEarly == true {
            fail(id, "line \(line) was undone for an error before the last record")
        }
        accounts[id]?.undone.insert(line)
    }
}
