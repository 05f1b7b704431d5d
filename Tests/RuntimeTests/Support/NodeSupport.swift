import Foundation

@testable import FlotillaAPI
@testable import FlotillaNode
@testable import FlotillaTasks

let repositoryRoot = URL(fileURLWithPath: #filePath).appendingPathComponent("../../../..").standardized

extension HTTPAPI {
    init(node: any NodeOperations, access: AccessControl = AccessControl(directory: nil)) {
        self.init(node: node, table: .all, access: access)
    }
}

extension Node {
    /// What workers ask this node.
    var forWorkers: NodeTasks { get async throws { try await feature(NodeTasks.self) } }
}

func temporaryPath() -> String { "/tmp/flotilla-test-\(UInt64.random(in: .min ... .max))" }

func removeTree(_ path: String) { try? FileManager.default.removeItem(atPath: path) }
