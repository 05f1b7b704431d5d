/// A reversible transformation between a value's JSON and its recorded bytes.
///
/// A codec can compress, encrypt, or convert to another format. See `NodeConfiguration.codec`.
///
/// Codecs apply when a payload enters or leaves a cluster. Payloads are inputs, the results of steps and workflows,
/// checkpoints, signals, updates and their replies. Names, IDs, attributes and error messages are not payloads.
public protocol PayloadCodec: Sendable {
    /// The name that is stored with each payload to identify its codec. It is 1 to 64 bytes, and must never change.
    var name: String { get }

    /// Encodes a payload. This method is called on any thread except an event loop's.
    ///
    /// Equal inputs should give equal outputs, so that a resent start, signal or update is immediately recognized as a
    /// duplicate.
    /// - Parameter bytes: JSON, or the output of the previous codec.
    /// - Returns: the encoded bytes, or nil to leave the bytes unchanged.
    func encode(_ bytes: [UInt8]) throws(PayloadError) -> [UInt8]?

    /// Decodes a payload, and returns the bytes that were passed to `encode`.
    func decode(_ bytes: [UInt8]) throws(PayloadError) -> [UInt8]

    /// Whether the output of `encode` is unreadable without a key. The default is false.
    ///
    /// A node without an encrypting codec rejects secrets, such as those of jobs.
    var isEncrypting: Bool { get }
}

extension PayloadCodec {
    public var isEncrypting: Bool { false }
}

/// An error from encoding or decoding a payload.
public struct PayloadError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The kind of a payload error.
    public enum Code: String, Sendable {
        /// This node does not have the codec.
        case unknownCodec
        /// This node does not have the key that the payload was encrypted with.
        case unknownKey
        /// The payload is corrupt or was tampered with, or it was encrypted with a different key that has the same ID.
        case damaged
        /// The payload cannot be encoded.
        case unencodable
        /// The keys or the list of codecs are invalid.
        case invalidConfiguration
    }
    /// The machine-readable error code.
    public var code: Code
    /// A human-readable description, which contains neither the payload nor a key.
    public var message: String

    /// Creates an error from a code and a message.
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }

    public var description: String { message }
}

extension WorkflowError {
    package init(_ error: PayloadError) {
        switch error.code {
        case .unknownCodec, .unknownKey: self.init(.unknownPayloadKey, error.message)
        case .damaged: self.init(.damagedPayload, error.message)
        case .unencodable, .invalidConfiguration: self.init(.unencodable, error.message)
        }
    }
}
