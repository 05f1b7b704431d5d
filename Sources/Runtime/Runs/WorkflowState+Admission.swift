import FlotillaActors
import FlotillaRaft
package import FlotillaValues

extension WorkflowState {
    /// How many runs of a type, whatever its version, have not ended.
    package func unfinishedCount(ofType name: String) -> Int {
        unfinishedByType.reduce(0) { $0 + ($1.key.name == name ? $1.value : 0) }
    }

    /// The limits are those of the node that the start came by; they are counted here, so that starts that come at once
    /// by several nodes do not pass together.
    func checkLimits(_ start: WorkflowOperation.StartRun, _ context: ApplyContext) throws(Refused) {
        guard !mutated(.admitsAboveLimits) else { return }
        // A superseding start also ends a run.
        if let options = start.options, options.debounce != nil, context.featureLevel >= FeatureLevel.release4,
            queues.lines[ByteText(options.queue ?? "")]?.hasDebounced(Run.debounceKey(start.type, options.key ?? ""))
                == true
        {
            return
        }
        var open = start.runLimit == 0 ? 0 : unfinishedCount
        // A schedule never ends, so schedules alone could reach the limit.
        if open > 0, open >= start.runLimit, context.featureLevel >= FeatureLevel.release4 {
            open -= unfinishedCount(ofType: scheduleTypeName)
        }
        guard start.runLimit == 0 || open < start.runLimit else {
            throw Refused(
                .overLimit,
                "\(open) workflows of this cluster have not ended, and there may be \(start.runLimit); try "
                    + "again when some have")
        }
        guard start.typeLimit > 0 else { return }
        let count = unfinishedCount(ofType: start.type.name)
        guard count < start.typeLimit else {
            throw Refused(
                .overLimit,
                "\(count) workflows '\(start.type.name)' of this cluster have not ended, and there may be "
                    + "\(start.typeLimit); try again when some have")
        }
    }

    /// The version for a start that names none: that of the id's run, else `newest`, else the highest that a live node
    /// has, else the highest that one ever had.
    package func type(named name: String, for key: RunKey?, newest: UInt32? = nil) throws(Refused) -> WorkflowType {
        let bytes = ByteText(name)
        if let key, let type = runs.read(key, { $0.type }), ByteText(type.name) == bytes { return type }
        if let newest { return WorkflowType(name, version: newest) }
        let versions = knownTypes.lazy.filter { ByteText($0.name) == bytes }
        if versions.count == 1, let only = versions.first { return only }
        let known = versions.sorted(by: >)
        let live = known.first { type in
            executors.contains { $0.value.isAlive && $0.value.capabilities.contains(type) }
        }
        guard let type = live ?? known.first else {
            throw Refused(
                .unknownWorkflow,
                "no node ever registered a workflow '\(name)'; check the name, or start a node that has it")
        }
        return type
    }
}
