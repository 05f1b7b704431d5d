public import FlotillaValues

extension Node {
    /// Writes bytes to the node's `PayloadStore`, and returns a reference that you can pass in an input or a message.
    /// - Throws: the errors of `StepContext.store`.
    public func store(_ bytes: [UInt8]) async throws -> StoredPayload { try await configuration.payloads.write(bytes) }

    /// Reads bytes that a step or `store` wrote to the node's `PayloadStore`.
    /// - Throws: the errors of `StepContext.load`.
    public func load(_ stored: StoredPayload) async throws -> [UInt8] { try await configuration.payloads.read(stored) }
}
