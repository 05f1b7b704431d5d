import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaValues
package import FlotillaWorkflows

extension WorkflowRouter {
    /// The new run begins where the old one is.
    /// - Parameter newID: nil makes one.
    package func fork(_ id: String, from step: String, occurrence: UInt64, as newID: String?, version: UInt32? = nil)
        async throws -> StartedRun
    {
        if let newID { try WorkflowLimits.checkID(newID) }
        try await directory.untilHeard(on: core.loop, patience: Self.patience)
        var request = ForkRunRequest(id: id, step: step, occurrence: occurrence, newID: newID, runID: newRunID())
        if let version {
            guard version > 0 else { throw WorkflowError(.invalidInput, "versions start at 1") }
            try await requireRelease4(for: "forking to another version")
            request.version = version
        }
        guard directory.read({ $0.mode }) != .single else {
            // The source may move while the fleet grows, and its new group is not the home of every ID.
            request.group = GroupID.common
            return try await perform(request, on: id)
        }
        guard let newID else {
            request.placement = .generated
            return try await perform(request, on: id)
        }
        let group = try await perform(LocateRun(id: id), on: id).group
        let reserved = try await perform(ReserveRun(id: newID, runID: request.runID, group: group), on: newID)
        guard reserved.group == group else {
            throw WorkflowError(.conflict, "workflow ID '\(newID)' belongs to run \(reserved.runID); choose another ID")
        }
        // It may be the same fork's, which was cut off.
        (request.runID, request.group) = (reserved.runID, group)
        request.placement = .reserved(epoch: reserved.slotEpoch)
        return try await perform(request, on: id)
    }
}
