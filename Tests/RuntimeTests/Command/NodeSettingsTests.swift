import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaServices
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

    private func configuration(_ line: String) throws -> NodeConfiguration {
        try configuration(
            line.split(separator: " ").map(String.init), file: Array("id=1\nlisten=a:1\nmemory=true".utf8))
    }

    @Test("failure detection follows the election timeout and the heartbeat interval")
    func consensus() throws {
        let fast = "--election-timeout 150ms --heartbeat-interval 50ms"
        for (line, preset) in [("", GroupSettings()), (fast, .fastElections)] {
            let groups = try configuration(line).groups
            #expect(groups.tickInterval == preset.tickInterval && groups.electionTicks == preset.electionTicks)
            #expect(groups.failureTimeout == preset.failureTimeout)
        }
        let slow = try configuration("--election-timeout 5s --heartbeat-interval 300ms")
        #expect(slow.groups.electionTicks == 17 && slow.groups.failureTimeout == .milliseconds(1_500))
        #expect(slow.executorFailureTimeout == .seconds(5))
        let groups = try configuration("--snapshot-threshold 50 --compress-snapshots").groups
        #expect(groups.snapshotThreshold == 50 && groups.snapshotFiles.isCompressed)
    }

    @Test("the settings of services have defaults and options")
    func services() throws {
        let usual = try configuration("").services
        #expect(usual.reconciliationInterval == .seconds(300) && usual.blueprintTimeout == .seconds(120))
        let set = try configuration(
            "--services-allocation bin-pack --services-reconcile-interval 9s --services-blueprint-timeout 3s"
        ).services
        #expect(set.reconciliationInterval == .seconds(9) && set.blueprintTimeout == .seconds(3))
        #expect(usual.allocation == .roundRobin && set.allocation == .binPack)
    }

    @Test(
        "settings that cannot work are refused",
        arguments: [
            "--election-timeout 150ms", "--heartbeat-interval 0s", "--election-timeout 1000", "--snapshot-threshold 0",
            "--heartbeat-interval 300ms --executor-timeout 300ms", "--services-allocation best",
            "--services-reconcile-interval 0s",
        ])
    func unworkable(line: String) {
        #expect(throws: UsageError.self) { try configuration(line) }
    }

    @Test("a file of payload keys may have Windows line endings")
    func keysWithCRLF() throws {
        _ = try PayloadOptions.codec(keys: "# keys\r\nk1 \(String(repeating: "a", count: 64))\r\n")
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
