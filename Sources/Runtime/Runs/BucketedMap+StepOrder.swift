import FlotillaValues

// In this module, so that the compiler specializes it for the records of a run.

extension BucketedMap {
    /// Calls `body` with every member by ascending key.
    func visitInOrder(_ body: (Key, Value) -> Void) where Key == StepKey {
        guard count > 1 else { return visit(body) }
        // Most are of one name, so that numbers are compared and not texts.
        var (places, values) = ([ByteText: [(occurrence: UInt64, place: Int)]](), [Value]())
        var (name, adjacent) = (ByteText(""), [(occurrence: UInt64, place: Int)]())
        values.reserveCapacity(count)
        visit { key, value in
            if key.name != name {
                places[name, default: []] += adjacent
                adjacent.removeAll(keepingCapacity: true)
                name = key.name
            }
            adjacent.append((key.occurrence, values.count))
            values.append(value)
        }
        places[name, default: []] += adjacent
        for (name, places) in places.sorted(by: { $0.key < $1.key }) {
            for (occurrence, place) in places.sorted(by: { $0.occurrence < $1.occurrence }) {
                body(StepKey(name.text, occurrence), values[place])
            }
        }
    }
}
