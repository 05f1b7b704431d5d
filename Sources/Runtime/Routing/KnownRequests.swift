import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaValues
package import FlotillaWorkflows

/// What this version answers when another node asks.
package struct KnownRequests: Sendable {
    package private(set) var runs: [String: any RunRequest.Type] = [:]
    package private(set) var nodes: [String: any NodeLevelRequest.Type] = [:]

    package static let all: KnownRequests = {
        var known = KnownRequests()
        known.add(StartRunRequest.self)
        known.add(StartWithInfo.self)
        known.add(ReserveRun.self)
        known.add(DescribeRun.self)
        known.add(LocateRun.self)
        known.add(CheckLease.self)
        known.add(ReadCheckpoints.self)
        known.add(ReadHistory.self)
        known.add(AwaitRun.self)
        known.add(ControlRun.self)
        known.add(AcceptRun.self)
        known.add(ReviseRunRequest.self)
        known.add(ReplaceProgress.self)
        known.add(PruneRun.self)
        known.add(PruneFinishedRuns.self)
        known.add(ListRuns.self)
        known.add(ListNewestRuns.self)
        known.add(CountRuns.self)
        known.add(ActOnRun.self)
        known.add(CountDepartures.self)
        known.add(CheckCompensation.self)
        known.add(CheckDebounce.self)
        known.add(AnnounceCancellation.self)
        known.add(CheckSelection.self)
        known.add(ReportChildEnd.self)
        known.add(CloseChild.self)
        known.add(CancelChild.self)
        known.add(RetryChild.self)
        known.add(CheckCleanup.self)
        known.add(CheckOutbox.self)
        known.add(DelayDescendants.self)
        known.add(ForkRunRequest.self)
        known.add(DescribeQueue.self)
        known.add(SetQueue.self)
        known.add(RequeueRun.self)
        known.add(FreeID.self)
        known.add(ReadStream.self)
        known.add(ListVersions.self)
        known.add(CountCodeUsage.self)
        known.add(MoveRunRequest.self)
        known.add(SendSignal.self)
        known.add(SendUpdate.self)
        known.add(AwaitUpdate.self)
        known.add(AwaitCheckpoint.self)
        known.add(AskQuery.self)
        known.add(CompleteAwakeable.self)
        known.add(BeatAwakeable.self)
        known.add(InspectGroups.self)
        known.add(AnnounceStop.self)
        known.add(InspectNode.self)
        known.add(InspectMachine.self)
        known.add(ListPeers.self)
        known.add(ReportRuns.self)
        known.add(ProposeToGroup.self)
        known.add(ProposeEachToGroup.self)
        known.add(TransferLeadership.self)
        known.add(AskGroup<SlotsQuestion>.self)
        known.add(AskGroup<RunQuestion>.self)
        return known
    }()

    private mutating func add(_ request: any RunRequest.Type) {
        let previous = runs.updateValue(request, forKey: request.name)
        precondition(previous == nil, "two requests are called '\(request.name)'")
    }

    private mutating func add(_ request: any NodeLevelRequest.Type) {
        let previous = nodes.updateValue(request, forKey: request.name)
        precondition(previous == nil, "two requests are called '\(request.name)'")
    }
}

extension ReplyEnvelope {
    package init(_ attempt: RunAttempt<AnyReply>) throws {
        switch attempt {
        case .value(let reply): self = .value(try JSONCoding.encode(reply))
        case .failed(let error): self = .failed(RemoteFailure(error))
        case .elsewhere(let group, let isMoving): self = .elsewhere(group, isMoving: isMoving)
        case .unknown(let reason): self = .unknown(reason)
        case .refused(let code, let reason): self = .refused(code, reason)
        case .notHere(let reason), .unknownOutcome(let reason): self = .notHere(reason)
        }
    }
}
