import FlotillaActors
package import FlotillaIO
import FlotillaRaft
import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

/// The workflow code of a process that has no replica, and what it needs to execute that code.
package struct BodyWorker: Sendable {
    let definitions: [WorkflowType: WorkflowDefinition]
    let loop: any Loop
    let logger: FlotillaLogger
    /// Each `StreamWorker` has its own.
    var abandonedSteps = AbandonedSteps()
    private let codec: PayloadCoding
    /// How long running steps may take when the worker closes.
    var gracePeriod: Duration = .seconds(30)
    var random: @Sendable () -> UInt64 = { .random(in: .min ... .max) }

    package init(_ workflows: [any RegisterableWorkflow], codec: PayloadCoding, loop: any Loop, logger: FlotillaLogger)
        throws
    {
        if let fault = SwiftRuntime.fault { throw NodeError(.invalidConfiguration, fault) }
        definitions = try WorkflowEngine.definitions(of: workflows)
        (self.codec, self.loop, self.logger) = (codec, loop, logger)
    }

    /// Adds what the fleet has to know of this code.
    func profile(_ worker: TaskWorker) -> TaskWorker {
        var worker = worker
        worker.tasks = definitions.keys.sorted().map(\.bodyTask)
        worker.pinned = definitions.filter(\.value.isPinned).keys.sorted().map(\.bodyTask)
        worker.resources[LentBody.trial] = 1
        for (name, value) in [LentBody.semanticsLabel, LentBody.fingerprintsLabel] { worker.labels[name] = value }
        return worker
    }

    func environment(_ terms: BodyTerms, _ owner: BodyOwner) -> EngineEnvironment {
        let context = EngineContext(
            boot: 0, definitions: [:], checkpoints: .standAlone(), loop: loop, limits: terms.limits, codec: codec,
            featureLevel: FeatureLevel(agreed: min(terms.featureLevel, FeatureLevel.newest)),
            spans: terms.wantsSpans ? owner : nil, logger: logger, random: random, tokenOffset: terms.tokenOffset ?? 0,
            abandonedSteps: abandonedSteps)
        context.caller.set { try await owner.update($0, $1, $2, id: $3) }
        return EngineEnvironment(withoutReplicaOf: terms.group, context: context)
    }
}
