import FlotillaIO
import Testing

@testable import FlotillaFeatures
@testable import FlotillaJobs

/// Against the vectors of the reference libraries of Standard Webhooks.
@Suite("Signatures of webhooks")
struct WebhookSignatureTests {
    private static let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
    private static let id = "msg_p5jXN8AQM9LWM0D4loKWxJek"

    @Test("a signature is what the reference libraries make")
    func vectors() throws {
        let secret = try #require(WebhookSecret(Self.secret))
        let text = secret.signature(id: Self.id, seconds: 1_614_265_330, body: Array(#"{"test": 2432232314}"#.utf8))
        #expect(text == "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=")
        let bytes = secret.signature(id: Self.id, seconds: 1_614_265_330, body: Array(0...255))
        #expect(bytes == "v1,sEcZ042G8Crqgxbybb3y0eDxQR3TcfYsk11I1XULhSI=")
    }

    @Test("while a secret is replaced the request bears a signature of each")
    func rotation() throws {
        let secrets = [Self.secret, "whsec_" + "AAAA".repeated(8)].compactMap { WebhookSecret($0) }
        let time = WallTime(nanoseconds: 1_614_265_330_900_000_000)
        let headers = WebhookSecret.headers(id: Self.id, time: time, body: [], secrets: secrets)
        #expect(headers.map(\.name) == ["webhook-id", "webhook-timestamp", "webhook-signature"])
        #expect(headers[1].value == "1614265330")
        let signatures = secrets.map { $0.signature(id: Self.id, seconds: 1_614_265_330, body: []) }
        #expect(headers[2].value == signatures.joined(separator: " ") && Set(signatures).count == 2)
        #expect(WebhookSecret.headers(id: Self.id, time: time, body: [], secrets: []).count == 2)
    }

    @Test("what is no secret of 24 to 64 bytes is refused")
    func secrets() {
        for text in [
            "", "whsec_", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_AAAA", "whsec_#", "whsec_" + "AAAA".repeated(22),
        ] {
            #expect(WebhookSecret(text) == nil, "\(text)")
        }
    }
}

extension String {
    fileprivate func repeated(_ count: Int) -> String { String(repeating: self, count: count) }
}

@Suite("Retry-After")
struct RetryAfterTests {
    private static let now = WallTime(rfc3339: "1994-11-06T08:49:00Z") ?? WallTime(nanoseconds: 0)

    @Test("dates that are centuries away are no pause, or the longest")
    func farAway() {
        let now = WallTime(nanoseconds: 1_798_000_000_000_000_000)
        #expect(RetryAfter.pause("Sun, 06 Nov 1700 08:49:37 GMT", now: now) == .zero)
        #expect(RetryAfter.pause("Sun, 06 Nov 2261 08:49:37 GMT", now: now) == RetryAfter.pauseMax)
    }

    @Test("seconds and all three forms of a date are understood, up to a day")
    func forms() {
        let pauses = [
            "0", "120", " 5 ", "99999999999999999999", "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994", "Sat, 05 Nov 1994 08:49:37 GMT", "Mon, 06 Nov 1995 08:49:37 GMT",
        ].map { RetryAfter.pause($0, now: Self.now) }
        let day = Duration.seconds(86_400)
        #expect(
            pauses == [.zero, .seconds(120), .seconds(5), day, .seconds(37), .seconds(37), .seconds(37), .zero, day])
    }

    @Test("everything else says nothing")
    func nonsense() {
        for text in [
            "", "soon", "-5", "1.5", "Sun, 31 Feb 1994 08:49:37 GMT", "Sun, 06 Nov 1994", "Nov Nov Nov Nov Nov",
        ] {
            #expect(RetryAfter.pause(text, now: Self.now) == nil, "\(text)")
        }
    }
}
