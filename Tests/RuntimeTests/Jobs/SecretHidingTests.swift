import Testing

@testable import FlotillaJobs

@Suite("Secrets that a receiver repeats")
struct SecretHidingTests {
    private let secrets = JobSecrets(headers: ["Authorization": #"Bearer wJa/l+r"%é\key="#], secrets: [], binding: "")

    @Test(
        "a secret is hidden as it is, with JSON escapes, and percent-encoded",
        arguments: [
            #"wJa/l+r"%é\key="#, #"wJa\/l+r\"%\u00e9\\key="#, #"\u0077Ja/l\u002Br\u0022%é\\key\u003d"#,
            "wJa%2Fl%2Br%22%25%C3%A9%5Ckey%3D", "Bearer+wJa%2fl%2br%22%25%c3%a9%5ckey%3d",
        ])
    func spellings(_ text: String) {
        #expect(secrets.hiding("no key \(text) here", isCut: false) == "no key [hidden] here")
    }

    @Test("the beginning of a secret is hidden where the answer is cut, also inside an escape")
    func cut() {
        #expect(secrets.hiding("no key wJa%2Fl%2Br%2", isCut: true) == "no key [hidden]")
        #expect(secrets.hiding("no key wJa", isCut: true) == "no key wJa")
        #expect(secrets.hiding("no key wJa/l+r", isCut: false) == "no key wJa/l+r")
    }
}
