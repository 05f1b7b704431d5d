import FlotillaIO
import FlotillaValues

/// Finds a group's runs by status, type, attribute and ID prefix. It is computed from the runs.
///
/// It yields candidates: a term is a hash, so the caller checks each run against its filter.
package struct RunIndex: Sendable {
    /// A status, a type's name or an attribute with its value. The two highest bits keep the kinds apart.
    struct Term: Hashable, Sendable {
        fileprivate let value: UInt64

        init(_ status: WorkflowStatus) { value = UInt64(status.rawValue) }
        init(type: String) { self.init(kind: 1, type, "") }
        init(attribute: String, _ value: String) { self.init(kind: 2, attribute, value) }
        init(parent: String) { self.init(kind: 3, "parent", parent) }
        init(queueKey: String) { self.init(kind: 3, "key", queueKey) }

        static let queued = Term(attribute: QueueAttribute.queued.text, QueueAttribute.yes.text)
        static let timedOut = Term(attribute: QueueAttribute.timedOut.text, QueueAttribute.yes.text)

        fileprivate init?(queueOf run: Run) {
            guard let gate = run.gate, gate.hasQueue else { return nil }
            self.init(attribute: QueueAttribute.queue.text, gate.queue.text)
        }

        /// Summaries on disk have it, so the hash must never change.
        var short: UInt32 { UInt32(truncatingIfNeeded: value ^ value >> 32) }

        /// Calls `body` with the terms that `StoredSearch` can ask of a run.
        static func visitAttributes(of run: Run, _ body: (Term) -> Void) {
            run.attributes.visit { body(Term(attribute: $0.text, $1.text)) }
            if let term = Term(queueOf: run) { body(term) }
            if let gate = run.gate, gate.hasQueue { body(Term(queueKey: gate.key.text)) }
            if let parent = run.relations?.parent { body(Term(parent: parent.workflowID)) }
            if run.isQueued { body(.queued) }
            if run.isTimedOut { body(.timedOut) }
        }

        private init(kind: UInt64, _ name: String, _ text: String) {
            var hash = StableHash()
            hash.add(name)
            hash.add(UInt8(ascii: "="))
            hash.add(text)
            value = kind << 62 | hash.value >> 2
        }
    }

    private struct Entry: Comparable, Sendable {
        let term: UInt64
        let sequence: UInt64

        init(_ term: Term, _ sequence: UInt64) { (self.term, self.sequence) = (term.value, sequence) }
        static func < (a: Entry, b: Entry) -> Bool { (a.term, a.sequence) < (b.term, b.sequence) }
    }

    private struct Name: Comparable, Sendable {
        let id: ByteText
        let sequence: UInt64

        static func < (a: Name, b: Name) -> Bool {
            let order = ByteText.difference(a.id, b.id)
            return order == 0 ? a.sequence < b.sequence : order < 0
        }
    }

    private var entries = OrderedMap<Entry, Void>()
    private var names = OrderedMap<Name, Void>()

    /// How many entries there are of all kinds.
    package var count: Int { entries.count + names.count }

    // MARK: Changes

    mutating func insert(_ run: Run, _ key: RunKey) {
        entries.insert((), for: Entry(Term(run.status), run.sequence))
        entries.insert((), for: Entry(Term(type: run.type.name), run.sequence))
        changeAttributes(of: run.sequence, from: RunAttributes(), to: run.attributes)
        if let term = Term(queueOf: run) { put(Entry(term, run.sequence)) }
        names.insert((), for: Name(id: key.workflowID, sequence: run.sequence))
    }

    mutating func remove(_ run: Run, _ key: RunKey) {
        entries.remove(Entry(Term(run.status), run.sequence))
        entries.remove(Entry(Term(type: run.type.name), run.sequence))
        changeAttributes(of: run.sequence, from: run.attributes, to: RunAttributes())
        if let term = Term(queueOf: run) { entries.remove(Entry(term, run.sequence)) }
        names.remove(Name(id: key.workflowID, sequence: run.sequence))
    }

    mutating func changeStatus(of sequence: UInt64, from old: WorkflowStatus, to new: WorkflowStatus) {
        guard old != new else { return }
        entries.remove(Entry(Term(old), sequence))
        entries.insert((), for: Entry(Term(new), sequence))
    }

    mutating func changeAttributes(of sequence: UInt64, from old: RunAttributes, to new: RunAttributes) {
        old.visit { entries.remove(Entry(Term(attribute: $0.text, $1.text), sequence)) }
        new.visit { put(Entry(Term(attribute: $0.text, $1.text), sequence)) }
    }

    /// Adds or removes the terms of a run that is queued or has timed out.
    mutating func changeFlags(of run: Run, to isListed: Bool) {
        func change(_ term: Term) {
            if isListed { put(Entry(term, run.sequence)) } else { entries.remove(Entry(term, run.sequence)) }
        }
        if run.isQueued { change(.queued) }
        if run.isTimedOut { change(.timedOut) }
    }

    /// Two attributes of one run may have the same hash.
    private mutating func put(_ entry: Entry) {
        if entries[entry] == nil { entries.insert((), for: entry) }
    }

    // MARK: Lookups

    func estimatedCount(of term: Term) -> Int {
        entries.estimatedCount(from: Entry(term, 0), below: Entry(term, .max))
    }

    func estimatedCount(ofPrefix prefix: String) -> Int {
        // No scalar sorts after this one, so the estimate lacks only IDs that continue with it.
        let end = Name(id: ByteText(prefix + "\u{10FFFF}"), sequence: .max)
        return names.estimatedCount(from: Name(id: ByteText(prefix), sequence: 0), below: end)
    }

    /// Up to `limit` sequence numbers of a term's runs that follow `position` in the given order.
    func sequences(of term: Term, _ order: ListOrder, after position: UInt64, limit: Int) -> [UInt64] {
        let start = Entry(term, position)
        let found =
            order == .oldest
            ? entries.elements(after: start, limit: limit) : entries.elements(before: start, limit: limit)
        return found.prefix { $0.key.term == term.value }.map(\.key.sequence)
    }

    /// The ascending sequence numbers of all runs with an ID prefix. Takes time in proportion to them: not for a loop.
    func sequences(withPrefix prefix: String) -> [UInt64] {
        var sequences: [UInt64] = []
        var last = Name(id: ByteText(prefix), sequence: 0)
        while true {
            let matches = names.elements(after: last, limit: 256).prefix {
                $0.key.id.text.utf8.starts(with: prefix.utf8)
            }
            guard let end = matches.last else { return sequences.sorted() }
            sequences += matches.map(\.key.sequence)
            last = end.key
        }
    }
}
