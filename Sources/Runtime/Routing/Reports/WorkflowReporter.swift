package import FlotillaActors
package import FlotillaFleet
package import FlotillaIO
import FlotillaRaft
import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

/// Tells management what began and ended in the clusters that this node leads: a few messages a second from a busy node,
/// whatever it leads, and none from an idle one.
package struct WorkflowReporter: Sendable {
    package let core: NodeCore
    package let directory: FleetDirectory
    /// Clusters led here, of which management may not have heard everything.
    package let pending: PendingGroups
    /// Where this node leads the management group: what others report.
    package let collector: ReportCollector
    package let router: WorkflowRouter
    package let logger: FlotillaLogger

    /// What happens meanwhile travels in one message. A report that management does not hear is sent again after as long.
    package static let delay: Duration = .milliseconds(200)

    /// Until the task is cancelled.
    package func run() async {
        for await _ in pending.bell.rings {
            do { try await core.loop.sleep(for: Self.delay) } catch { return }
            let groups = pending.take()
            let reports = await reports(of: groups)
            guard !reports.isEmpty else { continue }
            // Until management is seen to have heard, the groups stay on the list.
            for report in reports { pending.mark(report.group) }
            do {
                try await send(reports.map(\.report))
            } catch is CancellationError {
                return
            } catch {
                logger.debug("reports of workflows were not heard; trying again", ["error": "\(error)"])
            }
        }
    }

    private func reports(of groups: [GroupID]) async -> [(group: GroupID, report: WorkflowReport)] {
        let view = directory.state
        var reports: [(group: GroupID, report: WorkflowReport)] = []
        for id in groups {
            guard let group = core.hosted[id] else { continue }
            guard let cluster = view.cluster(of: id) else {
                // This node is behind: it has not heard of its own cluster yet.
                if !view.hasIssued(id) { pending.mark(id) }
                continue
            }
            guard !cluster.spansFleet, group.identity.incarnation == cluster.incarnation else { continue }
            let report = try? await group.asLeader { machine, index in
                (machine as? WorkflowStateMachine)?.report(to: cluster, in: view, appliedIndex: index)
            }
            if case let report?? = report { reports.append((id, report)) }
        }
        return reports
    }

    private func send(_ reports: [WorkflowReport]) async throws {
        guard let group = core.hosted[ManagementState.group],
            let leader = try await group.membership().leader
        else { return }
        let request = ReportRuns(reports)
        if leader == core.node {
            collector.add(reports, at: core.loop.now)
        } else {
            _ = try await router.perform(request, on: leader)
        }
    }

    package init(
        core: NodeCore, directory: FleetDirectory, pending: PendingGroups, collector: ReportCollector,
        router: WorkflowRouter, logger: FlotillaLogger
    ) {
        self.core = core
        self.directory = directory
        self.pending = pending
        self.collector = collector
        self.router = router
        self.logger = logger
    }
}

/// Reports on their way to the management leader, as they stand in its commands.
package struct ReportRuns: NodeLevelRequest {
    package typealias Reply = Nothing
    package static let name = "reportRuns"
    @Base64 package var reports: [UInt8]
    package var patience: Duration { .seconds(2) }

    package init(_ reports: [WorkflowReport]) {
        var writer = ProtobufWriter()
        for report in reports { writer.message(1) { report.write(to: &$0) } }
        self.reports = writer.bytes
    }

    package func perform(on node: AnsweringNode) async throws -> Nothing {
        var reader = ProtobufReader(reports)
        var decoded: [WorkflowReport] = []
        while let field = try reader.next() {
            guard field == 1 else { throw reader.unknownField(in: "reports") }
            var inner = try reader.message()
            decoded.append(try WorkflowReport(from: &inner))
        }
        node.reports.add(decoded, at: node.core.loop.now)
        return Nothing()
    }
}
