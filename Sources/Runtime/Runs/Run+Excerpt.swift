package import FlotillaValues

extension Run {
    /// The part of a run that its body looks at while it runs, small enough to be sent to a worker each time.
    /// - Parameter key: a child, of which the excerpt says whether it has ended, or an ask, of which it has the end.
    package func excerpt(about key: StepKey?) -> Run {
        var excerpt = Run(
            sequence: sequence, runID: runID, type: type, contentType: contentType, input: [], startedAt: startedAt,
            status: .parked, attributes: attributes)
        guard let key else { return excerpt }
        if var child = relations?.children[key], child.end != nil {
            child.end = []
            excerpt.withRelations { $0.children.insert(child, for: key) }
        }
        if let end = messages?.end(of: key) {
            excerpt.withMessages { $0.asks.insert(RunMessages.Ask(deadline: end, recordedAt: 0), for: key) }
        }
        return excerpt
    }
}
