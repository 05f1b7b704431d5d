import FlotillaIO
import FlotillaValues

/// Where in the workflow function the current task is. Child tasks inherit it.
package struct BranchScope: Sendable {
    @TaskLocal package static var current = BranchScope()

    /// What recorded names begin with in this branch of a `map`.
    var prefix = ""
    /// The numbers of the enclosing branches of a hosted function, outermost first.
    var path: [UInt32] = []
    /// The cancellation of the run does not reach calls here.
    var isShielded = false
    /// The innermost `compensating` scope.
    var compensation: CompensationScope?
    /// The timers of the enclosing timeouts.
    var timeouts: [StepKey] = []
    /// Set inside a step's closure.
    var step: StepScope?
    /// An error of the function's own that this call cleans up after. A replay checks the call like an undo step.
    package var handledError: (any Error)?
    /// The code handles a call's failure or a cancellation. Only a host can tell that.
    package var isInErrorHandler = false
    /// The headers that steps, children and signals get from here.
    package var headers: [String: String] = [:]
    /// Inside the handler of a signal or an update, its message.
    var handledMessage: StepKey?
    /// Set during the start of a child that is cancelled with its caller.
    var cancelsChild = false

    func name(_ name: String) -> String { prefix.isEmpty ? name : prefix + name }

    package static func name(_ name: String) -> String { current.name(name) }

    /// Runs `body` in the current scope with some changes.
    static func with<Result>(
        _ change: (inout BranchScope) -> Void, _ body: () async throws -> Result
    ) async rethrows -> Result {
        var scope = current
        change(&scope)
        return try await $current.withValue(scope) { try await body() }
    }

    /// Keys above this length stand in names as a digest.
    private static let keyBytesMax = 64

    /// Returns the text that identifies a key in a recorded name. Equal keys have equal texts in every process.
    package static func text(ofKey key: some Encodable) throws -> String {
        var bytes = try (key as? String).map { Array($0.utf8) } ?? encodeValue(key, "the key")
        if !(key is String), bytes.first == UInt8(ascii: "\"") { bytes = Array(bytes.dropFirst().dropLast()) }
        // The name is part of the idempotency key, which users send in HTTP headers.
        guard bytes.count <= keyBytesMax, bytes.allSatisfy({ (0x20..<0x7F).contains($0) }) else { return digest(bytes) }
        return String(decoding: bytes, as: UTF8.self)
    }

    static func digest(_ bytes: [UInt8]) -> String { String(SHA256Digest(of: bytes).description.prefix(32)) }
}
