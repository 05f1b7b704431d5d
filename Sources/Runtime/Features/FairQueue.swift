import FlotillaValues

/// The order in which a `FairQueue` serves its elements.
package enum FairOrder: Sendable {
    /// Tenants are served round-robin, and the priority orders each tenant's own elements. Tasks use this.
    case tenantFirst
    /// A higher priority always goes first, and tenants are served round-robin within a priority. Jobs use this.
    case priorityFirst
}

/// The position of an element among those of its tenant.
package struct FairPlace: Comparable, Sendable {
    package var priority: Int
    package var due: Int64
    /// Unique, and rises with each arrival.
    package var number: UInt64

    package init(priority: Int, due: Int64 = 0, number: UInt64) {
        (self.priority, self.due, self.number) = (priority, due, number)
    }

    package static func < (a: Self, b: Self) -> Bool {
        (-a.priority, a.due, a.number) < (-b.priority, b.due, b.number)
    }
}

/// A priority queue that serves tenants round-robin, so that none starves. Each operation is logarithmic.
///
/// The caller counts the turns, so that several queues can share them.
package struct FairQueue<Element: Sendable>: Sendable {
    /// The least goes first, also between queues that share their turns.
    package struct Turn: Comparable, Sendable {
        fileprivate var rank: Int
        fileprivate var last: UInt64
        fileprivate var place: FairPlace

        package static func < (a: Turn, b: Turn) -> Bool { (a.rank, a.last, a.place) < (b.rank, b.last, b.place) }
    }

    private struct Tenant: Sendable {
        var elements = OrderedMap<FairPlace, Element>()
        /// When it had its last turn.
        var last: UInt64
    }

    private let order: FairOrder
    private var tenants: [String: Tenant] = [:]
    private var turns = OrderedMap<Turn, String>()

    package init(_ order: FairOrder) { self.order = order }

    package var first: (turn: Turn, element: Element)? {
        guard let (turn, name) = turns.first, let element = tenants[name]?.elements.first?.value else { return nil }
        return (turn, element)
    }

    /// - Parameter last: when the tenant had its last turn.
    package mutating func insert(_ element: Element, at place: FairPlace, of tenant: String, last: UInt64) {
        change(tenant, or: last) { $0.elements.insert(element, for: place) }
    }

    package mutating func remove(_ place: FairPlace, of tenant: String) { change(tenant) { $0.elements.remove(place) } }

    /// A tenant has had its turn, here or in a queue that shares the turns.
    package mutating func note(_ turn: UInt64, of tenant: String) {
        if tenants[tenant] != nil { change(tenant) { $0.last = turn } }
    }

    private func turn(of tenant: Tenant) -> Turn? {
        tenant.elements.first.map {
            Turn(rank: order == .priorityFirst ? -$0.key.priority : 0, last: tenant.last, place: $0.key)
        }
    }

    private mutating func change(_ name: String, or last: UInt64 = 0, _ change: (inout Tenant) -> Void) {
        // Out of the map while it changes, so that nothing of it is copied.
        var tenant = tenants.removeValue(forKey: name) ?? Tenant(last: last)
        if let turn = turn(of: tenant) { turns.remove(turn) }
        change(&tenant)
        guard let turn = turn(of: tenant) else { return }
        turns.insert(name, for: turn)
        tenants[name] = tenant
    }
}
