import FlotillaValues
import Testing

@testable import FlotillaFeatures
@testable import FlotillaWorkflows

@Suite struct LostMembersTests {
    @Test(
        "a member is lost if it holds data that the decoded value lacks, and seems renamed beside an empty new one",
        arguments: [
            (#"{"a":1,"b":2}"#, #"{"b":2,"a":1,"c":0}"#, [String](), String?.none),
            (#"{"a":0,"b":null,"c":[]}"#, "{}", [], nil),
            (#"{"a":1}"#, #"{"alias":1}"#, [], nil),
            (#"[{"a":1},{"b":2}]"#, #"[{"b":2},{"a":1}]"#, [], nil),
            (#"{"a":1,"b":2}"#, #"{"b":2}"#, ["a"], nil),
            (#"{"a":1}"#, #"{"text":""}"#, ["a"], nil),
            (#"{"cents":100}"#, #"{"dollars":1,"more":0}"#, ["cents"], nil),
            (#"{"x":[[{"a":0},{"a":1}]]}"#, #"{"x":[[{"b":0},{"b":0}]]}"#, ["x[][].a"], "x[][].b"),
            (#"{"a":false}"#, #"{"b":true}"#, ["a"], nil),
            (#"[{"a":false},{"a":true}]"#, #"[{"b":true},{"b":true}]"#, ["[].a"], nil),
            (#"[{"a":false},{"a":true}]"#, #"[{"b":true},{}]"#, [], nil),
            (#"{"a":0}"#, #"{"b":3}"#, ["a"], nil),
            (#"{"a":0}"#, #"{"b":"text"}"#, [], nil),
            (#"[{"a":1},{"a":2}]"#, #"[{"b":1},{"b":1}]"#, ["[].a"], nil),
            (#"[{"a":1},{"a":2}]"#, #"[{"b":2},{"b":1}]"#, [], nil),
            (#"{"a":"gift"}"#, #"{"b":"0"}"#, ["a"], nil),
            (#"{"a":"9.50"}"#, #"{"b":"0.00"}"#, ["a"], "b"),
            (#"{"a":"text"}"#, #"{"b":null}"#, ["a"], "b"),
            (#"{"a":{"cents":1}}"#, #"{"b":{"cents":0}}"#, ["a"], "b"),
            (#"{"a":"2030-01-02T00:00:00Z"}"#, #"{"b":"0001-01-01T00:00:00Z"}"#, ["a"], "b"),
            (#"{"a":"text"}"#, #"{"b":"0001-01-01T00:00:00Z"}"#, ["a"], nil),
        ])
    func lost(recorded: String, decoded: String, paths: [String], renamed: String?) {
        let lost = LostMembers(recorded: Array(recorded.utf8), decoded: Array(decoded.utf8))
        #expect(lost?.paths ?? [] == paths && lost?.renamed?.to == renamed)
    }

    @Test(
        "an object keeps the lost members of its state, and those of the nested values that a method has not changed",
        arguments: [
            (#"{"a":1,"n":1,"x":{"b":2}}"#, #"{"n":1,"x":{}}"#, #"{"n":2,"x":{}}"#, #"{"a":1,"n":2,"x":{"b":2}}"#),
            (#"{"x":{"admin":true,"id":1}}"#, #"{"x":{"id":1}}"#, #"{"x":{"id":2}}"#, #"{"x":{"id":2}}"#),
            (
                #"[{"a":1,"id":1},{"a":2,"id":2}]"#, #"[{"id":1},{"id":2}]"#, #"[{"id":2},{"id":3},{"id":2}]"#,
                #"[{"a":2,"id":2},{"id":3},{"id":2}]"#
            ),
        ])
    func kept(recorded: String, decoded: String, changed: String, expected: String) throws {
        func json(_ text: String) throws -> JSONText { try JSONText(parsing: Array(text.utf8)) }
        let kept = KeptMembers(recorded: try json(recorded), decoded: try json(decoded))
        #expect(kept.added(to: try json(changed)) == (try json(expected)))
    }
}
