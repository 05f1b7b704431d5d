import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaServices
import FlotillaValues

/// `flotilla-bench services`: the time of a plan, the cost of idle services, and how soon a lost instance is replaced.
enum ServicesBenchmark {
    static let command = CommandDescription(
        "flotilla-bench services",
        summary: "Measures services: a plan for 1,000 instances, their cost when idle, and replacement after kill -9.",
        options: [
            .value("rounds", "N", "how often, each time with a new cluster (default: 3)"),
            .value("seconds", "N", "how long idle nodes are watched (default: 10)"), reportOption,
        ] + HarnessOptions.all)

    private struct Status: Decodable {
        struct Service: Decodable { var instances: [Instance] }
        struct Instance: Decodable {
            var node: Int
            var phase: String
        }
        var services: [Service]
    }

    private static let many = 30

    static func run(_ options: ParsedOptions) async throws {
        let rounds = try options.number("rounds", in: 1...100) ?? 3
        let seconds = try options.number("seconds", in: 1...3_600) ?? 10
        try await withReport(
            "services", options, parameters: ["seconds": "\(seconds)"],
            conditions: ["3 node processes with a failure timeout of 1 s, each killed in turn; plans in this process"]
        ) { recorder in
            for round in 1...rounds {
                recorder.add(try planMilliseconds(), "plan ms", "1,000 new instances on 50 nodes")
                try await withCluster("services", options: options) { cluster, _ in
                    func watch(_ count: Int) async throws {
                        recorder.progress.update("round \(round) of \(rounds): \(count) instances are idle")
                        if count > 0 { try await want(count, of: cluster.api(1)) }
                        recorder.add(try await idlePercent(cluster, seconds), "% of a core/node", "\(count) instances")
                    }
                    try await watch(0)
                    try await watch(many)
                    for node in cluster.nodes {
                        recorder.progress.update("round \(round) of \(rounds): node \(node) is killed")
                        recorder.add(try await replace(node, cluster), "kill -9 until all are ready again, ms")
                    }
                    // A single instance comes last, since it keeps its lease when its service grows.
                    try await watch(1)
                }
            }
        }
    }

    private static func planMilliseconds() throws -> Double {
        let specs = (1...20).map { number in
            var spec = ServiceSpec(name: "service-\(number)", version: 1, instances: 50)
            spec.placement.spread = "zone"
            return spec
        }
        let nodes = (1...50).map { (number: UInt64) in
            ManagementStateMachine.Node(
                node: NodeID(number), instance: 1, address: "host-\(number):1", httpAddress: "",
                featureLevel: FeatureLevel.release2, joinedAt: 0, labels: [NodeLabel("zone", "\(number % 3)")])
        }
        let offer = ServiceOffer(services: specs.compactMap(\.type), runsPrograms: false, processors: 0, memory: 0)
        var operations = nodes.map(ManagementOperation.registerNode) + [.raiseFeatureLevel(FeatureLevel.release2)]
        operations += nodes.map { .changeServices(.offer(on: $0.node, offer)) }
        operations.append(.changeServices(.apply(Blueprint(name: Blueprint.defaultName, revision: 0, services: specs))))
        var state = ManagementState()
        for operation in operations { _ = try state.apply([operation], time: 1) }
        let start = ContinuousClock.now
        let plan = ServicePlanner(state, ServiceObservation(now: 1, lost: [], givenUp: [], failureTimeout: .seconds(1)))
        let time = ContinuousClock.now - start
        guard plan.changes.count >= 1_000 else { throw BenchError("the plan leaves instances out: \(plan.troubles)") }
        return time / .milliseconds(1)
    }

    private static func want(_ count: Int, of node: NodeAPI) async throws {
        let blueprint = #"{"services": {"clock": {"instances": \#(count), "reconciling": "aggressive"}}}"#
        let answer = try await node.put("/v1/services", blueprint)
        guard answer.status == 200 else { throw BenchError("a blueprint was refused: \(answer.problem)") }
        try await wait(node) { $0.count == count }
    }

    private static func idlePercent(_ cluster: Cluster, _ seconds: Int) async throws -> Double {
        var processes: [Int32] = []
        for node in cluster.nodes { if let process = await cluster.process(node) { processes.append(process.pid) } }
        // A change is watched for ten seconds, and the group goes quiet after that.
        try await Task.sleep(for: .seconds(13))
        let before = ProcessTreeUsage.now(processes)
        try await Task.sleep(for: .seconds(seconds))
        return ProcessTreeUsage.now(processes).since(before).processorSeconds * 100 / Double(seconds * processes.count)
    }

    /// - Returns: milliseconds.
    private static func replace(_ node: Int, _ cluster: Cluster) async throws -> Double {
        let other = await cluster.api(node % 3 + 1)
        try await wait(other) { $0.contains(node) }
        let start = ContinuousClock.now
        await cluster.kill(node)
        try await wait(other) { $0.count >= many && !$0.contains(node) }
        let time = ContinuousClock.now - start
        try await cluster.spawn(node)
        try await cluster.waitUntilFormed()
        return time / .milliseconds(1)
    }

    /// - Parameter isRight: gets the node of each instance that is ready.
    private static func wait(_ node: NodeAPI, until isRight: ([Int]) -> Bool) async throws {
        let end = ContinuousClock.now + .seconds(60)
        while true {
            let answer = try await node.get("/v1/services")
            let instances = try answer.decode(Status.self).services.flatMap(\.instances)
            if isRight(instances.filter { $0.phase == "ready" }.map(\.node)) { return }
            guard ContinuousClock.now < end else { throw BenchError("instances are not ready: \(answer.text)") }
            try await Task.sleep(for: .milliseconds(10))
        }
    }
}
