/// Whether a node is asked before others: not any more after some failed probes in a row, and again after some good
/// ones, so that one that comes and goes is left alone.
package struct NodeHealth: Hashable, Sendable {
    package static let failuresMax = 3
    package static let successesMin = 2

    package private(set) var isUp = true
    /// Probes in a row that say otherwise.
    private var streak = 0

    /// Probes in a row without any response. A node that is not ready still responds, and may serve some requests.
    package private(set) var silences = 0
    /// Whether the last of them timed out.
    package private(set) var timesOut = false

    package init() {}

    package var isUnreachable: Bool { silences >= Self.failuresMax }

    package mutating func noteSilence(timedOut: Bool) { (silences, timesOut) = (silences + 1, timedOut) }

    package mutating func noteAnswer() { (silences, timesOut) = (0, false) }

    /// - Returns: whether that changed it.
    package mutating func note(isGood: Bool) -> Bool {
        guard isGood != isUp else {
            streak = 0
            return false
        }
        streak += 1
        guard streak >= (isUp ? Self.failuresMax : Self.successesMin) else { return false }
        isUp.toggle()
        streak = 0
        return true
    }
}
