import FlotillaIO
import FlotillaValues

/// Something that needs an operator's attention. `flotilla status`, the dashboard and `/metrics` all show the list that
/// `FleetFacts.problems` derives.
package struct FleetProblem: Hashable, Sendable {
    package enum Severity: String, CaseIterable, Sendable {
        /// Work has stopped, or is about to.
        case critical
        case warning
    }

    /// The raw values are stable: scripts and alert rules match on them.
    package enum Code: String, CaseIterable, Sendable {
        case noQuorum = "no_quorum"
        case clusterStuck = "cluster_stuck"
        case nodeUnreachable = "node_unreachable"
        case nodeNotReady = "node_not_ready"
        case fleetHeld = "fleet_held"
        case clockSkew = "clock_skew"
        case timeAhead = "time_ahead"
        case diskLow = "disk_low"
        case certificateExpiring = "certificate_expiring"
        case timeZoneMissing = "time_zone_missing"
        case queueWithoutWorkers = "queue_without_workers"
        case queueBlocked = "queue_blocked"
        case scheduleFailing = "schedule_failing"
        case serviceDegraded = "service_degraded"
        case runsParked = "runs_parked"
        case runsPaused = "runs_paused"
        case runsFailed = "runs_failed"
        case runsRetrying = "runs_retrying"
        case cleanupUnfinished = "cleanup_unfinished"
        case cancellationStuck = "cancellation_stuck"
        case idWindowShortened = "id_window_shortened"
        case nodeWarning = "node_warning"
    }

    package var code: Code
    package var severity: Severity
    /// The affected node, cluster, queue, service or workflow type.
    package var subject: String
    /// One line that names the subject and the cause.
    package var message: String
    /// The code whose remedy applies instead of its own.
    package var cause: Code?

    package var remedy: String {
        switch (cause ?? code, subject) {
        case (.runsPaused, "$job"): "These are jobs. Run 'flotilla job resume'."
        case (.runsFailed, "$job"):
            "If 'flotilla job list --status dead' still shows jobs, fix their destination and retry them."
        case (let code, _): code.remedy
        }
    }

    package init(_ code: Code, _ severity: Severity, subject: String, _ message: String) {
        (self.code, self.severity, self.subject) = (code, severity, subject)
        // It can contain names that users chose.
        self.message = message.printable
    }
}

extension FleetProblem.Code {
    /// The first thing to do.
    package var remedy: String { advice.remedy }
    /// The runbook entry, as a path in the repository.
    package var runbook: String { "docs/operations/runbooks.md#" + advice.anchor }

    private var advice: (anchor: String, remedy: String) {
        switch self {
        case .noQuorum:
            ("a-majority-is-unreachable", "Bring the unreachable nodes back. Work resumes when a majority answers.")
        case .clusterStuck: ("a-cluster-is-stuck", "Fix the named cause. An election ends by itself within seconds.")
        case .nodeUnreachable:
            (
                "a-node-is-unreachable",
                "Start the node or repair its network. If it is gone, run 'flotilla node remove'."
            )
        case .nodeNotReady:
            (
                "a-node-is-not-ready",
                "Wait until it has caught up, or read its log. If it is no member, ask another node."
            )
        case .fleetHeld: ("the-fleet-is-on-hold", "Run 'flotilla fleet resume' when its workflows may run.")
        case .clockSkew: ("a-clock-is-wrong", "Correct the clock, and check the machine's time synchronization.")
        case .timeAhead: ("the-time-is-ahead", "Check that the clocks are right, then run 'flotilla fleet reset-time'.")
        case .diskLow: ("a-disk-is-full", "Enlarge the disk, or delete finished runs with 'flotilla workflow prune'.")
        case .certificateExpiring:
            (
                "a-certificate-is-expiring",
                "Renew it with 'flotilla certs create-node ID --overwrite'. The node reloads it without a restart."
            )
        case .timeZoneMissing: ("a-time-zone-is-missing", "Install tzdata on every node. No restart is needed.")
        case .queueWithoutWorkers: ("a-queue-has-no-workers", "Start a worker for the queue.")
        case .queueBlocked: ("a-workflow-queue-is-blocked", "Give it free slots with 'flotilla queue set'.")
        case .scheduleFailing:
            (
                "a-schedule-is-failing",
                "Fix the cause. Then backfill what a schedule has skipped; queued firings start by themselves."
            )
        case .serviceDegraded: ("a-service-is-degraded", "Add a node that can run it, or correct its blueprint.")
        case .runsParked:
            (
                "a-workflow-is-stuck",
                "Start a node or a worker with this version, resume a drained node, or move the runs."
            )
        case .runsPaused: ("a-workflow-is-stuck", "Fix the cause, then run 'flotilla workflow resume'.")
        case .runsFailed:
            (
                "runs-are-failing",
                "Fix the cause, then retry them. Fork those that have compensated, and resume unfinished cleanup."
            )
        case .cleanupUnfinished:
            ("cleanup-is-unfinished", "Fix the cause, then run 'flotilla workflow resume --all --status terminated'.")
        case .cancellationStuck:
            ("a-cancellation-is-stuck", "Fix what the step waits for, or terminate the run and clean up by hand.")
        case .runsRetrying: ("runs-keep-retrying", "Fix the cause. The runs then continue by themselves.")
        case .idWindowShortened: ("the-id-window-is-shortened", "Raise --max-remembered-ids on all nodes.")
        case .nodeWarning: ("a-node-reports-a-warning", "The node's log may have details.")
        }
    }
}
