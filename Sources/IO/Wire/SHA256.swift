import CCrypto

/// A SHA-256 hash (FIPS 180-4).
public struct SHA256Digest: Hashable, Sendable, CustomStringConvertible {
    public static let byteCount = 32

    public let bytes: [UInt8]

    /// Hashes `content`.
    public init(of content: [UInt8]) { self.init(of: [], followedBy: content) }

    init(of first: [UInt8], followedBy second: [UInt8]) {
        bytes = [UInt8](unsafeUninitializedCapacity: Self.byteCount) { digest, count in
            flotilla_sha256(first, first.count, second, second.count, digest.baseAddress)
            count = Self.byteCount
        }
    }

    /// Creates a digest from its stored bytes, or returns nil if their number is wrong.
    public init?(_ bytes: [UInt8]) {
        guard bytes.count == Self.byteCount else { return nil }
        self.bytes = bytes
    }

    /// In hexadecimal digits, as `sha256sum` prints it.
    public var description: String {
        String(unsafeUninitializedCapacity: 2 * Self.byteCount) { text in
            func digit(_ value: UInt8) -> UInt8 { value + (value < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10) }
            var place = 0
            for byte in bytes {
                text[place] = digit(byte >> 4)
                text[place + 1] = digit(byte & 15)
                place += 2
            }
            return place
        }
    }
}
