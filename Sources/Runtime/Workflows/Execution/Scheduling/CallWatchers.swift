import FlotillaRuns
import FlotillaValues

/// The watchers of pending calls, by the child whose end they wait for. A run may wait for thousands of children, and
/// each end must find its watchers without a scan.
struct CallWatchers {
    typealias Check = @Sendable (Run) -> Void

    private var byChild: [StepKey?: OrderedMap<UInt64, Check>] = [:]

    mutating func insert(_ watcher: PendingCall.Watcher, of call: UInt64) {
        byChild[watcher.child, default: OrderedMap()].insert(watcher.check, for: call)
    }

    mutating func remove(_ watcher: PendingCall.Watcher, of call: UInt64) {
        byChild[watcher.child]?.remove(call)
        if byChild[watcher.child]?.count == 0 { byChild[watcher.child] = nil }
    }

    /// Whether a call is interested in the end of `child`, or in a message if that is nil.
    func watches(_ child: StepKey?) -> Bool { byChild[nil] != nil || child != nil && byChild[child] != nil }

    /// The checks of those calls, in call order.
    func checks(for child: StepKey?) -> [Check] {
        var found = byChild[nil]?.elements ?? []
        if let child, let waiting = byChild[child]?.elements {
            found = found.isEmpty ? waiting : (found + waiting).sorted { $0.key < $1.key }
        }
        return found.map(\.value)
    }

    /// The checks of all calls, in call order.
    var allChecks: [Check] { byChild.values.flatMap(\.elements).sorted { $0.key < $1.key }.map(\.value) }
}
