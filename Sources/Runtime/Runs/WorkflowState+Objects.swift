package import FlotillaValues

// A durable object's state is recorded and never replayed, so a newer version of its code can take over at any time.

/// The names that make a run a durable object.
package enum ObjectNames {
    /// An object's type is this prefix and its name. Its workflow ID is its type, "/" and its key.
    package static let typePrefix = "object."
    /// The query that reads an object's state.
    package static let stateQuery = "state"

    package static func id(_ name: String, _ key: String) -> String { "\(typePrefix)\(name)/\(key)" }
}

extension Run {
    package func isObjectWithRecordedState(_ key: RunKey) -> Bool { semantics == .v2 && isObject(key) }

    func isObject(_ key: RunKey) -> Bool {
        let name = type.name.utf8
        return name.starts(with: ObjectNames.typePrefix.utf8)
            && key.workflowID.text.utf8.starts(with: Array(name) + [UInt8(ascii: "/")])
    }
}

extension WorkflowState {
    /// Returns the newest version that a live node has, if the run is a durable object of an older version.
    func newerType(ofObject run: Run, _ key: RunKey) -> WorkflowType? {
        run.isObjectWithRecordedState(key) ? newestServedType(after: run.type) : nil
    }

    func newestServedType(after old: WorkflowType) -> WorkflowType? {
        knownTypes.filter { type in
            type.version > old.version && type.name.utf8.elementsEqual(old.name.utf8)
                && executors.contains { $0.value.canRun(type) }
        }.max()
    }
}
