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
            (#"{"a":"text"}"#, #"{"b":null}"#, ["a"], "b"),
        ])
    func lost(recorded: String, decoded: String, paths: [String], renamed: String?) {
        let lost = LostMembers(recorded: Array(recorded.utf8), decoded: Array(decoded.utf8))
        #expect(lost?.paths ?? [] == paths && lost?.renamed?.to == renamed)
    }

    @Test(
        "an object keeps lost members, unless its decoder has migrated them or a method has removed their place",
        arguments: [
            (#"{"a":1,"x":{"b":2}}"#, #"{"x":{}}"#, #"{"x":{"c":3}}"#, #"{"a":1,"x":{"b":2,"c":3}}"#),
            (#"{"x":{"b":2}}"#, #"{"x":{}}"#, #"{"x":null}"#, #"{"x":null}"#),
            (#"{"cents":100}"#, #"{"dollars":1}"#, #"{"dollars":2}"#, #"{"dollars":2}"#),
            (#"{"bonus":1,"total":1}"#, #"{"total":2}"#, #"{"total":2}"#, #"{"total":2}"#),
        ])
    func kept(recorded: String, decoded: String, changed: String, expected: String) throws {
        func json(_ text: String) throws -> JSONText { try JSONText(parsing: Array(text.utf8)) }
        let kept = KeptMembers(recorded: try json(recorded), decoded: try json(decoded))
        #expect(kept.added(to: try json(changed)) == (try json(expected)))
    }
}
