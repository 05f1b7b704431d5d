import FlotillaActors
import FlotillaRaft
import Testing

@testable import FlotillaAPI
@testable import FlotillaCommands
@testable import FlotillaFleet
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Problems that follow from facts")
struct FleetProblemTests {
    private static let gibibyte: UInt64 = 1 << 30

    /// Three nodes that answer, without clusters.
    private func facts(_ machines: MachineStatus...) throws -> FleetFacts {
        let view = FleetView(
            state: try ManagementBench(nodes: 3).state, observation: FleetObservation(now: 0),
            answering: [NodeID(1), NodeID(2), NodeID(3)])
        return FleetFacts(view: view, machines: machines)
    }

    private func lines(_ facts: FleetFacts) -> [String] { facts.problems.map { "\($0.severity): \($0.message)" } }

    @Test("a disk is a warning below a tenth, and critical when the node is about to reject writes")
    func disks() throws {
        func machine(_ node: UInt64, _ left: UInt64) -> MachineStatus {
            MachineStatus(node: node, load: 0, diskSize: 100 * Self.gibibyte, diskLeft: left)
        }
        let facts = try facts(machine(1, 10 * Self.gibibyte), machine(2, 9 * Self.gibibyte), machine(3, 100 << 20))
        #expect(
            lines(facts) == [
                "critical: node 3 has 100 MiB of free disk space (0%)",
                "warning: node 2 has 9216 MiB of free disk space (9%)",
            ])
    }

    @Test(
        "a certificate is reported once, from thirty days before it expires",
        arguments: [
            (31 * 86_400, nil), (29 * 86_400, "warning: the certificate of node 2 expires in 29 days"),
            (3_600, "critical: the certificate of node 2 expires in 1 hour"),
            (-5, "critical: the certificate of node 2 has expired"),
        ] as [(Int64, String?)])
    func certificates(seconds: Int64, line: String?) throws {
        let own = "the node's certificate (certs/node-2.crt) expires on 2027-01-01"
        let machine = MachineStatus(node: 2, load: 0, certificateSeconds: seconds, warnings: line == nil ? [] : [own])
        #expect(lines(try facts(machine)) == [line].compactMap(\.self))
    }

    @Test("a node of an earlier version, which sends fewer facts, is no problem")
    func earlierVersion() throws {
        let json = #"{"node":2,"load":0.1,"checkpoints":0,"quorumRounds":0,"quorumSeconds":0,"warnings":[]}"#
        #expect(try facts(try JSONCoding.decode(MachineStatus.self, from: Array(json.utf8))).problems.isEmpty)
        let holdings = try JSONCoding.decode(GroupHoldings.self, from: Array(#"{"active":1,"owned":[]}"#.utf8))
        #expect(holdings.held == nil)
    }

    @Test("failures and warnings of several nodes are merged")
    func merged() throws {
        var (first, second) = (MachineStatus(node: 1, load: 0), MachineStatus(node: 3, load: 0))
        first.recentFailures = [RecentFailures(type: "order", count: 2, latest: "old", secondsAgo: 90)]
        second.recentFailures = [RecentFailures(type: "order", count: 1, latest: "new", secondsAgo: 4)]
        (first.warnings, second.warnings, second.isReady) = (["in memory"], ["in memory"], false)
        #expect(
            lines(try facts(first, second)) == [
                "warning: node 3 is not ready",
                "warning: 3 failures of 'order' in the last 10 minutes, most recently 'new'",
                "warning: nodes 1, 3: in memory",
            ])
    }

    @Test("a queue is a problem only if tasks wait and it has no workers, and its name cannot control a terminal")
    func queues() throws {
        var facts = try facts()
        facts.queues = [
            .init(name: "busy", waiting: 9, workers: 1), .init(name: "idle", waiting: 0, workers: 0),
            .init(name: "a\n\u{1B}[2J", waiting: 2, workers: 0),
        ]
        #expect(lines(facts) == ["warning: queue 'a \u{FFFD}[2J' has 2 waiting tasks and no workers"])
    }

    @Test("a thousand problems make a bounded number of distinct series and of lines, and all are counted")
    func bounded() throws {
        var facts = try facts(MachineStatus(node: 1, load: 0, warnings: ["one", "two"]))
        facts.queues = (1...1_000).map { .init(name: "q\($0)", waiting: $0, workers: 0) }
        var page = MetricsPage()
        Metrics.add(facts, to: &page)
        let samples = page.text.split(separator: "\n").filter { !$0.hasPrefix("#") }.map(String.init)
        #expect(Set(samples).count == samples.count)
        #expect(samples.count { $0.hasPrefix("flotilla_problem{") } == Metrics.subjectLimit + 1)
        for sample in [
            #"flotilla_problems{code="queue_without_workers"} 1000"#, #"flotilla_problems{code="no_quorum"} 0"#,
            #"flotilla_queue_waiting_tasks{queue="q1000"} 1000"#, "flotilla_queues_omitted 900",
        ] { #expect(samples.contains(sample), "\(sample)") }
        let text = StatusCommand.text(facts.problems.map(FleetJSON.value))
        #expect(text.split(separator: "\n").count == 15 && text.contains("and 990 more"), "\(text)")
    }
}
