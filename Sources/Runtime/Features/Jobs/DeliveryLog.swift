import FlotillaIO
import FlotillaValues

/// One delivery attempt of a job, and its outcome.
public struct JobAttempt: Codable, Hashable, Sendable {
    /// The start time, in nanoseconds since 1970.
    public var time: Int64
    /// The duration of the request, in milliseconds.
    public var milliseconds: Int
    /// The node that sent the request.
    public var node: UInt64
    /// The HTTP status code, or nil if there was no response.
    public var status: Int?
    /// The reason why there was no response.
    public var error: String?
    /// The first 4 KiB of the response body. Nil if the body is empty or the same as in the previous attempt.
    public var answer: String?
    /// Whether the response body is the same as in the previous attempt.
    public var isSameAnswer: Bool?
}

/// What a job's step tells of its attempts: on record with the failure of each, and with the result.
package struct DeliveryLog: Codable, Hashable, Sendable {
    /// Oldest first.
    package var attempts: [JobAttempt] = []
    /// How many older ones are left out.
    package var left = 0
    /// Requests since the job began, or was last retried by hand; without what was put off.
    package var tried = 0
    /// Since when it waits for its turn, in nanoseconds since 1970; 0 where the last time it had one.
    package var since: Int64 = 0
    /// When it was last put off.
    var putOffAt: Int64?

    private static let attemptsMax = 100
    /// Of all answers together; the oldest are dropped first. The step's progress has room for twice as much.
    private static let answerBytesMax = WorkflowLimits.progressBytesMax / 2

    package init() {}

    /// - Parameter attempt: as the step counts it: from 1 again where the job is retried by hand.
    package mutating func begin(attempt: Int) {
        if attempt == 1 { (tried, since) = (0, 0) }
    }

    package mutating func add(_ exchange: DeliveryDesk.Exchange, hiding secrets: JobSecrets) {
        (tried, since) = (tried + 1, 0)
        var attempt = JobAttempt(
            time: exchange.time.nanoseconds, milliseconds: Int(exchange.duration / .milliseconds(1)),
            node: exchange.node)
        switch exchange.result {
        case .success(let answer):
            attempt.status = answer.status
            let isCut = answer.isCut || answer.body.count >= OutgoingRequest("").answerBytesMax
            let text = secrets.hiding(String(decoding: answer.body, as: UTF8.self), isCut: isCut)
            let last = attempts.last { $0.isSameAnswer == nil }?.answer
            attempt.isSameAnswer = text.isEmpty || text != last ? nil : true
            attempt.answer = text.isEmpty || text == last ? nil : text
        case .failure(let error): attempt.error = secrets.hiding("\(error)", isCut: false)
        }
        attempts.append(attempt)
        shorten()
    }

    /// A request that was given up here. It does not count against the job's attempts.
    mutating func addInterrupted(from start: WallTime, to end: WallTime, node: UInt64) {
        attempts.append(
            JobAttempt(
                time: start.nanoseconds, milliseconds: Int(max(0, end.nanoseconds - start.nanoseconds) / 1_000_000),
                node: node, error: "interrupted before the response; the receiver may have the request"))
        shorten()
    }

    private mutating func shorten() {
        if attempts.count > Self.attemptsMax {
            left += attempts.count - Self.attemptsMax
            attempts.removeFirst(attempts.count - Self.attemptsMax)
        }
        // As JSON writes them: a control character takes six bytes.
        func size(_ attempt: JobAttempt) -> Int {
            (attempt.answer ?? "").utf8.reduce(0) { $0 + ($1 < 0x20 ? 6 : $1 == 0x22 || $1 == 0x5C ? 2 : 1) }
        }
        var room = attempts.reduce(Self.answerBytesMax) { $0 - size($1) }
        for index in attempts.indices.dropLast() where room < 0 {
            room += size(attempts[index])
            attempts[index].answer = nil
        }
    }
}
