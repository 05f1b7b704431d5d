package import FlotillaIO

/// The identity of a fleet that continues another fleet's data after a restore or a rescue. Nodes of different
/// generations refuse each other, although they share a cluster ID and certificates.
package struct FleetGeneration: Hashable, Sendable {
    /// Replaces the cluster ID in hellos, so that every version of the former fleet sees a stranger.
    package var id: UInt64
    /// Is added to fencing tokens, which puts them above all tokens of the former fleet.
    package var tokenOffset: UInt64

    /// How many times the former fleet may have recovered a cluster since the data was copied.
    private static let laterRecoveriesMax: UInt64 = 64
    /// Owner epochs have the group's incarnation above this many bits.
    private static let epochBits: UInt64 = 40
    /// 2025-01-01, in hundredths of a second since 1970.
    private static let firstTime: Int64 = 173_568_960_000

    init(id: UInt64, tokenOffset: UInt64) { (self.id, self.tokenOffset) = (id, tokenOffset) }

    /// - Parameters:
    ///   - tokenOffset: that of the former fleet.
    ///   - incarnation: the highest of the former fleet's groups.
    ///   - time: puts the tokens of a later restore of the same data above those of an earlier one.
    package init(after tokenOffset: UInt64, incarnation: UInt64, time: WallTime, random: UInt64) {
        let elapsed = UInt64(clamping: time.nanoseconds / 10_000_000 - Self.firstTime)
        let incarnations = (incarnation &+ Self.laterRecoveriesMax) << Self.epochBits
        self.init(id: random | 1, tokenOffset: tokenOffset &+ incarnations &+ elapsed)
    }

    func write(to writer: inout ProtobufWriter) {
        writer.fixed64(1, id)
        writer.varint(2, tokenOffset)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(id: 0, tokenOffset: 0)
        var inner = try reader.message()
        while let field = try inner.next() {
            switch field {
            case 1: id = try inner.fixed64()
            case 2: tokenOffset = try inner.varint()
            default: throw inner.unknownField(in: "a fleet's generation")
            }
        }
    }
}

extension NodeIdentity {
    /// Tells this fleet from all others, including those that were made from its data.
    package var fleet: UInt64 { generation?.id ?? cluster }
    package var tokenOffset: UInt64 { generation?.tokenOffset ?? 0 }
}
