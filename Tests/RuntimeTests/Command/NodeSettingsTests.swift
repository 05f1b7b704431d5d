import FlotillaAPI
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import Glibc
import Testing

@testable import FlotillaCommands
@testable import FlotillaJobs
@testable import FlotillaNode

@Suite("Settings of flotilla node run")
struct NodeSettingsTests {
    private func configuration(
        _ words: [String], file: [UInt8], environment: [String: String] = [:]
    ) throws -> NodeConfiguration {
        let path = "/tmp/flotilla-settings-\(getpid())-\(UInt64.random(in: 0 ... .max))"
        let stream = try #require(fopen(path, "w"))
        defer { unlink(path) }
        fwrite(file, 1, file.count, stream)
        fclose(stream)
        let options = try #require(try NodeRunCommand.description.parse(["--config", path] + words))
        return try NodeRunCommand.configuration(try NodeSettings.complete(options) { environment[$0] })
    }

    @Test("a file says what the command line and variables don't")
    func file() throws {
        let text = "id = 3\nlisten = a:1\nhttp = a:2\ndata = /d\nbootstrap = true\nmax-workflows = 40\n"
        let configuration = try configuration(
            ["--listen", "c:1"], file: Array(text.utf8),
            environment: ["FLOTILLA_DATA": "/e", "FLOTILLA_HTTP": "http://other:1", "FLOTILLA_NODE_HTTP": "b:2"])
        #expect(configuration.id.rawValue == 3)
        #expect(configuration.listen == "c:1")
        #expect(configuration.http == "b:2")
        #expect(configuration.data == .directory("/e"))
        #expect(configuration.founds)
        #expect(configuration.executionClusterPolicy?.maximumWorkflowsPerCluster == 40)
    }

    @Test("an option's former name works in a file and in a variable, and its current name overrides it")
    func formerNames() throws {
        let file = Array("id = 1\nlisten = a:1\nmemory = true\njobs-at-once = 7\nlabel = zone=b\n".utf8)
        let former = try configuration([], file: file, environment: ["FLOTILLA_JOBS_AT_ONCE_EACH": "3"])
        #expect(former.jobs.atOnce == 7 && former.jobs.atOnceEach == 3 && former.labels == ["zone": "b"])
        let both = ["FLOTILLA_JOBS_AT_ONCE": "8", "FLOTILLA_JOBS_CONCURRENCY": "9"]
        #expect(try configuration([], file: file, environment: both).jobs.atOnce == 9)
        #expect(throws: UsageError.self) { try configuration([], file: file + Array("labels = a=b\n".utf8)) }
    }

    @Test("a file is read as other systems save it, with a mark at its beginning or in UTF-16")
    func encodings() throws {
        let text = "id = 3\r\nlisten = a:1\r\nmemory = true\r\n"
        let wide: [UInt8] = [0xFF, 0xFE] + Array(text.utf8).flatMap { [$0, 0] }
        for bytes in [[0xEF, 0xBB, 0xBF] + Array(text.utf8), wide] {
            #expect(try configuration([], file: bytes).listen == "a:1")
        }
    }

    @Test("a file that isn't there, that isn't text, or that names another is refused")
    func refused() throws {
        let options = try #require(try NodeRunCommand.description.parse([]))
        #expect(throws: UsageError.self) {
            try NodeSettings.complete(options) { $0 == "FLOTILLA_CONFIG" ? "/nowhere/node.conf" : nil }
        }
        #expect(throws: UsageError.self) { try configuration([], file: [0x69, 0x64, 0xC3]) }
        #expect(throws: UsageError.self) { try configuration([], file: Array("config = /other".utf8)) }
    }

    @Test("each option has a variable of its own, and none has the one that says which node commands ask")
    func variables() {
        let variables = NodeRunCommand.description.options.flatMap(\.names).map(NodeSettings.variable(of:))
        #expect(Set(variables).count == variables.count)
        #expect(!variables.contains(APIClient.environmentName))
        #expect(variables.contains("FLOTILLA_KEEP_FINISHED"))
    }
}
