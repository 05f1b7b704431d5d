// A fault of Swift 6.3.1: with optimization, an async closure loses the member of its result that precedes an `await`.
// https://github.com/swiftlang/swift/pull/91911 describes it, and pull request 92155 reverted that fix.
// `scripts/check-compiler` runs this program.

struct Failure: Error {}

@inline(never) func ask(_ node: Int) async throws -> Int {
    await Task.yield()
    guard node >= 0 else { throw Failure() }
    return node
}

/// The shape that `AwaitingTupleTests` keeps out of the sources.
func inTuple(_ node: Int) async -> Int {
    await Task<(Int, Result<Int, any Error>), Never> {
        do { return (node, .success(try await ask(node))) } catch { return (node, .failure(error)) }
    }.value.0
}

/// One shape that the sources use instead.
func awaitingFirst(_ node: Int) async -> Int {
    await Task<(Int, Result<Int, any Error>), Never> {
        do {
            let answer = try await ask(node)
            return (node, .success(answer))
        } catch {
            return (node, .failure(error))
        }
    }.value.0
}

struct Keyed<Key: Sendable, Value: Sendable>: Sendable {
    let key: Key
    let value: Value
}

/// The other one.
func inStruct(_ node: Int) async -> Int {
    await Task<Keyed<Int, Result<Int, any Error>>, Never> {
        do { return Keyed(key: node, value: .success(try await ask(node))) } catch {
            return Keyed(key: node, value: .failure(error))
        }
    }.value.key
}

@main struct LostTupleMember {
    static func main() async {
        // The optimizer must not know the number.
        let node = CommandLine.arguments.count + 6
        print("tuple:", await inTuple(node) == node ? "kept" : "lost")
        print("awaiting first:", await awaitingFirst(node) == node ? "kept" : "lost")
        print("struct:", await inStruct(node) == node ? "kept" : "lost")
    }
}
