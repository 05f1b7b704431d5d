package import FlotillaValues

/// The keys of all runs by sequence number, wherever the runs are. Do not keep it while the state changes.
package struct StartOrder {
    package typealias Element = (key: UInt64, value: RunKey)

    let resident: OrderedMap<UInt64, RunKey>
    let stored: StoredRuns

    package var count: Int { resident.count + stored.count }

    package subscript(sequence: UInt64) -> RunKey? { resident[sequence] ?? stored[sequence: sequence]?.key }

    package func elements(after position: UInt64, limit: Int) -> [Element] {
        var found = resident.elements(after: position, limit: limit)
        guard !stored.isEmpty else { return found }
        for (sequence, row) in stored.rows.elements(after: position, limit: limit) {
            if let key = stored.entry(row)?.key { found.append((sequence, key)) }
        }
        return Array(found.sorted { $0.key < $1.key }.prefix(limit))
    }

    /// Not for a loop.
    package var elements: [Element] { elements(after: 0, limit: .max) }
}
