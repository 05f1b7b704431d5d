import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// The at-most-once steps that an earlier execution began without recording an outcome. They fail with `outcomeUnknown`
/// before another such step starts. That error may cancel the other branches, which would leave that step in doubt too.
struct LostSteps {
    /// The lost steps whose failure is not being recorded yet, by call number.
    private(set) var unstarted = OrderedMap<UInt64, RecordKey>()
    private var count = 0
    /// Whether this execution has had any.
    private(set) var hasHadAny = false

    var isEmpty: Bool { count == 0 }

    mutating func insert(_ step: RecordKey, number: UInt64) {
        unstarted.insert(step, for: number)
        (count, hasHadAny) = (count + 1, true)
    }

    mutating func noteStart(_ number: UInt64) { unstarted.remove(number) }

    mutating func remove(_ number: UInt64) {
        unstarted.remove(number)
        count -= 1
    }
}
