package import FlotillaFleet
import FlotillaRaft

/// A node's figures in Prometheus' text format 0.0.4.
///
/// Their number is bounded, whatever the fleet: a node tells of 100 of the clusters that it leads and of 101 of its groups
/// at most, and how many it left out.
package enum Metrics {
    /// The management group, and as many others as there may be clusters.
    package static let groupLimit = 1 + FleetFigures.clusterLimit

    package static func text(_ status: NodeStatus, _ counters: [NodeCounter], _ figures: FleetFigures) -> String {
        var page = MetricsPage()
        page.gauge(
            "flotilla_ready", "1 when the node has caught up with its groups.", status.ready ? 1 : 0
        )
        page.gauge("flotilla_boot", "Number of times that the node has started on its data.", status.boot)
        page.gauge("flotilla_nodes", "Number of nodes in the fleet.", UInt64(status.nodes.count))
        let counts = status.workflows
        page.gauges(
            "flotilla_workflows", "Workflow runs by status, as this node's replica knows them.",
            [
                (["status": "running"], UInt64(counts.running)),
                (["status": "parked"], UInt64(counts.parked)),
                (["status": "completed"], UInt64(counts.completed)),
                (["status": "failed"], UInt64(counts.failed)),
                (["status": "terminated"], UInt64(counts.terminated)),
                (["status": "cancelled"], UInt64(counts.cancelled)),
                (["status": "paused"], UInt64(counts.paused)),
                (["status": "continued"], UInt64(counts.continued)),
            ])
        page.gauge(
            "flotilla_workflows_owned", "Running workflows that this node owns, excluding dormant ones.",
            UInt64(counts.owned))
        let groupFigures: [(String, String, @Sendable (NodeStatus.Group) -> UInt64)] = [
            ("term", "The Raft term, by group.", { $0.term }),
            ("commit_index", "Index of the last committed entry, by group.", { $0.commitIndex }),
            ("applied_index", "Index of the last entry that this replica has applied, by group.", { $0.appliedIndex }),
            ("last_index", "Index of the last entry in this replica's log, by group.", { $0.lastIndex }),
            ("leader", "1 if this replica is the leader, by group.", { $0.role == "leader" ? 1 : 0 }),
            ("quiet", "1 if the group is idle and sends no messages, by group.", { $0.quiet ? 1 : 0 }),
            ("voters", "Number of voting members, by group.", { UInt64($0.voters.count) }),
        ]
        let groups = status.groups.prefix(groupLimit)
        for (name, help, figure) in groupFigures {
            page.gauges(
                "flotilla_group_" + name, help,
                groups.map { (["group": "\($0.group)", "kind": $0.kind], figure($0)) })
        }
        page.gauge(
            "flotilla_groups_omitted", "Groups of this node omitted from the per-group metrics.",
            UInt64(status.groups.count - groups.count))
        add(figures, to: &page)
        addMachine(figures, to: &page)
        for counter in counters {
            if counter.isGauge {
                page.gauge(counter.name, counter.help, counter.value)
            } else {
                page.counter("flotilla_\(counter.name)_total", counter.help, counter.value)
            }
        }
        return page.text
    }

    /// Clusters by their leaders, this node, and the fleet.
    private static func add(_ figures: FleetFigures, to page: inout MetricsPage) {
        let clusters = figures.clusters.map { (cluster: $0, labels: ["cluster_id": $0.id] as MetricsPage.Labels) }
        page.family(
            "flotilla_cluster_workflows", .gauge,
            "Unfinished runs of the clusters that this node leads, by cluster_id.",
            clusters.map { .init(labels: $0.labels, value: "\($0.cluster.workflows)") })
        page.family(
            "flotilla_cluster_checkpoints_total", .counter,
            "Step results and checkpoints recorded in the clusters that this node leads, by cluster_id.",
            clusters.map { .init(labels: $0.labels, value: "\($0.cluster.checkpoints)") })
        page.family(
            "flotilla_cluster_quorum_seconds", .summary,
            "Sampled time until a majority has an entry, in the clusters that this node leads, by cluster_id.",
            clusters.flatMap { cluster, labels -> [MetricsPage.Sample] in
                [
                    .init(suffix: "_sum", labels: labels, value: "\(cluster.quorumTime / .seconds(1))"),
                    .init(suffix: "_count", labels: labels, value: "\(cluster.quorumRounds)"),
                ]
            })
        page.gauge(
            "flotilla_clusters_omitted",
            "Clusters that this node leads and that are omitted from the per-cluster metrics.",
            UInt64(figures.omittedClusters))
        let node = "\(figures.node.rawValue)"
        page.family(
            "flotilla_node_memberships", .gauge, "Clusters that this node is a member of.",
            [.init(labels: ["node": node], value: "\(figures.memberships)")])
        page.family(
            "flotilla_node_messages_total", .counter, "Raft messages exchanged with peers, by direction.",
            [
                .init(labels: ["node": node, "direction": "received"], value: "\(figures.messagesReceived)"),
                .init(labels: ["node": node, "direction": "sent"], value: "\(figures.messagesSent)"),
            ])
        if let seconds = figures.certificateSeconds {
            page.family(
                "flotilla_certificate_seconds", .gauge, "Time until this node's certificate expires.",
                [.init(value: "\(seconds)")])
        }
        page.gauge(
            "flotilla_fleet_workflows", "Unfinished runs in the whole fleet, as last reported to this node.",
            UInt64(figures.workflows))
        page.family(
            "flotilla_fleet_utilisation", .gauge,
            "Unfinished runs as a share of the clusters' limit; 0 without a limit.",
            [.init(value: "\(figures.utilisation)")])
    }
}

/// Metrics as they are written down, each with its help and type once.
package struct MetricsPage {
    package typealias Labels = KeyValuePairs<String, String>

    package enum Kind: String { case gauge, counter, summary, histogram }

    /// One line.
    package struct Sample {
        /// Behind the family's name, such as "_sum".
        package var suffix: String
        package var labels: Labels
        package var value: String

        package init(suffix: String = "", labels: Labels = [:], value: String) {
            (self.suffix, self.labels, self.value) = (suffix, labels, value)
        }
    }

    package private(set) var text = ""

    package init() {}

    package mutating func gauge(_ name: String, _ help: String, _ value: UInt64) {
        family(name, .gauge, help, [Sample(value: "\(value)")])
    }

    package mutating func counter(_ name: String, _ help: String, _ value: UInt64) {
        family(name, .counter, help, [Sample(value: "\(value)")])
    }

    package mutating func gauges(_ name: String, _ help: String, _ samples: [(labels: Labels, value: UInt64)]) {
        family(name, .gauge, help, samples.map { Sample(labels: $0.labels, value: "\($0.value)") })
    }

    /// Nothing is written of a family without samples.
    package mutating func family(_ name: String, _ kind: Kind, _ help: String, _ samples: [Sample]) {
        guard !samples.isEmpty else { return }
        text += "# HELP \(name) \(help)\n# TYPE \(name) \(kind.rawValue)\n"
        for sample in samples {
            let pairs = sample.labels.map { "\($0.key)=\"\(Self.escaped($0.value))\"" }
            let labels = pairs.isEmpty ? "" : "{" + pairs.joined(separator: ",") + "}"
            text += "\(name)\(sample.suffix)\(labels) \(sample.value)\n"
        }
    }

    private static func escaped(_ value: String) -> String {
        // By scalars: a carriage return and a line feed are one character.
        value.unicodeScalars.map { scalar in
            switch scalar {
            case "\\": "\\\\"
            case "\"": "\\\""
            case "\n": "\\n"
            default: String(scalar)
            }
        }.joined()
    }
}
