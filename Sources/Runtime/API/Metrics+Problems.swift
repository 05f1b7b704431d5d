package import FlotillaFleet
import FlotillaValues

// What alert rules need: the fleet's problems and queues, and this node's disk and failed runs.

extension Metrics {
    /// At most so many queues have series, and so many problems of each code.
    package static let subjectLimit = 100

    package static func add(_ facts: FleetFacts, to page: inout MetricsPage) {
        let byCode = Dictionary(grouping: facts.problems, by: \.code)
        let codes = FleetProblem.Code.allCases
        page.gauges(
            "flotilla_problems", "Number of problems in the fleet by code, as this node sees them.",
            codes.map { (["code": $0.rawValue], UInt64(byCode[$0]?.count ?? 0)) })
        page.gauges(
            "flotilla_problem", "1 for each problem in the fleet by code, severity and subject, as this node sees it.",
            codes.flatMap { code -> [(labels: MetricsPage.Labels, value: UInt64)] in
                // Prometheus rejects duplicate series, and a subject can have several problems of one code.
                var subjects: Set<String> = []
                return (byCode[code] ?? []).filter { subjects.insert($0.subject).inserted }.prefix(subjectLimit).map {
                    (["code": code.rawValue, "severity": $0.severity.rawValue, "subject": $0.subject], 1)
                }
            })
        let queues = facts.queues.sorted { ($1.waiting, $0.name) < ($0.waiting, $1.name) }.prefix(subjectLimit)
        page.gauges(
            "flotilla_queue_waiting_tasks", "Tasks in the fleet that wait for a worker, by queue.",
            queues.map { (["queue": $0.name], UInt64($0.waiting)) })
        page.gauges(
            "flotilla_queue_workers", "Workers in the fleet that were seen within the last minute, by queue.",
            queues.map { (["queue": $0.name], UInt64($0.workers)) })
        let all = facts.workflowQueues
        let shown = all.sorted { ($1.oldestSeconds, $0.name) < ($0.oldestSeconds, $1.name) }.prefix(subjectLimit)
        page.gauges(
            "flotilla_workflow_queue_depth", "Runs in the fleet that wait for a slot, by workflow queue.",
            shown.map { (["queue": $0.name], UInt64(clamping: $0.queued)) })
        page.gauges(
            "flotilla_workflow_queue_oldest_age_seconds",
            "The longest time that a run has waited for a slot, by workflow queue.",
            shown.map { (["queue": $0.name], UInt64(clamping: $0.oldestSeconds)) })
        page.gauges(
            "flotilla_workflow_queue_running", "Runs in the fleet that hold a slot, by workflow queue.",
            shown.map { (["queue": $0.name], UInt64(clamping: $0.running)) })
        page.gauge(
            "flotilla_queues_omitted", "Queues omitted from the per-queue metrics.",
            UInt64(facts.queues.count - queues.count + all.count - shown.count))
    }

    static func addMachine(_ figures: FleetFigures, to page: inout MetricsPage) {
        page.family(
            "flotilla_clock_skew_seconds", .gauge, "How far this node's clock is ahead of the majority's.",
            [.init(value: "\(figures.clockSkewSeconds)")])
        if let size = figures.diskSize, let left = figures.diskLeft {
            page.gauge("flotilla_disk_size_bytes", "The size of the disk with this node's data.", size)
            page.gauge("flotilla_disk_free_bytes", "The free space on the disk with this node's data.", left)
        }
        page.family(
            "flotilla_workflow_failures_total", .counter, "Runs that failed on this node, by workflow type.",
            figures.failures.sorted { $0.key < $1.key }.map { .init(labels: ["type": $0.key], value: "\($0.value)") })
        page.family(
            "flotilla_unreceived_messages_total", .counter,
            "Signals and updates whose runs finished on this node without receiving them.",
            [.init(value: "\(figures.unreceivedMessages)")])
    }
}
