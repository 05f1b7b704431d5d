import FlotillaIO
import FlotillaValues
import Testing

@testable import FlotillaAPI
@testable import RuntimeTestSupport

@Suite("The cost of a request's body") struct BodySizeTests {
    private func request(_ method: String, _ path: String, _ body: String) -> HTTPRequest {
        let list = "[" + String(repeating: "0,", count: JSONSize.valuesMax) + "0]"
        return HTTPRequest(
            method: method, path: path, segments: path.split(separator: "/").map(String.init), headers: [],
            body: Array(body.replacing("@", with: list).utf8))
    }

    @Test(
        "too many values outside the payloads are refused",
        arguments: [
            ("POST", "/v1/workflows", #"{"type": {"input": @}}"#), ("POST", "/v1/jobs", #"{"jobs": @}"#),
            ("POST", "/v1/workflows", #"{"type": "a", "signal": {"name": @}}"#),
            ("PUT", "/v1/services", #"{"services": @}"#), ("POST", "/v1/workflows", "@"),
        ])
    func refused(method: String, path: String, body: String) async {
        #expect(await HTTPAPI(node: FakeNode()).respond(to: request(method, path, body)).status == 413)
    }

    @Test("payloads are limited only in bytes, even in a batch")
    func payloads() throws {
        let body = try request("POST", "/", #"{"input": @, "jobs": [{"body": @}]}"#)
            .object(["input": .any, "jobs": .list(["body?": .any])])
        let problem = #expect(throws: Problem.self) { try body.value("input", bytesMax: 1_000) }
        #expect(problem?.status == 413)
    }

    @Test("punctuation in strings is not counted")
    func counting() {
        let bytes = Array(#"{"a,[": "\",\\", "b": [1, 2, 3]}"#.utf8)
        #expect(JSONSize.values(in: bytes) == 5 && JSONSize.values(in: bytes, depthMax: 1) == 2)
    }
}
