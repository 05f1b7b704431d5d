import FlotillaIO
import Testing

@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaProxy
@testable import FlotillaWorkflows

/// Runs a deployment of one node for each name, in this process. Its jobs may call loopback addresses.
func withDeployments(
    _ names: ArraySlice<String>, workflows: [any RegisterableWorkflow], certificates: String? = nil,
    _ body: @escaping @Sendable ([Shard]) async throws -> Void
) async throws {
    let started = names.map { (name: $0, shard: Promise<Shard>()) }
    let done = Latch()
    // Side by side, because each node waits for its elections.
    try await withThrowingTaskGroup(of: Void.self) { group in
        for (name, shard) in started {
            group.addTask {
                var configuration = NodeConfiguration(listen: "127.0.0.1:0", http: "127.0.0.1:0", data: .memory)
                configuration.certificates = certificates.map { NodeCertificates(folder: $0, node: 1) }
                configuration.jobs.allowed = ["127.0.0.0/8"]
                try await withNode(configuration, workflows: workflows) { node async throws in
                    let http = try #require(try await node.addresses().http)
                    shard.fulfill(try Shard("\(name)=\(certificates == nil ? "http" : "https")://\(http)"))
                    await done.wait()
                }
            }
        }
        group.addTask {
            defer { done.open() }
            var shards: [Shard] = []
            for (_, shard) in started { shards.append(try await shard.wait()) }
            try await body(shards)
        }
        for try await _ in group {}
    }
}
