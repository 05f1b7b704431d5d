import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
package import FlotillaValues

/// Where this node sends a workflow that workers have registered.
package struct WorkerRoute: Hashable, Sendable {
    package var queue: String
    package var versions: [UInt32]
    /// The version that a start by name takes.
    package var currentVersion: UInt32
    /// The builds of the live workers, or of the last ones, by version.
    package var builds: [UInt32: [String]]

    package init(queue: String, versions: [UInt32], currentVersion: UInt32, builds: [UInt32: [String]]) {
        self.builds = builds
        (self.queue, self.versions, self.currentVersion) = (queue, versions, currentVersion)
    }
}

extension EngineContext {
    package func route(of name: String) -> WorkerRoute? { routes.withLock { $0.isEmpty ? nil : $0[name] } }

    /// Whether this node's own code lets the workers of a queue have a workflow. Nil if it has no such code.
    package func allows(_ name: String, on queue: String) -> Bool? {
        let own = definitions.values.filter { $0.name == name }
        return own.isEmpty ? nil : own.contains { $0.queue.map { $0 == queue } ?? $0.isSample }
    }

    /// The queue whose workers execute a type; nil if this node does, or nobody.
    package func queue(of type: WorkflowType) -> String? {
        if let own = definitions[type], own.queue != nil || !own.isSample { return own.queue }
        return route(of: type.name).flatMap { $0.versions.contains(type.version) ? $0.queue : nil }
    }

    /// The types whose runs this node can own.
    var capabilities: Set<WorkflowType> {
        var types = Set(definitions.keys)
        for (name, route) in routes.withLock({ $0 }) {
            // Objects move to the newest version that a node lists, which must not be one that was rolled back.
            let newest = name.hasPrefix(ObjectNames.typePrefix) ? route.currentVersion : .max
            for version in route.versions where version <= newest { types.insert(WorkflowType(name, version: version)) }
        }
        return types
    }
}

extension WorkflowEngine {
    /// Tells the group which types this node has now, if they have changed. Any thread.
    package func updateCapabilities() {
        environment.client.inspect { [self] machine in
            if let machine = machine as? WorkflowStateMachine { updateCapabilities(in: machine.state) }
        }
    }

    /// On the loop.
    func updateCapabilities(in group: WorkflowState) {
        guard let executor = group.executors[node], isRegistered(in: group),
            !executor.capabilities.isEmpty, environment.context.featureLevel.agreed >= FeatureLevel.release4,
            case let wanted = environment.context.capabilities, wanted != executor.capabilities
        else { return }
        // The change of the executors that follows calls this again.
        environment.submit(.updateExecutor(node: node, boot: boot, capabilities: wanted.sorted()), ownerEpoch: 0) { _ in
        }
    }
}
