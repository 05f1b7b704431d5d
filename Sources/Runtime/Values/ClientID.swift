/// An ID that a client library makes for a request without one, so that it can resend the request.
///
/// It is a UUID of version 8 whose last 32 bits are a hash of the others. No caller knows it in advance, so a fleet remembers it
/// only for as long as the library may resend.
package enum ClientID {
    package static let memory: Duration = .seconds(120)

    package static func make(_ first: UInt64, _ second: UInt64) -> String {
        let (high, low) = (first & ~0xF000 | 0x8000, (second >> 34) << 32 | 1 << 63)
        return uuidText(high: high, low: low | check(high, low))
    }

    /// Whether a workflow ID is such an ID, or is that of a job with one.
    package static func names(_ id: String) -> Bool {
        guard let uuid = RunID(String(decoding: id.utf8.suffix(36), as: UTF8.self)), uuid.high & 0xF000 == 0x8000,
            id.utf8.count == 36
                || id.utf8.count == InternalID.jobPrefix.utf8.count + 36 && id.hasPrefix(InternalID.jobPrefix)
        else { return false }
        return uuid.low & 0xFFFF_FFFF == check(uuid.high, uuid.low & ~0xFFFF_FFFF)
    }

    /// Replicas must agree on it, so it must never change.
    private static func check(_ high: UInt64, _ low: UInt64) -> UInt64 {
        ((high ^ low >> 32) &* 0x9E37_79B9_7F4A_7C15) >> 32
    }
}
