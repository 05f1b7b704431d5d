import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

/// Which group is the home of which workflow ids: the place where an id is taken, and where the run's address is found
/// if it runs elsewhere.
///
/// The map has a version, and each slot an epoch that rises when its home changes: a request that was sent by an older
/// map is told apart by it.
package struct SlotMap: Hashable, Sendable {
    package struct Slot: Hashable, Sendable {
        package var home: GroupID
        /// Zero while it has no home.
        package var epoch: UInt64
        /// Its home in the epoch before: whoever is to have the slot gets it there, nearly always.
        package var former = GroupID(0)
    }

    /// Slots that are equal, side by side: how a map is written.
    package struct Run: Hashable, Sendable {
        package var count: Int
        package var slot: Slot

        package init(count: Int, slot: Slot) {
            self.count = count
            self.slot = slot
        }
    }

    package static var count: Int { RunKey.slotCount }

    /// Rises with every change.
    package private(set) var version: UInt64 = 0
    private var slots = Array(repeating: Slot(home: GroupID(0), epoch: 0), count: SlotMap.count)
    /// The number of slots of each home. Derived from `slots`.
    package private(set) var counts: [GroupID: Int] = [:]

    package init() {}

    package subscript(slot: Int) -> Slot { slots[slot] }

    /// Nil until there is a group that could be its home.
    package func home(of key: RunKey) -> Slot? {
        let slot = slots[key.slot]
        return slot.epoch == 0 ? nil : slot
    }

    /// Slots that have this home, ascending.
    package func slots(of home: GroupID) -> [Int] {
        slots.indices.filter { slots[$0].epoch > 0 && slots[$0].home == home }
    }

    package func count(of home: GroupID) -> Int { counts[home] ?? 0 }

    package var hasHomes: Bool { !counts.isEmpty }

    /// Gives slots a new home; those that have it already keep their epoch.
    package mutating func move(_ moved: some Sequence<Int>, to home: GroupID) {
        var changed = false
        for slot in moved where slots[slot].epoch == 0 || slots[slot].home != home {
            if slots[slot].epoch > 0, let count = counts[slots[slot].home] {
                counts[slots[slot].home] = count > 1 ? count - 1 : nil
            }
            counts[home, default: 0] += 1
            slots[slot] = Slot(home: home, epoch: slots[slot].epoch + 1, former: slots[slot].home)
            changed = true
        }
        if changed { version += 1 }
    }

    // MARK: As written

    package var runs: [Run] {
        var runs: [Run] = []
        for slot in slots {
            if runs.last?.slot == slot {
                runs[runs.count - 1].count += 1
            } else {
                runs.append(Run(count: 1, slot: slot))
            }
        }
        return runs
    }

    /// - Returns: nil unless the runs make up a whole map.
    package init?(version: UInt64, runs: [Run]) {
        guard runs.allSatisfy({ (1...Self.count).contains($0.count) }),
            runs.reduce(0, { $0 + $1.count }) == Self.count
        else { return nil }
        self.version = version
        slots = runs.flatMap { Array(repeating: $0.slot, count: $0.count) }
        for run in runs where run.slot.epoch > 0 { counts[run.slot.home, default: 0] += run.count }
    }
}
