package import FlotillaIO
import FlotillaValues

/// A workflow or an object whose code is on workers. The registration outlives them.
package struct WorkflowRegistration: Hashable, Sendable {
    /// A version of the workflow in one build, as live workers have it.
    package struct Offer: Hashable, Comparable, Sendable {
        package var version: UInt32
        /// Empty if the worker names none.
        package var build: String
        package var isPinned: Bool

        package init(version: UInt32, build: String = "", isPinned: Bool = false) {
            (self.version, self.build, self.isPinned) = (version, build, isPinned)
        }

        package static func < (a: Offer, b: Offer) -> Bool {
            (a.version, ByteText(a.build), a.isPinned ? 1 : 0) < (b.version, ByteText(b.build), b.isPinned ? 1 : 0)
        }
    }

    package var name: String
    package var queue: String
    /// The offers of the live workers, or of the last ones. Sorted, and never empty.
    package var offers: [Offer]
    /// All versions that workers have had, sorted.
    package var versions: [UInt32] = []
    /// The builds in the order of their first appearance.
    package var builds: [String] = []

    /// For each queue. Every node holds all registrations, and every group all of their versions.
    package static let versionsMax = 2_000
    private static let buildsMax = 100

    package init(name: String, queue: String, offers: Set<Offer>) {
        (self.name, self.queue, self.offers) = (name, queue, offers.sorted())
    }

    /// The version that a start by name takes.
    package var currentVersion: UInt32 { offers.last?.version ?? 1 }

    /// The build that gets the new runs of a pinned version, so that older builds run out of work. Nil if any worker may.
    package func currentBuild(of version: UInt32) -> String? {
        offers.contains { $0.version == version && $0.isPinned } ? newestBuild(of: version) : nil
    }

    package func newestBuild(of version: UInt32) -> String? {
        builds.last { build in offers.contains { $0.version == version && $0.build == build } }
    }

    /// The reason why workers of another queue are refused.
    package var conflict: String {
        "the workflow '\(name)' belongs to the queue '\(queue)'; rename it, or stop that queue's workers and run "
            + "'flotilla workflow unregister \(name) --to-queue QUEUE'"
    }

    fileprivate mutating func take(_ offers: [Offer]) {
        self.offers = offers
        versions = Set(versions).union(offers.map(\.version)).sorted()
        let live = Set(offers.map { ByteText($0.build) })
        builds += live.subtracting(builds.map { ByteText($0) }).sorted().map(\.text).filter { !$0.isEmpty }
        while builds.count > Self.buildsMax, let old = builds.firstIndex(where: { !live.contains(ByteText($0)) }) {
            builds.remove(at: old)
        }
    }

    package func write(to writer: inout ProtobufWriter) {
        writer.string(1, name)
        writer.string(2, queue)
        for offer in offers {
            writer.message(3) { writer in
                writer.varint(1, UInt64(offer.version))
                writer.string(2, offer.build)
                writer.bool(3, offer.isPinned)
            }
        }
        for version in versions { writer.varintAlways(4, UInt64(version)) }
        for build in builds { writer.string(5, build) }
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(name: "", queue: "", offers: [])
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: queue = try reader.string()
            case 3:
                var (inner, offer) = (try reader.message(), Offer(version: 0))
                while let field = try inner.next() {
                    switch field {
                    case 1: offer.version = try inner.uint32()
                    case 2: offer.build = try inner.string()
                    case 3: offer.isPinned = try inner.bool()
                    default: throw inner.unknownField(in: "an offer of a workflow")
                    }
                }
                offers.append(offer)
            case 4: versions.append(try reader.uint32())
            case 5: builds.append(try reader.string())
            default: throw reader.unknownField(in: "a workflow's registration")
            }
        }
    }
}

extension ManagementState {
    /// Records what the live workers of a queue have of one workflow.
    mutating func register(_ workflow: WorkflowRegistration) throws(ManagementRefused) -> Bool {
        let known = registrations[ByteText(workflow.name)]
        if let known, ByteText(known.queue) != ByteText(workflow.queue) {
            throw ManagementRefused(.invalidRegistration, known.conflict)
        }
        var next = known ?? WorkflowRegistration(name: workflow.name, queue: workflow.queue, offers: [])
        next.take(workflow.offers)
        registrations[ByteText(workflow.name)] = next
        guard
            next.versions == known?.versions
                || registrations.values.reduce(
                    0, { $0 + ($1.queue.utf8.elementsEqual(next.queue.utf8) ? $1.versions.count : 0) })
                    <= WorkflowRegistration.versionsMax
        else {
            throw ManagementRefused(
                .invalidRegistration,
                "a queue may have \(WorkflowRegistration.versionsMax) workflow versions; remove some with "
                    + "'flotilla workflow unregister'")
        }
        return next != known
    }

    /// - Parameter version: nil for all.
    mutating func unregister(_ name: String, version: UInt32?) -> Bool {
        guard let known = registrations[ByteText(name)] else { return false }
        var next = known
        next.versions.removeAll { version ?? $0 == $0 }
        next.offers.removeAll { $0.version == version }
        if next.offers.isEmpty, let last = next.versions.last { next.offers = [.init(version: last)] }
        registrations[ByteText(name)] = next.versions.isEmpty ? nil : next
        return next != known
    }
}
