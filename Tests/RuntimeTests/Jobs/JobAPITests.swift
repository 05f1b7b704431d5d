import FlotillaIO
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaJobs
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// Asks a fake node over HTTP.
private struct Caller {
    let node = FakeNode()

    func ask(
        _ method: String, _ path: String, _ body: String = "", query: [(name: String, value: String)] = []
    ) async throws -> (status: Int, json: JSONValue, response: HTTPResponse) {
        let segments = path.split(separator: "/").map(String.init)
        let response = await HTTPAPI(node: node).respond(
            to: HTTPRequest(method: method, path: path, segments: segments, query: query, body: Array(body.utf8)))
        return (response.status, response.body.isEmpty ? .null : try JSONValue(parsing: response.body), response)
    }

    var jobs: [(job: Job, id: String?)] { node.calls.withLock { $0.jobs } }
    var changes: [String] { node.calls.withLock { $0.changes } }
}

@Suite("Jobs over HTTP")
struct JobAPITests {
    private static let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

    @Test("a request says all that a job has, and its answer repeats no secret")
    func create() async throws {
        let caller = Caller()
        let made = try await caller.ask(
            "POST", "/v1/jobs",
            #"{"id":"a b","url":"https://shop.example/x","method":"put","body":{"n":12345678901234567890.25},"#
                + #""headers":{"Authorization":"Bearer hush"},"secrets":["\#(Self.secret)"],"delay":"90s","#
                + #""priority":3,"tenant":"acme","attempts":4,"timeout":"5s","after":["first"],"attributes":{"k":"v"}}"#
        )
        #expect(made.status == 201 && made.response.header("Location") == "/v1/jobs/a%20b")
        let text = String(decoding: made.response.body, as: UTF8.self)
        #expect(!text.contains("hush") && !text.contains("whsec"))
        let (job, id) = try #require(caller.jobs.first)
        #expect(id == "a b" && job.method == "PUT" && job.body == Array(#"{"n":12345678901234567890.25}"#.utf8))
        #expect(job.headers == ["Authorization": "Bearer hush"] && job.secrets == [Self.secret])
        #expect(job.time == .after(.seconds(90)) && job.priority == 3 && job.tenant == "acme" && job.attempts == 4)
        #expect(job.timeout == .seconds(5) && job.after == ["first"] && job.attributes == ["k": "v"])
        #expect(try await caller.ask("POST", "/v1/jobs", #"{"id":"known","url":"http://a.example"}"#).status == 200)
        #expect(try await caller.ask("POST", "/v1/jobs", #"{"id":"other","url":"http://a.example"}"#).status == 409)
        let full = try await caller.ask("POST", "/v1/jobs", #"{"id":"full","url":"http://a.example"}"#)
        #expect(full.status == 429 && full.response.header("Retry-After") != nil)
    }

    @Test("each way to say when a job is due, and what it sends, is understood")
    func forms() async throws {
        let caller = Caller()
        let forms: [(String, Job.Time)] = [
            ("", .now), (#","at":"2026-12-24T18:00:00+01:00""#, .at(WallTime(nanoseconds: 1_798_131_600_000_000_000))),
            (
                #","cron":"0 9 * * mon-fri","timeZone":"Europe/Berlin""#,
                .cron("0 9 * * mon-fri", timeZone: "Europe/Berlin")
            ),
            (#","cron":"@daily","until":"2027-01-01T00:00:00Z""#, .cron("@daily")),
            (#","every":"2h""#, .every(seconds: 7_200)),
        ]
        for (text, time) in forms {
            #expect(
                try await caller.ask("POST", "/v1/jobs", #"{"url":"http://a.example"\#(text)}"#).status == 201,
                "\(text)")
            #expect(caller.jobs.last?.job.time == time, "\(text)")
        }
        for (text, body) in [(#""text":"a b""#, "a b"), (#""base64":"YSBi""#, "a b"), (#""body":"a b""#, #""a b""#)] {
            #expect(try await caller.ask("POST", "/v1/jobs", #"{"url":"http://a.example",\#(text)}"#).status == 201)
            #expect(caller.jobs.last?.job.body == Array(body.utf8), "\(text)")
        }
    }

    @Test(
        "what makes no sense is refused, and says what it is",
        arguments: [
            (#""id":"a""#, "url is missing"), (#""url":"ftp://a.example""#, "expected https://host/path"),
            (#""url":"http://me:pass@a.example/""#, "Authorization"),
            (#""url":"http://a.example","method":"BREW""#, "BREW"),
            (#""url":"http://a.example","at":"soon""#, "at "),
            (#""url":"http://a.example","at":1,"every":"1s""#, "mutually exclusive"),
            (#""url":"http://a.example","every":"1500ms""#, "whole"),
            (#""url":"http://a.example","timeZone":"UTC""#, "cron"),
            (#""url":"http://a.example","body":1,"text":"1""#, "mutually exclusive"),
            (#""url":"http://a.example","base64":"?""#, "base64"),
            (#""url":"http://a.example","priority":4"#, "got 4"),
            (#""url":"http://a.example","after":"a""#, "after"),
            (#""url":"http://a.example","headers":{"Host":"b"}"#, "Host"),
            (#""url":"http://a.example","nope":1"#, "nope"),
            (#""url":"http://a.example","headers":{"X-A":"1\r\nX-B: 2"}"#, "line breaks"),
            (#""url":"http://a.example","until":"2027-01-01T00:00:00Z""#, "recurring"),
            (#""url":"http://a.example","secrets":["hush"]"#, "whsec_"),
            (#""url":"http://a.example","attempts":0"#, "attempts"),
        ])
    func mistakes(members: String, says: String) async throws {
        let answer = try await Caller().ask("POST", "/v1/jobs", "{\(members)}")
        #expect(answer.status == 400, "\(members): \(answer.json)")
        let detail = answer.json["detail"]?.text ?? ""
        #expect(detail.contains(says) && !detail.contains("hush") && !detail.contains("pass@"), "\(members): \(detail)")
    }

    @Test("a batch is answered one by one, in its order, whatever is wrong with some of it")
    func batches() async throws {
        let caller = Caller()
        let jobs = (0..<120).map { number in
            switch number {
            case 7: #"{"id":"7"}"#
            case 60: #"{"id":"known","url":"http://a.example"}"#
            case 61: #"{"id":"other","url":"http://a.example"}"#
            case 62: #"{"id":"full","url":"http://a.example"}"#
            case 80: #"{"id":"80","url":"http://a.example","after":["79"]}"#
            default: #"{"id":"\#(number)","url":"http://a.example"}"#
            }
        }
        let answer = try await caller.ask("POST", "/v1/jobs", #"{"jobs":[\#(jobs.joined(separator: ","))]}"#)
        let answers = try #require(answer.json["jobs"]).elements
        #expect(answer.status == 200 && answers.count == 120)
        let odd: [Int: JSONValue] = [7: 400, 60: 200, 61: 409, 62: 429]
        for (number, one) in answers.enumerated() {
            #expect(one["status"] == odd[number] ?? 201, "\(number): \(one)")
            let id: String? = [7, 61, 62].contains(number) ? nil : number == 60 ? "known" : "\(number)"
            #expect(one["id"]?.text == id && (one["detail"] == nil) == (id != nil))
        }
        let order = caller.jobs.compactMap(\.id)
        let place = try #require(order.firstIndex(of: "80"))
        #expect(Set(order[..<place]).isSuperset(of: ["0", "79"]), "what comes before it is created before it")
        for bad in [#"{"jobs":[]}"#, #"{"jobs":1}"#, #"{"jobs":[{}],"id":"a"}"#] {
            #expect(try await caller.ask("POST", "/v1/jobs", bad).status == 400, "\(bad)")
        }
        let many = Array(repeating: "{}", count: 1_001).joined(separator: ",")
        #expect(try await caller.ask("POST", "/v1/jobs", #"{"jobs":[\#(many)]}"#).status == 400)
    }

    @Test("jobs are listed by a filter, shown, changed and deleted")
    func changes() async throws {
        let caller = Caller()
        let query = [
            (name: "status", value: "dead"), ("destination", "https://shop.example"), ("tenant", "acme"),
            ("limit", "5"), ("after", "3"),
        ]
        let page = try await caller.ask("GET", "/v1/jobs", query: query)
        #expect(page.json["jobs"]?.elements.first?["status"] == "dead" && page.json["next"] == "9")
        #expect(JobCommands.table(page.json).contains("--after 9"))
        #expect(try await caller.ask("GET", "/v1/jobs", query: [("recurring", "1")]).status == 200)
        for query in [[(name: "status", value: "lost")], [("state", "dead")], [("limit", "0")], [("attribute", "x")]] {
            #expect(try await caller.ask("GET", "/v1/jobs", query: query).status == 400, "\(query)")
        }
        let job = try await caller.ask("GET", "/v1/jobs/known")
        let attempts = try #require(job.json["attempts"]).elements
        #expect(attempts.map { $0["status"] } == [500, nil] && attempts[0]["milliseconds"] == 1_500)
        #expect(attempts[1]["error"]?.text?.contains("nobody listens") == true)
        let shown = JobCommands.text(of: job.json)
        #expect(shown.contains("nobody listens") && shown.contains("https://shop.example/paid"), "\(shown)")
        #expect(try await caller.ask("GET", "/v1/jobs/nobody").status == 404)
        for action in ["cancel", "pause", "resume", "retry"] {
            #expect(try await caller.ask("POST", "/v1/jobs/known/\(action)", #"{"reason":"why"}"#).status == 200)
            #expect(caller.changes.last == "\(action) known why")
        }
        #expect(try await caller.ask("POST", "/v1/jobs/known/dance").status == 404)
        #expect(try await caller.ask("DELETE", "/v1/jobs/known").status == 204)
        let retried = try await caller.ask("POST", "/v1/jobs/retry", query: [("destination", "https://a.example")])
        #expect(
            retried.json == ["retried": 3, "next": .null] && caller.changes.last == "retry all of https://a.example")
        #expect(try await caller.ask("POST", "/v1/jobs/retry", query: [("status", "open")]).status == 400)
        let around = try await caller.ask("POST", "/v1/workflows", #"{"type":"$job","input":{}}"#)
        #expect(around.status == 400, "what a job may be is checked where jobs are created")
    }

    @Test("a JSON body is kept as it was written: alone, in a batch and in the former shape")
    func rawBody() async throws {
        let caller = Caller()
        let body = #"{"z": 19.90, "a": [1.0, 1E2, "\u00e9}\""], "body": null}"#
        let job = #"{"url": "http://a.example", "b\u006fdy" : \#(body) }"#
        _ = try await caller.ask("POST", "/v1/jobs", job)
        _ = try await caller.ask("POST", "/v1/jobs", #" {"jobs": [\#(job), \#(job)]} "#)
        _ = try await caller.ask(
            "POST", "/jobs", #"{"type":"unico","timestamp":1,"webhook_url":"http://a.example","payload":\#(body)}"#)
        #expect(caller.jobs.map { String(decoding: $0.job.body, as: UTF8.self) } == Array(repeating: body, count: 4))
        let former = try JobOrder(try #require(caller.jobs.last).job, id: "a", codec: .json)
        #expect(
            String(decoding: former.sentBody(id: "a", due: 0), as: UTF8.self).hasPrefix(#"{"data":\#(body),"job_id""#))
    }

    @Test("JSON is recognized by its syntax alone")
    func syntax() {
        for text in ["25000000000000000001", "1e999", " [ ] ", #"{"a":1,"a":-0.5}"#, #""\n""#, "null"] {
            #expect(RawJSON(Array(text.utf8)) != nil, "\(text)")
        }
        for text in [
            "", "01", "1.", "-", "[1,]", #"{"a"}"#, "{1:2}", #""a"#, "nul", "1 2",
            String(repeating: "[", count: 99_999),
        ] {
            #expect(RawJSON(Array(text.utf8)) == nil, "\(text.prefix(20))")
        }
    }

    @Test("a job that a released version stored in canonical form is the same job")
    func canonicalBody() throws {
        func order(_ body: String) throws -> JobOrder {
            try JobOrder(Job("http://a.example", body: Array(body.utf8)), id: "a", codec: .json)
        }
        #expect(try order(#"{"b": 1.0, "a": 2}"#).isSame(as: order(#"{"a":2,"b":1}"#), id: "a", codec: .json))
        #expect(try !order(#"{"b": 1.5, "a": 2}"#).isSame(as: order(#"{"a":2,"b":1}"#), id: "a", codec: .json))
    }

    @Test("a job is updated, redelivered and triggered")
    func updates() async throws {
        let caller = Caller()
        let body = #"{"url":"http://b.example","secrets":[],"every":"1m","until":"never","overlap":"skip"}"#
        #expect(try await caller.ask("PATCH", "/v1/jobs/known", body).status == 200)
        let update = JobUpdate.with {
            ($0.url, $0.secrets, $0.everySeconds, $0.removesUntil, $0.overlap) = (
                "http://b.example", [], 60, true, .skip
            )
        }
        #expect(caller.changes.last == "update known \(update)")
        #expect(try await caller.ask("POST", "/v1/jobs/known/redeliver").status == 200)
        #expect(caller.changes.last == "redeliver known \(JobUpdate())")
        #expect(try await caller.ask("POST", "/v1/jobs/known/trigger").status == 200)
        for wrong in ["", #"{"body":1}"#, #"{"until":"soon"}"#, #"{"overlap":"no"}"#] {
            #expect(try await caller.ask("PATCH", "/v1/jobs/known", wrong).status == 400, "\(wrong)")
        }
        for member in [#""overlap":"skip""#, #""catchUp":"5s""#, #""from":"2030-01-01""#] {
            #expect(try await caller.ask("POST", "/v1/jobs", #"{"url":"http://a.example",\#(member)}"#).status == 400)
        }
    }

    @Test("a list or a retry that lacks a cluster names it")
    func partial() async throws {
        for (method, path) in [("GET", "/v1/jobs"), ("POST", "/v1/jobs/retry")] {
            #expect(
                try await Caller().ask(method, path, query: [("tenant", "partial")]).json.unavailableParts == ["c2"])
            #expect(try await Caller().ask(method, path).json["unavailable"] == nil)
        }
    }

    @Test("settings of the proxy and the authorities are checked at the start, without showing a password")
    func settings() {
        let changes: [(inout JobSettings) -> Void] = [
            { $0.proxy = "ftp://me:hush@proxy.example" }, { $0.proxyResolvesNames = true },
            { ($0.proxy, $0.proxyBypass) = ("http://proxy.example", ["a b"]) },
            { $0.authoritiesFile = #filePath + ".none" },
            { $0.authoritiesFile = #filePath },
        ]
        for change in changes {
            var settings = JobSettings()
            change(&settings)
            #expect(settings.problem?.contains("hush") == false, "\(settings)")
        }
    }

    @Test("destinations and metrics show what is down, late and waiting")
    func figures() async throws {
        let caller = Caller()
        let known = try await caller.ask("GET", "/v1/job-destinations").json["destinations"]?.elements.first
        #expect(known?["destination"] == "https://a.example" && known?["down"] == true && known?["triesInSeconds"] == 9)
        let metrics = await HTTPAPI(node: caller.node).respond(
            to: HTTPRequest(method: "GET", path: "/metrics", segments: ["metrics"], query: [], body: []))
        let lines = String(decoding: metrics.body, as: UTF8.self).split(separator: "\n")
        for line in [
            "# TYPE flotilla_job_lateness_seconds histogram", #"flotilla_job_lateness_seconds_bucket{le="0.05"} 0"#,
            #"flotilla_job_lateness_seconds_bucket{le="0.1"} 1"#,
            #"flotilla_job_lateness_seconds_bucket{le="3600.0"} 1"#,
            #"flotilla_job_lateness_seconds_bucket{le="+Inf"} 2"#, "flotilla_job_lateness_seconds_count 2",
            #"flotilla_job_requests_total{outcome="delivered"} 5"#, "flotilla_jobs_waiting 2",
            "flotilla_jobs_oldest_seconds 3.0",
        ] {
            #expect(lines.contains { $0 == line }, "\(line)")
        }
    }
}

/// The requests of clients that were written for scheduled-db.
@Suite("Jobs in their former shape")
struct FormerJobAPITests {
    @Test("a job that is due once, by seconds, text or RFC 3339")
    func once() async throws {
        let caller = Caller()
        for time in ["1735689600", #""1735689600""#, #""2025-01-01T00:00:00Z""#, #""2025-01-01T01:00:00+01:00""#] {
            let made = try await caller.ask(
                "POST", "/jobs",
                #"{"type":"unico","timestamp":\#(time),"webhook_url":"https://a.example/w","payload":{"a":1},"x":1}"#)
            #expect(made.status == 200 && made.json["type"] == "unico" && made.json["id"] == "made", "\(time)")
            let job = try #require(caller.jobs.last?.job)
            #expect(job.time == .at(WallTime(nanoseconds: 1_735_689_600_000_000_000)), "\(time)")
            #expect(job.body == Array(#"{"a":1}"#.utf8) && job.envelope == .unico && job.url == "https://a.example/w")
        }
    }

    @Test("a job that is due again and again until its last date")
    func again() async throws {
        let caller = Caller()
        let made = try await caller.ask(
            "POST", "/jobs",
            #"{"id":"r","type":"recurrente","cron_expression":"*/5 * * * *","timestamp":1735600000,"last_date":1735689600,"#
                + #""webhook_url":"https://a.example/w"}"#)
        #expect(made.status == 200 && made.json["id"] == "r")
        let job = try #require(caller.jobs.last?.job)
        #expect(job.time == .cron("*/5 * * * *") && job.until?.nanoseconds == 1_735_689_600_000_000_000)
        #expect(job.envelope == .recurrente && job.from?.nanoseconds == 1_735_600_000_000_000_000)
    }

    @Test("its errors, its statuses and its lists")
    func answers() async throws {
        let caller = Caller()
        for (body, says) in [
            ("{}", "type"), (#"{"type":"unico","webhook_url":"http://a.example"}"#, "timestamp is required"),
            (#"{"type":"unico","timestamp":"soon","webhook_url":"http://a.example"}"#, "timestamp"),
            (#"{"type":"recurrente","webhook_url":"http://a.example"}"#, "cron_expression is required"),
            (#"{"type":"unico","timestamp":1}"#, "webhook_url"),
        ] {
            let refused = try await caller.ask("POST", "/jobs", body)
            #expect(
                refused.status == 400 && refused.json["error"]?.text?.contains(says) == true, "\(body): \(refused.json)"
            )
        }
        let full = try await caller.ask(
            "POST", "/jobs", #"{"id":"full","type":"unico","timestamp":1,"webhook_url":"http://a.example"}"#)
        #expect(full.status == 507 && full.json["type"] == "job_count" && full.response.header("Retry-After") != nil)
        let state = try await caller.ask("GET", "/jobs/known/status")
        #expect(state.json["status"] == "failed" && state.json["attempt_count"] == 2 && state.json["created_at"] == 1)
        let attempts = try #require(try await caller.ask("GET", "/jobs/known/executions").json["attempts"]).elements
        #expect(attempts.map { $0["http_status"] } == [500, nil] && attempts[1]["attempt_num"] == 2)
        #expect(try await caller.ask("GET", "/jobs/known").json["webhook_url"] == "https://shop.example/paid")
        #expect(try await caller.ask("GET", "/jobs/nobody").json["error"]?.text?.contains("nobody") == true)
        #expect(try await caller.ask("POST", "/jobs/known/cancel").json["status"] == "cancelled")
        #expect(try await caller.ask("DELETE", "/jobs/known").status == 204)
        let list = try await caller.ask("GET", "/jobs", query: [("status", "failed")])
        #expect(list.json["total"] == 1 && list.json["jobs"]?.elements.first?["job_id"] == "known")
        #expect(try await caller.ask("GET", "/jobs", query: [("status", "in_progress")]).json["total"] == 0)
        #expect(try await caller.ask("GET", "/jobs").status == 400)
        #expect(try await caller.ask("GET", "/jobs", query: [("status", "lost")]).status == 400)
    }
}
