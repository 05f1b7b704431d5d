/// Everything that a group's leader applies automatically to finished runs and their IDs.
package struct RetentionPolicy: Hashable, Sendable {
    /// For finished runs that have not failed. Below `FeatureLevel.release3`, for all finished runs.
    package var finished: WorkflowRetention
    package var failed: WorkflowRetention
    /// How long an ID is remembered after its run was removed.
    package var idWindow: Duration
    /// Above this number, the IDs that expire first are forgotten early.
    package var rememberedIDsMax: Int

    package init(
        finished: WorkflowRetention = WorkflowRetention(), failed: WorkflowRetention = WorkflowRetention(),
        idWindow: Duration = .hours(24), rememberedIDsMax: Int = 2_000_000
    ) {
        (self.finished, self.failed) = (finished, failed)
        (self.idWindow, self.rememberedIDsMax) = (idWindow, rememberedIDsMax)
    }

    /// Why the policy cannot be used, in the names of `NodeConfiguration`; nil if it can.
    package var problem: String? {
        let signs = [
            ("retention", finished.isNegative), ("failedRetention", failed.isNegative),
            ("idWindow", idWindow < .zero), ("rememberedIDsMax", rememberedIDsMax < 0),
        ]
        return signs.first { $0.1 }.map { "\($0.0) must not be negative" }
    }
}

extension WorkflowRetention {
    fileprivate var isNegative: Bool { (age ?? .zero) < .zero || (count ?? 0) < 0 }
}
