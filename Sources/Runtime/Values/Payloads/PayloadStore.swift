import FlotillaIO

/// External storage for payloads that are too large to record, such as an object store bucket.
///
/// All nodes must use the same store. See `NodeConfiguration.payloadStore`.
///
/// A step writes bytes to the store and returns a reference. Another step, on any node, can read them:
/// ```swift
/// let video = try await context.step("render") { step in try await step.store(render(order)) }
/// try await context.step("publish") { step in try await publish(step.load(video)) }
/// ```
/// Flotilla never deletes from the store. Configure an expiry rule in the store itself, with an age that exceeds the
/// duration of the longest run plus the retention of its history.
public protocol PayloadStore: Sendable {
    /// Writes a payload. This method must return only after the bytes are durable, because runs then rely on them.
    /// - Parameter name: 64 hexadecimal digits, derived from the bytes. The same payload can be written twice, even
    ///   concurrently, and the second write may do nothing.
    func write(_ bytes: [UInt8], as name: String) async throws

    /// Reads a payload.
    /// - Returns: nil if no payload has that name.
    func read(_ name: String) async throws -> [UInt8]?
}

/// A small reference to bytes in a `PayloadStore`, which you can use in results, inputs and messages.
public struct StoredPayload: Codable, Hashable, Sendable {
    /// The payload's name in the store, which is the SHA-256 of the stored bytes.
    public let name: String
    /// The size of the original bytes, before encoding.
    public let size: Int
    /// Whether codecs made what is there; see `NodeConfiguration.codec`.
    package let isEncoded: Bool
}

extension PayloadCoding {
    /// Writes bytes to the store, by the codecs.
    package func write(_ bytes: [UInt8]) async throws -> StoredPayload {
        let store = try knownStore
        let encoded = try encode(bytes)
        let name = "\(SHA256Digest(of: encoded))"
        try await store.write(encoded, as: name)
        return StoredPayload(name: name, size: bytes.count, isEncoded: encoded != bytes)
    }

    package func read(_ stored: StoredPayload) async throws -> [UInt8] {
        guard let encoded = try await knownStore.read(stored.name) else {
            throw WorkflowError(.payloadUnavailable, "the payload store has no \(stored.name), of \(stored.size) bytes")
        }
        guard "\(SHA256Digest(of: encoded))" == stored.name else {
            throw WorkflowError(
                .payloadUnavailable,
                "the payload store returned different bytes for \(stored.name) than were written: \(encoded.count) of "
                    + "them")
        }
        return stored.isEncoded ? try decode(encoded) : encoded
    }

    private var knownStore: any PayloadStore {
        get throws(WorkflowError) {
            guard let store else {
                throw WorkflowError(
                    .payloadUnavailable, "this node has no payload store; set NodeConfiguration.payloadStore")
            }
            return store
        }
    }
}
