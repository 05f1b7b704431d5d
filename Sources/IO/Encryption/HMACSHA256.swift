/// HMAC with SHA-256 (RFC 2104): a hash that only those with the key can compute.
public enum HMACSHA256 {
    private static let blockByteCount = 64

    /// - Returns: 32 bytes.
    public static func code(of content: [UInt8], key: [UInt8]) -> [UInt8] {
        // OpenSSL's own HMAC fails if its configuration has no usable provider.
        var block = key.count > blockByteCount ? SHA256Digest(of: key).bytes : key
        block += repeatElement(0, count: blockByteCount - block.count)
        let inner = SHA256Digest(of: block.map { $0 ^ 0x36 }, followedBy: content)
        return SHA256Digest(of: block.map { $0 ^ 0x5C }, followedBy: inner.bytes).bytes
    }
}
