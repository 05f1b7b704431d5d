package import FlotillaValues

/// Counts the occurrences of each name, and tracks which named calls are running.
package struct CallNames {
    /// Each kind of call has its own occurrences.
    package enum Counter {
        case steps, timers, checkpoints, cancellationChecks, awakeables, conditions, maps
        /// Each mailbox has its own count.
        case receives
    }

    struct Name: Hashable {
        var counter: Counter
        var text: ByteText
    }

    private struct Call: Hashable {
        var kind: String
        var name: String
    }

    private(set) var counts: [Name: UInt64] = [:]
    private var calls: Set<Call> = []
    /// Replays depend on this limit, so it cannot change without a new `SemanticsVersion`.
    private var callsUntilLong = 2_000

    var isLong: Bool { callsUntilLong <= 0 }

    /// - Returns: whether this call has made the history long.
    mutating func noteCall() -> Bool {
        callsUntilLong -= 1
        return callsUntilLong == 0
    }

    var running: [String] { calls.map { "\($0.kind) '\($0.name)'" }.sorted() }

    package mutating func next(_ name: String, _ counter: Counter) -> StepKey {
        func next(_ count: inout UInt64) -> UInt64 {
            defer { count += 1 }
            return count
        }
        return StepKey(name, next(&counts[Name(counter: counter, text: ByteText(name)), default: 0]))
    }

    /// The key that `next` would return.
    func cursor(_ name: String, _ counter: Counter) -> StepKey {
        StepKey(name, counts[Name(counter: counter, text: ByteText(name))] ?? 0)
    }

    mutating func move(to cursor: StepKey, _ counter: Counter) {
        counts[Name(counter: counter, text: cursor.name)] = cursor.occurrence
    }

    /// - Returns: false if such a call is running already.
    mutating func begin(_ kind: String, _ name: String) -> Bool { calls.insert(Call(kind: kind, name: name)).inserted }

    mutating func finish(_ kind: String, _ name: String) { calls.remove(Call(kind: kind, name: name)) }
}
