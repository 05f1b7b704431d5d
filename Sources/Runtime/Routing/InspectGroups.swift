import FlotillaActors
package import FlotillaFleet
import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
import FlotillaValues

/// What a node's replicas of some groups say of themselves: one request for all that it hosts.
package struct InspectGroups: NodeLevelRequest {
    package typealias Reply = [GroupInspection]
    package static let name = "inspectGroups"
    package var groups: [GroupID]
    package var patience: Duration { .seconds(2) }

    /// A group that is not hosted here is missing in the answer.
    package func perform(on node: AnsweringNode) async throws -> [GroupInspection] {
        var inspections: [GroupInspection] = []
        for id in groups {
            guard let group = node.core.hosted[id], let membership = try? await group.membership() else { continue }
            let report = try? await group.report()
            let now = node.core.loop.wallNow.nanoseconds
            let holdings = try? await group.withState { machine -> GroupHoldings? in
                guard let machine = machine as? WorkflowStateMachine else { return nil }
                var holdings = machine.holdings
                let (queues, schedules) = (machine.state.queueHealth(in: id, at: now), machine.state.failingSchedules)
                if !queues.isEmpty { holdings.queues = queues }
                if !schedules.isEmpty { holdings.failingSchedules = schedules }
                if case let runs = machine.state.unfinishedCleanups, !runs.isEmpty {
                    holdings.unfinishedCleanups = runs
                }
                if case let steps = machine.state.stuckCancellations(at: now), !steps.isEmpty {
                    holdings.stuckCancellations = steps
                }
                return holdings
            }
            inspections.append(
                GroupInspection(
                    group: id, membership: membership, holdings: holdings ?? nil,
                    stopReason: report?.stopReason?.message, writeProblem: report?.proposalRefusal?.message))
            inspections[inspections.count - 1].stall = report?.stall?.message
        }
        return inspections
    }

    package init(groups: [GroupID]) {
        self.groups = groups
    }
}

extension WorkflowStateMachine {
    /// Loop only.
    package var holdings: GroupHoldings {
        let held = state.visibleCounts.map {
            GroupHoldings.Held(type: $0.key, parked: $0.value[.parked] ?? 0, paused: $0.value[.paused] ?? 0)
        }
        return GroupHoldings(
            active: [WorkflowStatus.running, .parked, .paused].reduce(0) { $0 + count(of: $1) }, left: state.holdings,
            owned: Dictionary(
                uniqueKeysWithValues: executors.filter { $0.ownedRuns > 0 }.map { ($0.node.rawValue, $0.ownedRuns) }),
            held: held.filter { $0.parked + $0.paused > 0 }.sorted { $0.type < $1.type },
            executors: executors.filter {
                $0.isAlive && ($0.ownedRuns > 0 || state.executors[$0.node]?.capabilities.isEmpty == false)
            }.map(\.node))
    }
}
