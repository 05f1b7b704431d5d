package import FlotillaIO
package import FlotillaValues

/// What remains of a run that retention has removed: 16 bytes, whatever the length of its workflow ID.
package struct RememberedID: Hashable, Comparable, Sendable {
    /// The ID's slot in 12 bits, followed by 84 bits of its SHA-256 hash. The IDs of a slot are thus neighbors.
    ///
    /// With 2^24 remembered IDs, a new ID is mistaken for one of them with a probability of 2^-72.
    package struct Fingerprint: Hashable, Comparable, Sendable {
        fileprivate var high: UInt64
        fileprivate var low: UInt32

        private static let slotShift = UInt64(64 - RunKey.slotCount.trailingZeroBitCount)

        package var slot: Int { Int(high >> Self.slotShift) }

        static func all(in slot: Int) -> ClosedRange<Fingerprint> {
            let first = UInt64(slot) << slotShift
            return Fingerprint(high: first, low: 0)...Fingerprint(high: first | (1 << slotShift - 1), low: .max)
        }

        package static func < (a: Fingerprint, b: Fingerprint) -> Bool {
            a.high == b.high ? a.low < b.low : a.high < b.high
        }
    }

    package var fingerprint: Fingerprint
    /// The ID is free from this time on, in seconds since 1970 by the group's time.
    package var expiry: UInt32

    /// Rounds a time in nanoseconds up, so that no window is shorter than configured.
    package static func expiry(at time: Int64) -> UInt32 {
        UInt32(clamping: time / 1_000_000_000 + (time % 1_000_000_000 > 0 ? 1 : 0))
    }

    /// An expiry in nanoseconds since 1970.
    package static func time(of expiry: UInt32) -> Int64 { Int64(expiry) * 1_000_000_000 }

    /// Orders IDs by their expiry.
    package static func < (a: RememberedID, b: RememberedID) -> Bool {
        a.expiry == b.expiry ? a.fingerprint < b.fingerprint : a.expiry < b.expiry
    }
}

extension RememberedID.Fingerprint {
    /// Fingerprints are stored, so this function must never change.
    package init(_ key: RunKey) {
        var name = Array(key.namespace.text.utf8)
        name.append(0xFF)
        name.append(contentsOf: key.workflowID.text.utf8)
        let hash = SHA256Digest(of: name).bytes.withUnsafeBytes { Self(raw: $0, at: 0) }
        self.init(high: UInt64(key.slot) << Self.slotShift | hash.high & (1 << Self.slotShift - 1), low: hash.low)
    }

    fileprivate init(raw bytes: UnsafeRawBufferPointer, at offset: Int) {
        self.init(
            high: UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)),
            low: UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: offset + 8, as: UInt32.self)))
    }
}

extension ProtobufWriter {
    /// Writes the fingerprint and the expiry of each ID in big-endian order, all in one field.
    package mutating func write(ids: some Collection<RememberedID>, _ field: Int) {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(16 * ids.count)
        for id in ids {
            let words = (id.fingerprint.high.bigEndian, id.fingerprint.low.bigEndian, id.expiry.bigEndian)
            Swift.withUnsafeBytes(of: words) { bytes.append(contentsOf: $0) }
        }
        self.bytes(field, bytes)
    }
}

extension ProtobufReader {
    package mutating func rememberedIDs() throws(WireError) -> [RememberedID] {
        let ids = try withBytes { bytes -> [RememberedID]? in
            guard bytes.count.isMultiple(of: 16) else { return nil }
            return stride(from: 0, to: bytes.count, by: 16).map { offset in
                RememberedID(
                    fingerprint: RememberedID.Fingerprint(raw: bytes, at: offset),
                    expiry: UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: offset + 12, as: UInt32.self)))
            }
        }
        guard let ids else { throw WireError(.invalidValue, "a remembered ID is not 16 bytes") }
        return ids
    }
}
