import FlotillaRaft
import Testing

@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows

@Suite("A start between nodes")
struct StartWithInfoTests {
    private let runID = RunID(high: 7, low: 9)

    private func travelled<Value: Codable>(_ value: Value) throws -> Value {
        try JSONCoding.decode(Value.self, from: JSONCoding.encode(value))
    }

    /// A field that is added to the type, and not to the test and the encoding, shows up here.
    private func unsetFields(of value: Any) -> [String] {
        Mirror(reflecting: value).children.filter { "\($0.value)" == "nil" }.compactMap(\.label)
    }

    @Test("the request keeps every field, with every placement")
    func request() throws {
        var full = StartRunRequest(
            WorkflowStart("w", version: 0, input: [1, 2], attributes: ["a": "b", "c": "d"]), id: "é", runID: runID)
        full.start.parent = RunRelations.Parent(workflowID: "p", runID: runID, execution: 2, child: StepKey("c", 1))
        full.start.trace = TraceContext(
            traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", tracestate: "a=b")
        full.start.options = StartOptions(queue: "q", key: "k", priority: 2, delay: .seconds(1), timeout: .seconds(2))
        full.start.signal = StartSignal(name: "s", value: [1], sender: "x")
        full.start.headers = try RunHeaders(["tenant": "acme"])
        (full.newest, full.admitBelow) = (3, 20)
        #expect(unsetFields(of: full) == [] && unsetFields(of: full.start) == [])
        for var request in [full, StartRunRequest(WorkflowStart("w", input: []), id: "a", runID: runID)] {
            for placement in [.alone, .atHome, .reserved(epoch: 0), .generated] as [StartRunRequest.Placement] {
                request.placement = placement
                #expect(
                    try JSONCoding.encode(travelled(StartWithInfo(start: request)).start) == JSONCoding.encode(request))
            }
        }
    }

    @Test("the reply keeps every field of the run, and may have none")
    func reply() throws {
        let started = StartedRun(workflowID: "a", runID: runID, type: WorkflowType("w", version: 2), existed: true)
        let plain = WorkflowInfo(workflowID: "a", runID: runID, type: "w", version: 2, status: .parked, startedAt: -5)
        var full = plain
        (full.execution, full.finishedAt, full.owner, full.cancelRequestedAt) = (3, 0, NodeID(4), 8)
        (full.worker, full.parkedReason, full.reason, full.parent) = ("worker", "parked", "", "parent")
        full.build = "build"
        full.attributes = ["a": "b"]
        (full.queue, full.timeoutAt) = (WorkflowInfo.Queue(name: "q", key: "k", priority: -1, reason: "full"), 9)
        #expect(unsetFields(of: full) == [])
        for info in [nil, plain, full] {
            let reply = try travelled(StartWithInfo.Reply(started: started, info: info))
            #expect(reply.started == started && reply.info == info)
        }
    }
}
