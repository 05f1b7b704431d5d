import FlotillaIO

/// Encrypts payloads with AES-256-GCM, so that logs, snapshots and replication traffic contain no plaintext payloads.
///
/// `PayloadCodec` lists the data that is not a payload. This codec also does not encrypt requests that one node
/// forwards to another.
///
/// ```swift
/// configuration.codec = PayloadCoding([ZstandardCodec(), try AESGCMCodec(keys: ["2026": new, "2025": old], current: "2026")])
/// ```
/// To rotate the key, first give all nodes the new key, and then make it the current key. Keep the old key until no run
/// is left that was started with it.
///
/// The nonce is derived from the payload with a separate key, as in SIV modes (RFC 5297). Equal payloads therefore have
/// equal ciphertexts, which lets Flotilla detect a duplicate start. Someone who reads the disk learns the lengths of
/// payloads and which payloads are equal, but nothing else about them.
///
/// The format is the length of the key ID, the key ID, the nonce, the ciphertext and the tag. The key ID is
/// authenticated.
public struct AESGCMCodec: PayloadCodec {
    private struct Key: Sendable {
        let cipher: AES256GCM
        let nonceKey: [UInt8]
    }

    private let keys: [String: Key]
    private let current: String

    public var name: String { "aes-256-gcm" }
    public var isEncrypting: Bool { true }

    /// Creates a codec from a set of keys.
    /// - Parameters:
    ///   - keys: the keys by ID. Each key is 32 random bytes. An ID is 1 to 64 bytes, and is stored with each
    ///     ciphertext.
    ///   - current: the ID of the key that encrypts new payloads.
    /// - Throws: `PayloadError` with `invalidConfiguration`.
    public init(keys: [String: [UInt8]], current: String) throws(PayloadError) {
        var known: [String: Key] = [:]
        for (id, bytes) in keys.sorted(by: { $0.key < $1.key }) {
            guard (1...PayloadCoding.nameBytesMax).contains(id.utf8.count) else {
                throw PayloadError(.invalidConfiguration, "the key ID '\(id)' must have 1 to 64 bytes")
            }
            let cipherKey = HMACSHA256.code(of: Array("flotilla payload encryption".utf8), key: bytes)
            guard bytes.count == AES256GCM.keyByteCount, let cipher = AES256GCM(key: cipherKey) else {
                throw PayloadError(.invalidConfiguration, "key '\(id)' has \(bytes.count) bytes; AES-256 needs 32")
            }
            known[id] = Key(
                cipher: cipher, nonceKey: HMACSHA256.code(of: Array("flotilla payload nonce".utf8), key: bytes))
        }
        guard known[current] != nil else {
            throw PayloadError(.invalidConfiguration, "the current key '\(current)' is not among the keys")
        }
        self.keys = known
        self.current = current
    }

    public func encode(_ bytes: [UInt8]) throws(PayloadError) -> [UInt8]? {
        guard let key = keys[current] else { preconditionFailure("there is no key '\(current)'") }
        let nonce = Array(HMACSHA256.code(of: bytes, key: key.nonceKey).prefix(AES256GCM.nonceByteCount))
        let header = [UInt8(current.utf8.count)] + Array(current.utf8)
        guard let sealed = key.cipher.seal(bytes, nonce: nonce, header: header) else {
            throw PayloadError(.unencodable, "a payload of \(bytes.count) bytes could not be encrypted")
        }
        return header + nonce + sealed
    }

    public func decode(_ bytes: [UInt8]) throws(PayloadError) -> [UInt8] {
        let damaged = PayloadError(.damaged, "an encrypted payload of \(bytes.count) bytes is damaged")
        guard let length = bytes.first.map(Int.init), bytes.count >= 1 + length + AES256GCM.nonceByteCount else {
            throw damaged
        }
        let id = String(decoding: bytes[1..<1 + length], as: UTF8.self)
        guard let key = keys[id] else {
            throw PayloadError(
                .unknownKey,
                "a payload was encrypted with key '\(id)', which this node does not have; add it to the "
                    + "node's keys and start the node again")
        }
        let nonceEnd = 1 + length + AES256GCM.nonceByteCount
        let plain = key.cipher.open(
            Array(bytes[nonceEnd...]), nonce: Array(bytes[1 + length..<nonceEnd]), header: Array(bytes[...length]))
        guard let plain else {
            throw PayloadError(
                .damaged,
                "cannot decrypt a payload with key '\(id)': the payload is damaged, or a different key has that ID")
        }
        return plain
    }
}
