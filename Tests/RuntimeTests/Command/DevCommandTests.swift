import FlotillaIO
import FlotillaValues
import Testing

@testable import FlotillaCommands
@testable import FlotillaNode

@Suite("flotilla dev")
struct DevCommandTests {
    private func configuration(_ words: String...) throws -> NodeConfiguration {
        try DevCommand.configuration(try #require(try DevCommand.description.parse(words)))
    }

    @Test("without options it bootstraps a node with data on disk, at the address that the other commands use")
    func defaults() throws {
        let node = try configuration()
        #expect(node.founds && node.http == "127.0.0.1:8001" && node.data == .directory(".flotilla-dev"))
        #expect(try configuration("--memory").data == .memory)
        #expect(try configuration("--clients", "127.0.0.1:9001").clients == "127.0.0.1:9001")
    }

    @Test("it refuses to listen beyond loopback", arguments: ["--http", "--listen", "--clients"])
    func loopback(option: String) {
        let error = #expect(throws: UsageError.self) { try configuration(option, "0.0.0.0:1") }
        #expect(error?.message.contains("use 'flotilla node run'") == true)
    }

    @Test("when a port is taken, the error names the options that choose another")
    func portTaken() {
        let error = DevCommand.advising(NodeError(.listenFailed, "cannot listen on 127.0.0.1:8001"))
        #expect(error.message.hasPrefix("cannot listen on") && error.message.contains("--http and --listen"))
        #expect(DevCommand.advising(NodeError(.dataUnusable, "locked")).message == "locked")
    }

    @Test("a user's own executable is greeted with its own name and workflows")
    func greeting() {
        let text = DevCommand.greeting(
            http: "127.0.0.1:9", data: .memory, workflows: ["checkout"], sample: nil, program: "./shop")
        #expect(text.contains("http://127.0.0.1:9/"))
        #expect(text.contains("  ./shop workflow start checkout --input JSON --http 127.0.0.1:9\n"))
    }
}
