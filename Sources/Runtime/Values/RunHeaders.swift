package import FlotillaActors

/// The headers of a run or a message, from `FeatureLevel.release4` on. They are a payload, so codecs encrypt them.
package struct RunHeaders: Hashable, Codable, Sendable {
    package static let bytesMax = 16 << 10
    /// A run passes on its own headers together with those of a message, and of its code.
    package static let mergedBytesMax = 64 << 10

    /// A JSON object of strings, or the codecs' output for one.
    @Base64 package var payload: [UInt8]

    package init(payload: [UInt8]) { self.payload = payload }

    /// - Returns: nil if there are none, so that the request has the bytes that older nodes know.
    package init?(_ texts: [String: String]?, limit: Int = bytesMax) throws(WorkflowError) {
        guard let texts, !texts.isEmpty else { return nil }
        payload = JSONValue.object(texts.mapValues(JSONValue.string)).canonicalBytes
        guard !texts.keys.contains(where: { $0.isEmpty || $0.utf8.first == UInt8(ascii: "$") }) else {
            throw WorkflowError(.invalidInput, "the name of a header must not be empty or begin with '$'")
        }
        guard payload.count <= limit else {
            throw WorkflowError(
                .inputTooLarge, "the headers take \(payload.count) bytes, the limit is \(limit)")
        }
    }

    /// Parses a payload that is not encoded.
    package func texts() throws(WorkflowError) -> [String: String] {
        do {
            return try JSONCoding.decode([String: String].self, from: payload)
        } catch {
            throw WorkflowError(.invalidInput, "headers must be an object of strings")
        }
    }

    /// Checks the headers and encodes them, unless a run has done both.
    package func encoded(by codec: PayloadCoding) throws(WorkflowError) -> RunHeaders {
        guard !PayloadCoding.isEncoded(payload) else { return self }
        _ = try RunHeaders(texts(), limit: Self.mergedBytesMax)
        return RunHeaders(payload: try codec.encode(payload))
    }

    package func shown(by codec: PayloadCoding) -> RunHeaders { RunHeaders(payload: codec.shown(payload)) }
}

extension FeatureLevel {
    /// - Throws: `WorkflowError` with `unavailable` while a node would drop or refuse the feature.
    package func requireRelease4(for feature: String) throws(WorkflowError) {
        guard agreed < Self.release4 else { return }
        throw WorkflowError(.unavailable, "the fleet is being upgraded; \(feature) work once all nodes are upgraded")
    }
}
