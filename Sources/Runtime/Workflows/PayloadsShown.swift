package import FlotillaRuns
package import FlotillaValues

// What is told of runs, with what this node can read of it.

extension WorkflowDescription {
    package func shown(by codec: PayloadCoding) -> WorkflowDescription {
        var shown = self
        shown.input = codec.shown(input)
        shown.output = output.map(codec.shown)
        shown.failure = failure?.mappingCause(codec.decode)
        for index in steps.indices { shown.steps[index].value = codec.shown(steps[index].value) }
        for index in progress.indices {
            shown.progress[index].value = TaskProgress.withoutOutcome(codec.shown(progress[index].value))
        }
        for index in checkpoints.indices {
            shown.checkpoints[index].value = codec.shownCheckpoint(checkpoints[index].value)
        }
        return shown
    }
}

extension WorkflowHistory {
    package func shown(by codec: PayloadCoding) -> WorkflowHistory {
        var shown = self
        shown.input = input.map(codec.shown)
        shown.output = output.map(codec.shown)
        shown.failure = failure?.mappingCause(codec.decode)
        shown.headers = headers?.shown(by: codec)
        for (index, event) in events.enumerated() {
            shown.events[index].headers = event.headers?.shown(by: codec)
            shown.events[index].errors = event.errors?.map { AttemptError(payload: codec.shown($0.payload)) }
            shown.events[index].value = event.value.map {
                event.detail == .checkpoint ? codec.shownCheckpoint($0) : codec.shown($0)
            }
        }
        return shown
    }

    /// Whether some of it could not be read where it was asked for.
    package var isUnreadable: Bool {
        ([input, output, headers?.payload] + events.map(\.value)).contains {
            $0.map(PayloadCoding.isUnreadable) ?? false
        }
    }
}

extension PayloadCoding {
    /// Stands for a dropped value in a description or a history.
    static let droppedValue = Array(#"{"$dropped":true}"#.utf8)

    fileprivate func shownCheckpoint(_ value: [UInt8]) -> [UInt8] { value.isEmpty ? Self.droppedValue : shown(value) }
}
