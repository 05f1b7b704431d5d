import FlotillaActors
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues
package import FlotillaWorkflows

package struct ListVersions: RunRequest {
    package typealias Reply = [WorkflowVersion]
    package static let name = "versions"

    package var subject: String? { nil }
    package func perform(on engine: WorkflowEngine) async throws -> [WorkflowVersion] { try await engine.versions() }
}

/// Scans a group's open runs. From `FeatureLevel.release4` on.
package struct CountCodeUsage: RunRequest {
    package typealias Reply = [String: CodeUsage]
    package static let name = "codeUsage"

    package init() {}

    package var subject: String? { nil }
    package func perform(on engine: WorkflowEngine) async throws -> [String: CodeUsage] {
        let state = try await engine.namingErrors { try await engine.environment.readMachine { $0.state } }
        return state.codeUsage {
            try? JSONCoding.decode(Bool.self, from: engine.environment.codec.decode($0))
        }
    }
}

extension WorkflowRouter {
    package func versions() async throws -> WorkflowVersions {
        let groups = try await workflowGroups()
        let answers = await inPortions(groups) { group in try? await self.perform(ListVersions(), in: group) }
        try Task.checkCancellation()
        var known: [WorkflowType: WorkflowVersion] = [:]
        var unavailable: [String] = []
        for (group, answer) in answers {
            guard let answer else {
                unavailable.append(directory.name(of: group))
                continue
            }
            for version in answer {
                let type = WorkflowType(version.type, version: version.version)
                known[type] = known[type]?.adding(version) ?? version
            }
        }
        guard unavailable.count < groups.count else {
            throw WorkflowError(.unavailable, "none of the \(groups.count) clusters responds; try again")
        }
        return WorkflowVersions(
            versions: known.sorted { $0.key < $1.key }.map(\.value), unavailable: unavailable)
    }
}

extension WorkflowVersion {
    fileprivate func adding(_ other: WorkflowVersion) -> WorkflowVersion {
        var sum = self
        sum.nodes = Set(nodes).union(other.nodes).sorted()
        sum.running += other.running
        sum.parked += other.parked
        sum.paused += other.paused
        return sum
    }
}
