public import FlotillaValues

extension StepContext {
    /// Writes bytes to the node's `PayloadStore`, compressed and encrypted according to `NodeConfiguration.codec`.
    ///
    /// - Returns: a reference that the step can return. Any step of any workflow can use it to load the bytes.
    /// - Throws: the store's errors; `WorkflowError` with `payloadUnavailable` if the node has no store.
    public func store(_ bytes: [UInt8]) async throws -> StoredPayload { try await payloads.write(bytes) }

    /// Reads bytes from the node's `PayloadStore`.
    ///
    /// Only a step can load a payload, so that its `RetryPolicy` can retry a temporary failure of the store.
    /// - Throws: the store's errors; `WorkflowError` with `payloadUnavailable` if the payload is missing or does not
    ///   match its hash.
    public func load(_ stored: StoredPayload) async throws -> [UInt8] { try await payloads.read(stored) }
}
