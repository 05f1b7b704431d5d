import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Header values and signing secrets: receivers get them, and nobody else.
@Suite("Secrets of jobs", .timeLimit(.minutes(5)))
struct JobSecretTests {
    private static let url = "https://shop.example/hooks/paid"
    private static let token = "Bearer 4f1c0ffee-hush"
    private static let secrets = [
        "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_" + String(repeating: "Q", count: 32),
    ]

    private static func encrypting(_ ids: [String] = ["a"]) throws -> @Sendable (inout NodeConfiguration) -> Void {
        let keys = ids.map { ($0, [UInt8](repeating: $0.utf8.first ?? 0, count: 32)) }
        let codec = try AESGCMCodec(keys: Dictionary(uniqueKeysWithValues: keys), current: ids[0])
        return { $0.codec = PayloadCoding([codec]) }
    }

    private static func job() -> Job {
        var job = Job(url, body: Array("{}".utf8))
        job.headers = ["Authorization": token, "Content-Type": "application/cloudevents+json"]
        job.secrets = secrets
        return job
    }

    @Test(
        "the receiver gets the header and a signature by each secret; no description, list, record or answer has them")
    func hidden() async throws {
        try await withReceivers(configure: Self.encrypting()) { simulation, receivers in
            // A server that repeats what it was sent, as many do where they are out of order.
            receivers.answer { request, count in
                let said = request.headers.map { "\($0.name): \($0.value)" }.joined(separator: "\n")
                return .status(count == 0 ? 500 : 200, said)
            }
            let node = try simulation.node(1)
            try await node.jobs.create(Self.job(), id: "a")
            #expect(try await node.jobs.create(Self.job(), id: "a").id == "a", "it is the same, encrypted anew")
            let ended = try await simulation.until("a", is: .delivered)
            let arrival = try #require(receivers.arrivals.last)
            #expect(arrival.header("Authorization") == Self.token)
            #expect(arrival.header("Content-Type") == "application/cloudevents+json")
            let seconds = try #require(arrival.header("webhook-timestamp").flatMap { Int64($0) })
            let id = try #require(arrival.header("webhook-id"))
            let expected = Self.secrets.compactMap {
                WebhookSecret($0)?.signature(id: id, seconds: seconds, body: arrival.request.body)
            }
            #expect(expected.count == 2 && arrival.header("webhook-signature") == expected.joined(separator: " "))
            let run = try await node.describe(JobID.workflow("a"))
            let events = try await node.wholeHistory(of: JobID.workflow("a"))
            let shown = [
                "\(ended)", "\(JobJSON.value(ended))", "\(try await node.jobs.list())", "\(run)", "\(events)",
                String(decoding: run.input, as: UTF8.self),
            ]
            for text in shown {
                #expect(!text.contains("hush") && !text.contains("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"), "\(text)")
            }
            #expect(ended.attempts.first?.answer?.contains("Authorization: [hidden]") == true, "\(ended.attempts)")
        }
    }

    @Test("nodes without payload keys refuse them, and say what to do; headers that are no secret need none")
    func withoutKeys() async throws {
        try await withReceivers { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            let refused = await #expect(throws: WorkflowError.self) { try await jobs.create(Self.job(), id: "a") }
            #expect(refused?.code == .invalidInput && refused?.message.contains("--payload-keys") == true)
            #expect(refused?.message.contains("hush") == false)
            var job = Self.job()
            (job.headers["Authorization"], job.secrets) = (nil, [])
            try await jobs.create(job, id: "b")
            _ = try await simulation.until("b", is: .delivered)
            #expect(receivers.arrivals.map { $0.header("Content-Type") } == ["application/cloudevents+json"])
        }
    }

    @Test("the secrets of one job open nothing in another")
    func moved() throws {
        let codec = PayloadCoding([try AESGCMCodec(keys: ["a": Array(0..<32)], current: "a")])
        let order = try JobOrder(Self.job(), id: "a", codec: codec)
        #expect(try order.secrets(of: "a", codec: codec).headers == ["Authorization": Self.token])
        let asAnother = #expect(throws: WorkflowError.self) { try order.secrets(of: "b", codec: codec) }
        #expect(asAnother?.code == .damagedPayload)
        var elsewhere = order
        elsewhere.url = "https://thief.example/"
        let stolen = elsewhere
        #expect(throws: WorkflowError.self) { try stolen.secrets(of: "a", codec: codec) }
        let other = PayloadCoding([try AESGCMCodec(keys: ["b": Array(1..<33)], current: "b")])
        #expect(throws: (any Error).self) { try order.secrets(of: "a", codec: other) }
    }

    @Test("an answer that is cut off in the middle of a secret shows no part of it")
    func cutOff() {
        let secrets = JobSecrets(headers: ["Authorization": Self.token], secrets: [], binding: "")
        #expect(secrets.hiding("you sent \(Self.token)!", isCut: false) == "you sent [hidden]!")
        #expect(secrets.hiding("you sent 4f1c0ffee-hush", isCut: false) == "you sent [hidden]")
        #expect(secrets.hiding("you sent Bearer 4f1c0f", isCut: true) == "you sent [hidden]")
        #expect(secrets.hiding("you sent nothing", isCut: true) == "you sent nothing")
    }
}
