package import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// The target of a move on the command line and in a request's body.

extension WorkflowTarget {
    package static let members: [String: Schema] = ["version?": .count(Int(UInt32.max)), "build?": .text]
    package static let options: [CommandDescription.Option] = [
        .value("to-version", "N", "the new version"), .value("to-build", "BUILD", "the build to pin the workflow to"),
    ]

    package init(_ body: JSONObject) throws(Problem) {
        self.init(version: try body.version("version"), build: try body.string("build"))
    }

    package static func body(_ options: ParsedOptions) throws -> [String: JSONValue] {
        var body: [String: JSONValue] = [:]
        body["version"] = try options.number("to-version", in: 1...Int64(UInt32.max)).map(JSONValue.integer)
        body["build"] = options.string("to-build").map(JSONValue.string)
        guard !body.isEmpty else { throw options.fail("specify --to-version, --to-build or both") }
        return body
    }
}
