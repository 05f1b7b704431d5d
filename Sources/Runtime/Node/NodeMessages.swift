import FlotillaActors
import FlotillaIO
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

// Messages to runs, for the HTTP interface.

extension Node {
    func signalWorkflow(
        _ id: String, namespace: String, name: String, value: JSONText, from sender: (name: String, number: UInt64)?,
        headers: RunHeaders?
    ) async throws {
        try Self.checkNamespace(namespace)
        try await router.signal(id, name: name, value: value.bytes, from: sender, headers: headers)
    }

    func updateWorkflow(
        _ id: String, namespace: String, name: String, input: JSONText, updateID: String?, headers: RunHeaders?,
        wait: Duration
    ) async throws -> (id: String, outcome: UpdateOutcome?) {
        try Self.checkNamespace(namespace)
        let router = try await router
        let updateID = updateID ?? router.randomName()
        let outcome = try await router.update(
            id, name: name, input: input.bytes, updateID: updateID, timeout: wait, headers: headers, validates: true)
        return (updateID, outcome)
    }

    func awaitUpdate(_ updateID: String, name: String, of id: String, namespace: String, wait: Duration) async throws
        -> UpdateOutcome?
    {
        try Self.checkNamespace(namespace)
        return try await router.outcome(ofUpdate: updateID, name: name, of: id, timeout: wait)
    }

    func queryWorkflow(_ id: String, namespace: String, name: String, input: JSONText) async throws -> [UInt8] {
        try Self.checkNamespace(namespace)
        return try await router.query(id, name: name, input: input.bytes)
    }

    func completeAwakeable(_ token: String, value: JSONText?, reason: String, type: String?) async throws {
        try await router.complete(token, value: value?.bytes, reason: reason, type: type)
    }
}
