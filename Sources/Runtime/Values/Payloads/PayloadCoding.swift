import FlotillaActors
import FlotillaIO

/// The codecs that a node uses to write payloads, and additional codecs that it can read.
///
/// Each codec prefixes its output with the byte F8, which cannot start JSON, then the length of its name, and then the
/// name. Payloads are therefore self-describing, and you can change codecs while runs are open. Plain JSON is always
/// readable. Keep a retired codec in `alsoReading` until no payload that it wrote remains.
public struct PayloadCoding: Sendable {
    /// Plain JSON, without a codec.
    public static let json = PayloadCoding()

    private let writing: [any PayloadCodec]
    private let codecs: [String: any PayloadCodec]
    /// What is wrong with it, for the node's start.
    package let problem: String?
    /// Where the payloads are that steps store.
    package var store: (any PayloadStore)?

    /// Creates a codec chain.
    /// - Parameters:
    ///   - writing: the codecs to apply, in order. Put compression before encryption.
    ///   - reading: the codecs that earlier configurations wrote with. `ZstandardCodec` is always readable.
    public init(_ writing: [any PayloadCodec] = [], alsoReading reading: [any PayloadCodec] = []) {
        self.writing = writing
        var codecs: [String: any PayloadCodec] = [:]
        var problem: String?
        for codec in writing + reading {
            if !(1...Self.nameBytesMax).contains(codec.name.utf8.count) {
                problem = "the codec name '\(codec.name)' must have 1 to \(Self.nameBytesMax) bytes"
            }
            if codecs.updateValue(codec, forKey: codec.name) != nil {
                problem =
                    "two codecs are named '\(codec.name)'; one codec takes several keys"
            }
        }
        if writing.count > Self.depthMax { problem = "\(writing.count) codecs exceed the limit of \(Self.depthMax)" }
        let zstandard = ZstandardCodec()
        if codecs[zstandard.name] == nil { codecs[zstandard.name] = zstandard }
        self.codecs = codecs
        self.problem = problem
    }

    package static let nameBytesMax = 64
    private static let depthMax = 8
    /// What encoding may add to a payload.
    package static let overheadMax = 4 << 10
    /// Neither JSON nor UTF-8 begins so.
    private static let mark: UInt8 = 0xF8

    /// Whether nobody reads what is written without a key.
    package var isEncrypting: Bool { writing.contains { $0.isEncrypting } }

    /// The check values of the AES keys, by ID.
    package var keyChecks: [String: [UInt64]] {
        codecs.values.lazy.compactMap { $0 as? AESGCMCodec }.first?.checks ?? [:]
    }

    /// The AES key that new payloads are written with.
    package var encryptingKey: (id: String, check: UInt64)? {
        writing.lazy.compactMap { $0 as? AESGCMCodec }.first?.encryptingKey
    }

    /// Whether a codec made these bytes.
    package static func isEncoded(_ bytes: [UInt8]) -> Bool { bytes.first == mark }

    /// - Throws: `WorkflowError` with `unencodable`.
    package func encode(_ plain: [UInt8]) throws(WorkflowError) -> [UInt8] {
        var bytes = plain
        for codec in writing {
            do throws(PayloadError) {
                guard let encoded = try codec.encode(bytes) else { continue }
                let name = Array(codec.name.utf8)
                bytes = [Self.mark, UInt8(name.count)] + name + encoded
            } catch {
                throw WorkflowError(error)
            }
        }
        guard bytes.count <= plain.count + Self.overheadMax else {
            throw WorkflowError(
                .unencodable,
                "the codecs produced \(bytes.count) bytes from \(plain.count); they may add at most "
                    + "\(Self.overheadMax)")
        }
        return bytes
    }

    /// - Returns: the JSON; bytes that no codec made are that.
    /// - Throws: `WorkflowError` with `unknownPayloadKey` or `damagedPayload`.
    package func decode(_ payload: [UInt8]) throws(WorkflowError) -> [UInt8] {
        var bytes = StreamRecord(payload)?.payload ?? payload
        var depth = 0
        while Self.isEncoded(bytes) {
            depth += 1
            guard depth <= Self.depthMax, bytes.count >= 2, bytes.count >= 2 + Int(bytes[1]) else {
                throw WorkflowError(.damagedPayload, "a payload of \(payload.count) bytes is damaged")
            }
            let end = 2 + Int(bytes[1])
            let name = String(decoding: bytes[2..<end], as: UTF8.self)
            guard let codec = codecs[name] else {
                throw WorkflowError(
                    .unknownPayloadKey,
                    "a payload was written by codec '\(name)', which this node does not have; add it to the node's "
                        + "configuration")
            }
            do throws(PayloadError) {
                bytes = try codec.decode(Array(bytes[end...]))
            } catch {
                throw WorkflowError(error)
            }
        }
        return bytes
    }
}

// MARK: What is shown

extension PayloadCoding {
    /// For people: in place of what cannot be read here there is why.
    package func shown(_ payload: [UInt8]) -> [UInt8] {
        do throws(WorkflowError) {
            return try decode(payload)
        } catch {
            return JSONValue.object([Self.unreadable: .string(error.message)]).canonicalBytes
        }
    }

    private static let unreadable = "$unreadable"

    /// Whether `shown` made this of a payload that cannot be read.
    package static func isUnreadable(_ bytes: [UInt8]) -> Bool {
        bytes.starts(with: "{\"\(unreadable)\":".utf8)
    }
}
