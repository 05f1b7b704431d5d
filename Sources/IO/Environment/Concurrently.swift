/// A child task's result, with a key that identifies the child.
///
/// Use it instead of a tuple. With optimization, Swift 6.3 can lose the members of a returned tuple that precede an
/// `await`; `Tests/Compiler/LostTupleMember.swift` reproduces that.
package struct Keyed<Key: Sendable, Value: Sendable>: Sendable {
    package let key: Key
    package let value: Value

    package init(_ key: Key, _ value: Value) { (self.key, self.value) = (key, value) }
}

/// Runs `body` for all inputs at the same time.
/// - Returns: the outputs in the order of the inputs.
package func concurrently<Input: Sendable, Output: Sendable>(
    _ inputs: some Sequence<Input>, _ body: @escaping @Sendable (Input) async -> Output
) async -> [Output] {
    await withTaskGroup(of: Keyed<Int, Output>.self) { group in
        for (index, input) in inputs.enumerated() { group.addTask { Keyed(index, await body(input)) } }
        var outputs: [Keyed<Int, Output>] = []
        for await output in group { outputs.append(output) }
        return outputs.sorted { $0.key < $1.key }.map(\.value)
    }
}
