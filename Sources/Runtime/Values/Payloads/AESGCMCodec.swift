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
        /// Tells keys apart without revealing them.
        let check: UInt64
    }

    private let keys: [String: [Key]]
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
        guard let first = keys[current] else {
            throw PayloadError(.invalidConfiguration, "the current key '\(current)' is not among the keys")
        }
        let others = keys.filter { $0.key != current }.sorted { $0.key < $1.key }
        try self.init(keys: [(current, first)] + others.map { ($0.key, $0.value) })
    }

    /// Creates a codec from a list of keys, of which the first encrypts.
    ///
    /// An ID may occur more than once, to read payloads that were written with different keys under one ID by mistake.
    /// - Throws: `PayloadError` with `invalidConfiguration`.
    public init(keys: [(id: String, key: [UInt8])]) throws(PayloadError) {
        guard let current = keys.first?.id else { throw PayloadError(.invalidConfiguration, "there is no key") }
        var known: [String: [Key]] = [:]
        for (id, bytes) in keys {
            guard (1...PayloadCoding.nameBytesMax).contains(id.utf8.count) else {
                throw PayloadError(.invalidConfiguration, "the key ID '\(id)' must have 1 to 64 bytes")
            }
            func derive(_ use: String) -> [UInt8] {
                HMACSHA256.code(of: Array("flotilla payload \(use)".utf8), key: bytes)
            }
            guard bytes.count == AES256GCM.keyByteCount, let cipher = AES256GCM(key: derive("encryption")) else {
                throw PayloadError(.invalidConfiguration, "key '\(id)' has \(bytes.count) bytes; AES-256 needs 32")
            }
            let check = derive("check").prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
            known[id, default: []].append(Key(cipher: cipher, nonceKey: derive("nonce"), check: check))
        }
        guard AES256GCM.isAvailable else {
            throw PayloadError(
                .invalidConfiguration,
                "OpenSSL offers no AES-256-GCM; check the providers in its configuration (OPENSSL_CONF)")
        }
        self.keys = known
        self.current = current
    }

    var checks: [String: [UInt64]] { keys.mapValues { $0.map(\.check) } }
    var encryptingKey: (id: String, check: UInt64)? { keys[current]?.first.map { (current, $0.check) } }

    public func encode(_ bytes: [UInt8]) throws(PayloadError) -> [UInt8]? {
        guard let key = keys[current]?.first else { preconditionFailure("there is no key '\(current)'") }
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
        // The first ID of a key file includes its byte-order mark, which moves or disappears when the file is edited.
        func other() -> String { id.hasPrefix("\u{FEFF}") ? String(id.dropFirst()) : "\u{FEFF}" + id }
        guard let candidates = keys[id] ?? keys[other()] else {
            throw PayloadError(
                .unknownKey,
                "a payload was encrypted with key '\(id)', which this node does not have; add it to the "
                    + "node's keys and start the node again")
        }
        let nonceEnd = 1 + length + AES256GCM.nonceByteCount
        let (header, nonce) = (Array(bytes[...length]), Array(bytes[1 + length..<nonceEnd]))
        let sealed = Array(bytes[nonceEnd...])
        for key in candidates {
            if let plain = key.cipher.open(sealed, nonce: nonce, header: header) { return plain }
        }
        throw PayloadError(
            .damaged,
            "cannot decrypt a payload with key '\(id)': the payload is damaged, or a different key has that ID")
    }
}
