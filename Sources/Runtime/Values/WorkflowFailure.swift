/// The recorded form of an error that a workflow function or a step threw.
public struct WorkflowFailure: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The error's type, such as `PaymentDeclined` or `WorkflowError.duplicateStep`.
    public var type: String
    /// The error's human-readable description, truncated to `WorkflowLimits.failureMessageBytesMax`.
    public var message: String
    /// The application's own error at the root of this failure. It does not count for equality.
    package var cause: Cause?

    /// Creates a failure from an error's type and message.
    public init(type: String, message: String) {
        self.type = type
        self.message = message
    }

    public var description: String { "\(type): \(message)" }

    public static func == (a: Self, b: Self) -> Bool { a.type == b.type && a.message == b.message }

    public func hash(into hasher: inout Hasher) {
        hasher.combine(type)
        hasher.combine(message)
    }
}

extension WorkflowFailure {
    /// An error as JSON. The type's name has no module, so a client can decode it with its own copy of the type.
    package struct Cause: Codable, Sendable {
        package var type: String
        @Base64 package var value: [UInt8]

        package init(type: String, value: [UInt8]) {
            self.type = type
            self.value = value
        }

        /// - Returns: nil if the error is not `Encodable` or is too large.
        package init?(_ error: any Error) {
            if let error = error as? WorkflowError {
                guard let cause = error.failure?.cause else { return nil }
                self = cause
                return
            }
            guard let own = error as? any Encodable, let value = try? JSONCoding.encode(own),
                value.count <= WorkflowLimits.failureMessageBytesMax
            else { return nil }
            self.init(type: "\(Swift.type(of: error))", value: value)
        }
    }

    package static let invalidUpdateType = "WorkflowError.invalidUpdate"

    /// Describes the error of an update's validator.
    package init(ofValidator error: any Error) {
        self.init(withCauseOf: error)
        type = Self.invalidUpdateType
    }

    /// Describes an error and keeps its cause.
    package init(withCauseOf error: any Error) {
        self.init(error)
        cause = Cause(error)
    }

    /// Returns the same failure with the cause's bytes transformed, or without a cause if `transform` throws.
    package func mappingCause(_ transform: ([UInt8]) throws -> [UInt8]) -> WorkflowFailure {
        var mapped = self
        mapped.cause = cause.flatMap { try? Cause(type: $0.type, value: transform($0.value)) }
        return mapped
    }

    /// Returns the error that caused the failure, or nil if the cause has another type.
    public func cause<Failure: Error & Decodable>(as type: Failure.Type) -> Failure? {
        guard let cause, cause.type == "\(type)" else { return nil }
        return try? JSONCoding.decode(type, from: cause.value)
    }
}

extension WorkflowError {
    /// Returns your own error behind `stepFailed`, `failed`, `rejected` or `compensationFailed`.
    ///
    /// ```swift
    /// do {
    ///     _ = try await run.result()
    /// } catch let error as WorkflowError {
    ///     if let refusal = error.cause(as: CardRefused.self) { print(refusal) }
    /// }
    /// ```
    /// The cause passes through retry policies and child workflows, and reaches Swift clients.
    /// - Returns: nil if the cause has another type, or if its type is private and a step threw it.
    public func cause<Failure: Error & Decodable>(as type: Failure.Type) -> Failure? { failure?.cause(as: type) }
}
