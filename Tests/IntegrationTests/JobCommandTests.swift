import Flotilla
import FlotillaIO
import Foundation
import Testing

@testable import FlotillaBenchmarks

/// Every `flotilla job` command, with a receiver that checks what it gets.
@Suite("flotilla job", .timeLimit(.minutes(4)))
struct JobCommandTests {
    private static let keys = "2026 \(String(repeating: "1f", count: 32))\n"
    private static let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
    private static let token = "Bearer the-key-of-the-shop"

    /// A server on this machine. It answers what the path says, as /500/200 does: first 500, then 200.
    private final class Receiver: Sendable {
        private let requests = Lock<[HTTPRequest]>([])

        func requests(at path: String) -> [HTTPRequest] { requests.withLock { $0.filter { $0.path == path } } }

        func answer(_ request: HTTPRequest) -> HTTPResponse {
            let count = requests.withLock { requests in
                requests.append(request)
                return requests.count { $0.path == request.path }
            }
            let statuses = request.path.split(separator: "/").compactMap { Int($0) }.filter { $0 >= 200 }
            let status = statuses[min(count, statuses.count) - 1]
            return HTTPResponse(status: status, body: Array("answer \(status)".utf8))
        }
    }

    private func withReceiver(
        options: [String], _ body: (_ desk: CommandDesk, _ receiver: Receiver, _ url: String) async throws -> Void
    ) async throws {
        let receiver = Receiver()
        let loop = EventLoop(name: "receiver")
        try loop.start()
        let server = try await HTTPServer.start(on: "127.0.0.1:0", loop: loop) { receiver.answer($0) }
        let serving = Task { await server.run() }
        let result: Result<Void, any Error>
        do {
            // A node that is silent for a while on a busy machine keeps its jobs: requests are counted here.
            try await CommandDesk.with(
                "jobs", nodeArguments: options + ["--executor-timeout", "60s"],
                files: ["keys": Self.keys, "body": "\u{FEFF}" + #"{"order":17}"#]
            ) {
                try await body($0, receiver, "http://\(server.address)")
            }
            result = .success(())
        } catch {
            result = .failure(error)
        }
        serving.cancel()
        _ = await serving.result
        await loop.shutdown()
        try result.get()
    }

    @Test("jobs are created, delivered, listed, retried, paused, cancelled and deleted")
    func jobs() async throws {
        let options = ["--jobs-allow", "127.0.0.0/8", "--payload-keys", "{}/keys"]
        try await withReceiver(options: options) { desk, receiver, url in
            try await signed(desk, receiver, url)
            try await dead(desk, receiver, url)
            try await waiting(desk, receiver, url)
            try await recurring(desk, receiver, url)
            let destinations = try await desk.flotilla("job", "destinations")
            #expect(destinations.contains("DESTINATION"), "\(destinations)")
            let usage = try await desk.refused("job", "create", code: 64)
            #expect(usage.contains("--url is missing"), "\(usage)")
            let unknown = try await desk.refused("job", "describe", "nobody")
            #expect(unknown.contains("there is no job 'nobody'"), "\(unknown)")
        }
    }

    /// Twice refused, it is delivered at the third attempt: the retries take five and fifteen seconds.
    private func signed(_ desk: CommandDesk, _ receiver: Receiver, _ url: String) async throws {
        let made = try await desk.flotilla(
            "job", "create", "--url", "\(url)/503/200", "--id", "paid", "--body", "@\(desk.directory)/body",
            "--headers", #"{"Authorization":"\#(Self.token)"}"#, "--secrets", Self.secret)
        #expect(made.contains("paid") && !made.contains("whsec") && !made.contains(Self.token), "\(made)")
        let job = try await desk.wait(job: "paid", is: "delivered")
        #expect(job["attempts"]?.items.map { $0["status"] } == [503, 200])
        let requests = receiver.requests(at: "/503/200")
        #expect(requests.count == 2 && requests.allSatisfy { $0.body == Array(#"{"order":17}"#.utf8) })
        #expect(requests.allSatisfy { $0.header("Authorization") == Self.token })
        let ids = Set(requests.map { $0.header("webhook-id") })
        #expect(ids.count == 1 && ids == Set(requests.map { $0.header("Idempotency-Key") }))
        for request in requests {
            // As a receiver checks it: docs/guides/jobs.md.
            let key = try #require(Data(base64Encoded: String(Self.secret.dropFirst(6))))
            let text = "\(request.header("webhook-id") ?? "").\(request.header("webhook-timestamp") ?? "")."
            let code = HMACSHA256.code(of: Array(text.utf8) + request.body, key: Array(key))
            #expect(request.header("webhook-signature") == "v1," + Data(code).base64EncodedString())
        }
        let shown = try await desk.flotilla("job", "describe", "paid")
        #expect(shown.contains("answer 503") && !shown.contains("the-key-of-the-shop"), "\(shown)")
    }

    private func dead(_ desk: CommandDesk, _ receiver: Receiver, _ url: String) async throws {
        for number in 1...3 {
            try await desk.flotilla("job", "create", "--url", "\(url)/\(number)/404/200", "--id", "dead-\(number)")
        }
        for number in 1...3 { _ = try await desk.wait(job: "dead-\(number)", is: "dead") }
        let list = try await desk.flotilla("job", "list", "--status", "dead")
        #expect(list.contains("dead-1") && list.contains("dead-3") && !list.contains("paid"), "\(list)")
        try await desk.flotilla("job", "retry", "dead-1")
        _ = try await desk.wait(job: "dead-1", is: "delivered")
        #expect(try await desk.flotilla("job", "retry", "--all", "--dry-run") == "This would retry 2 jobs.\n")
        #expect(try await desk.flotilla("job", "retry", "--all", "--destination", url) == "Retrying 2 jobs.\n")
        for number in 2...3 { _ = try await desk.wait(job: "dead-\(number)", is: "delivered") }
        try await desk.flotilla("job", "redeliver", "dead-1", "--url", "\(url)/204")
        #expect(try await desk.wait(job: "dead-1", is: "delivered")["attempts"]?.items.last?["status"] == 204)
        _ = try await desk.refused("job", "retry", "dead-1", "--tenant", "a", code: 64)
        _ = try await desk.refused("job", "retry", "--all", "--attributes", "", code: 64)
    }

    private func waiting(_ desk: CommandDesk, _ receiver: Receiver, _ url: String) async throws {
        try await desk.flotilla(
            "job", "create", "--url", "\(url)/200", "--id", "later", "--at", "2126-12-24T18:00:00+01:00")
        #expect(try await desk.flotilla("job", "pause", "later").contains("paused"))
        #expect(try await desk.flotilla("job", "resume", "later").contains("open"))
        #expect(try await desk.flotilla("job", "cancel", "later", "--reason", "no need").contains("cancelled"))
        #expect(try await desk.flotilla("job", "delete", "later") == "Deleted later.\n")
        #expect(receiver.requests(at: "/200").isEmpty)
    }

    private func recurring(_ desk: CommandDesk, _ receiver: Receiver, _ url: String) async throws {
        try await desk.flotilla("job", "create", "--url", "\(url)/201", "--id", "often", "--every", "1s")
        let made = try await desk.flotilla(
            "job", "create", "--url", "\(url)/202", "--id", "daily", "--cron", "0 9 * * mon-fri", "--timezone",
            "Europe/Berlin")
        #expect(made.contains("0 9 * * mon-fri") && made.contains("Europe/Berlin"), "\(made)")
        try await desk.waitForJobs("--made-by", "often", "--status", "delivered")
        try await desk.flotilla("job", "cancel", "often")
        let updated = try await desk.flotilla("job", "update", "daily", "--cron", "@yearly", "--url", "\(url)/203")
        #expect(updated.contains("@yearly") && updated.contains("Europe/Berlin"), "\(updated)")
        try await desk.flotilla("job", "trigger", "daily")
        try await desk.waitForJobs("--made-by", "daily", "--status", "delivered")
        #expect(receiver.requests(at: "/203").count == 1)
        let list = try await desk.flotilla("job", "list", "--recurring")
        #expect(list.contains("often") && list.contains("daily"), "\(list)")
        #expect(try await desk.json("schedule", "list", "--json")["schedules"] == [])
        #expect(!receiver.requests(at: "/201").isEmpty && receiver.requests(at: "/202").isEmpty)
    }

    @Test("without --jobs-allow no job reaches this machine, and without --payload-keys none has secrets")
    func refusals() async throws {
        try await withReceiver(options: []) { desk, receiver, url in
            try await desk.flotilla("job", "create", "--url", "\(url)/200", "--id", "inside")
            let job = try await desk.wait(job: "inside", is: "dead")
            let problem = job["problem"].map { "\($0)" } ?? ""
            #expect(problem.contains("--jobs-allow"), "\(problem)")
            #expect(receiver.requests(at: "/200").isEmpty)
            let secret = try await desk.refused("job", "create", "--url", "\(url)/200", "--secrets", Self.secret)
            #expect(secret.contains("--payload-keys") && !secret.contains("whsec_M"), "\(secret)")
        }
    }
}

extension CommandDesk {
    /// Waits until a job stands so.
    fileprivate func wait(job id: String, is status: String) async throws -> JSONValue {
        let deadline = ContinuousClock.now + Self.patience
        while true {
            let job = try await json("job", "describe", id, "--json")
            if job["status"] == .string(status) { return job }
            try #require(ContinuousClock.now < deadline, "\(id) is not \(status): \(job)")
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    /// Waits until a list of jobs is not empty.
    fileprivate func waitForJobs(_ filter: String...) async throws {
        let deadline = ContinuousClock.now + Self.patience
        while true {
            let outcome = try await run(["job", "list", "--json"] + filter)
            if try JSONDocument.read(outcome.output)["jobs"] != [] { return }
            try #require(ContinuousClock.now < deadline, "no job is \(filter)")
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}
