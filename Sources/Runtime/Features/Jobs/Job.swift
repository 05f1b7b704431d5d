public import FlotillaFeatures
public import FlotillaIO
package import FlotillaValues

/// A webhook: a one-time or recurring HTTP request that is retried until it is delivered. See `Node.jobs`.
public struct Job: Hashable, Sendable {
    /// When a job is due.
    public enum Time: Hashable, Sendable {
        /// Immediately.
        case now
        /// At a given time, or immediately if that time has passed.
        case at(WallTime)
        /// After a delay, counted from the job's creation.
        case after(Duration)
        /// On a recurring cron schedule in a time zone. See `Schedule.cron`.
        case cron(String, timeZone: String = "UTC")
        /// At a recurring interval, in seconds.
        case every(seconds: Int)
    }

    /// An http or https URL.
    public var url: String
    /// The HTTP method: GET, POST, PUT, PATCH or DELETE.
    public var method = "POST"
    /// The request body, which is sent unchanged. `WorkflowLimits.inputBytesMax` limits its size.
    public var body: [UInt8] = []
    /// The request headers.
    ///
    /// All values except those of `Content-Type`, `Accept` and `User-Agent` are treated as secrets. They require nodes
    /// with payload keys, and are never displayed again.
    public var headers: [String: String] = [:]
    /// The Standard Webhooks signing secrets, each "whsec_" followed by base64. Pass two while you rotate a secret.
    public var secrets: [String] = []
    /// When the job is due.
    public var time = Time.now
    /// The start of a recurring job's schedule, or nil to start now. An interval's first occurrence is at this time.
    public var from: WallTime?
    /// The end of a recurring job's schedule, or nil for no end.
    public var until: WallTime?
    /// What a recurring job does if an occurrence is due while the previous one is still open.
    public var overlap = ScheduleOverlap.allow
    /// The catch-up window of a recurring job, in whole seconds. An occurrence that is later than this is skipped.
    public var catchUp = Job.catchUpDefault
    /// The IDs of jobs that must be delivered first. If one of them is dead-lettered or cancelled, this job is
    /// dead-lettered too.
    public var after: [String] = []
    /// The priority, from 0 to 3. If more jobs are due than can be sent, those with a higher priority go first.
    public var priority = 1
    /// The job's tenant. If more jobs are due than can be sent, tenants are served round-robin.
    public var tenant = ""
    /// The maximum number of attempts. The default is 12, which takes about a day with backoff.
    public var attempts = JobRetries.attemptsDefault
    /// The timeout of one request, including its response.
    public var timeout: Duration = .seconds(30)
    /// The maximum number of redirects to follow, up to 10. Secret headers are sent only to the server in `url`.
    public var redirects = 0
    /// Keys and values by which you can filter lists.
    public var attributes: [String: String] = [:]
    /// What the body is put into, as the data of it; nil for nothing.
    package var envelope: JobOrder.Envelope?

    /// Creates a job that is due immediately. You can change its properties before you submit it.
    public init(_ url: String, body: [UInt8] = []) {
        self.url = url
        self.body = body
    }
}

extension Job {
    package static let methods = ["GET", "POST", "PUT", "PATCH", "DELETE"]
    /// What describes the body is no secret.
    package static let openHeaders: Set<String> = ["content-type", "accept", "user-agent"]
    /// What the delivery itself says.
    private static let ownHeaders: Set<String> = [
        "host", "content-length", "transfer-encoding", "connection", "expect", "te", "trailer", "upgrade",
        "idempotency-key", "webhook-id", "webhook-timestamp", "webhook-signature", "traceparent", "tracestate",
    ]
    private static let headersMax = 32
    private static let headerBytesMax = 8 << 10
    static let catchUpDefault: Duration = .seconds(3_600)
    package static let afterMax = 100
    private static let timeoutMax: Duration = .seconds(600)

    /// - Throws: `WorkflowError` with `invalidInput`, naming what is wrong, and never a secret.
    package func check() throws {
        func require(_ isRight: Bool, _ message: @autoclosure () -> String) throws {
            if !isRight { throw WorkflowError(.invalidInput, message()) }
        }
        _ = try JobAddress(url)
        try require(
            Self.methods.contains(method), "method '\(method)': expected one of \(Self.methods.joined(separator: ", "))"
        )
        try require(method != "GET" || body.isEmpty, "a GET request cannot have a body; use POST")
        try require(headers.count <= Self.headersMax, "\(headers.count) headers exceed the limit of \(Self.headersMax)")
        for (name, value) in headers {
            try require(
                !name.isEmpty && name.utf8.allSatisfy(Self.isTokenByte), "'\(name)' is not a valid header name")
            try require(
                !Self.ownHeaders.contains(name.lowercased()), "header \(name) is set automatically; remove it")
            try require(
                value.utf8.count <= Self.headerBytesMax
                    && value.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F || $0 == 9 },
                "the value of header \(name) has line breaks or other control characters, or is longer than "
                    + "\(Self.headerBytesMax) bytes")
        }
        try require(Set(headers.keys.map { $0.lowercased() }).count == headers.count, "a header appears twice")
        try require(secrets.count <= 2, "\(secrets.count) secrets exceed the limit of two, which allows for rotation")
        try require(
            secrets.allSatisfy { WebhookSecret($0) != nil },
            "a secret must be 'whsec_' and base64 of 24 to 64 bytes; create one with 'echo whsec_$(openssl rand "
                + "-base64 32)'")
        try require((0...3).contains(priority), "priority must be from 0 to 3, got \(priority)")
        try require(tenant.utf8.count <= 128, "a tenant's name must not exceed 128 bytes")
        try require((1...100).contains(attempts), "attempts must be from 1 to 100, got \(attempts)")
        try require(
            timeout >= .milliseconds(100) && timeout <= Self.timeoutMax, "timeout must be between 100ms and 10m")
        try require((0...10).contains(redirects), "redirects must be from 0 to 10, got \(redirects)")
        try require(after.count <= Self.afterMax, "a job can depend on at most \(Self.afterMax) others")
        try require(until == nil || isRecurring, "only a recurring job can have an end time")
        try require(from == nil || isRecurring, "only a recurring job can have a start time; use 'at'")
        try require(overlap == .allow || isRecurring, "only a recurring job can have an overlap policy")
        try require(catchUp == Self.catchUpDefault || isRecurring, "only a recurring job can have a catch-up window")
        try Self.check(from: from, catchUp: catchUp)
        try require(after.isEmpty || !isRecurring, "a recurring job cannot depend on other jobs")
        if case .after(let delay) = time {
            try require(delay >= .zero && delay <= DurationText.ageLimit, "delay must not exceed ten years")
        }
    }

    static func check(from: WallTime?, catchUp: Duration?) throws {
        guard from?.nanoseconds ?? 0 >= 0 else { throw WorkflowError(.invalidInput, "from must not be before 1970") }
        guard let catchUp, catchUp.components.attoseconds != 0 || catchUp < .zero || catchUp > .seconds(366 * 86_400)
        else { return }
        throw WorkflowError(.invalidInput, "the catch-up window must be a whole number of seconds, up to a year")
    }

    package var isRecurring: Bool {
        switch time {
        case .cron, .every: true
        case .now, .at, .after: false
        }
    }

    /// RFC 9110, 5.6.2.
    private static func isTokenByte(_ byte: UInt8) -> Bool {
        switch byte {
        case 48...57, 65...90, 97...122: true
        default: "!#$%&'*+-.^_`|~".utf8.contains(byte)
        }
    }
}

/// The address of a job, as far as nodes look at it before they send anything.
package struct JobAddress: Hashable, Sendable {
    private static let bytesMax = 2_048

    /// Scheme, host and port, such as https://shop.example: what limits and the circuit breaker go by.
    package let destination: String

    /// - Throws: `WorkflowError` with `invalidInput`.
    package init(_ url: String) throws(WorkflowError) {
        let rest = url.utf8.drop { $0 != UInt8(ascii: ":") }
        guard url.utf8.count <= Self.bytesMax, url.utf8.allSatisfy({ (0x21...0x7E).contains($0) }),
            rest.starts(with: "://".utf8)
        else {
            throw WorkflowError(
                .invalidInput,
                "'\(url.cut(200))' is not a valid URL: expected https://host/path, in ASCII, of at most "
                    + "\(Self.bytesMax) bytes"
            )
        }
        let authority = rest.dropFirst().drop { $0 == UInt8(ascii: "/") }.prefix { !"/?#".utf8.contains($0) }
        guard !authority.contains(UInt8(ascii: "@")) else {
            throw WorkflowError(
                .invalidInput,
                "the URL must not contain credentials, because job listings show it: use an Authorization header"
            )
        }
        do throws(OutgoingError) {
            destination = try OutgoingURL(url).origin
        } catch {
            throw WorkflowError(.invalidInput, error.message)
        }
    }
}
