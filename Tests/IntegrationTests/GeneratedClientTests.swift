import Flotilla
import Glibc
import Testing

@testable import FlotillaBenchmarks

/// Clients that other people's generators make of what a node says of its API.
@Suite("Generated clients", .timeLimit(.minutes(4)))
struct GeneratedClientTests {
    private static let tools = ".build/generators/bin"
    private static let go: String? = ["/usr/bin/go", "/usr/local/go/bin/go"].first { access($0, X_OK) == 0 }
    private static func has(_ tool: String) -> Bool { access("\(tools)/\(tool)", X_OK) == 0 }

    private static let python = """
        import sys
        from flotilla_client import Client
        from flotilla_client.api.default import await_result, start_run
        from flotilla_client.models import StartRunBody

        client = Client(base_url=sys.argv[1], timeout=60)
        start = StartRunBody(type_="sample_words", id="by-python", input_=["step:hello"])
        run = start_run.sync(client=client, body=start)
        result = await_result.sync(run.id, client=client, wait="30s")
        print(run.id, result.status, result.output)
        """

    private static let program = """
        package main

        import (
            "context"
            "fmt"
            "os"

            "example.com/client/flotilla"
        )

        func main() {
            configuration := flotilla.NewConfiguration()
            configuration.Servers = flotilla.ServerConfigurations{{URL: os.Args[1]}}
            api := flotilla.NewAPIClient(configuration).DefaultAPI
            start := flotilla.NewStartRunRequest("sample_words")
            start.SetId("by-go")
            start.SetInput([]string{"step:hello"})
            run, _, err := api.StartRun(context.Background()).StartRunRequest(*start).Execute()
            if err != nil {
                panic(err)
            }
            result, _, err := api.AwaitResult(context.Background(), run.Id).Wait("30s").Execute()
            if err != nil {
                panic(err)
            }
            fmt.Println(run.Id, result.Status, result.Output)
        }
        """

    /// - Returns: what a program writes, which has to succeed.
    private func run(
        _ desk: CommandDesk, _ path: String, _ arguments: [String], _ environment: [String: String] = [:]
    ) async throws -> String {
        let log = "\(desk.directory)/\(path.split(separator: "/").last ?? "")"
        let process = try ChildProcess(
            path: path, arguments: arguments, environment: environment.merging(["HOME": desk.directory]) { $1 },
            log: "\(log).out", errors: "\(log).err")
        let end = await process.wait(limit: CommandDesk.patience)
        let (said, errors) = (try readText("\(log).out"), try readText("\(log).err"))
        try #require(end == .exited(0), "\(path) \(arguments): \(said)\(errors)")
        return said
    }

    /// - Returns: a node's address, whose description is in the desk's directory.
    private func describe(_ desk: CommandDesk) async throws -> String {
        let api = await desk.cluster.api(1)
        try write(try await api.get("/openapi.json").text, to: "\(desk.directory)/openapi.json")
        return "http://\(api.address)"
    }

    @Test(
        "one in Python starts a workflow, and reads its result",
        .enabled(if: has("openapi-python-client"), "there is no generator here: scripts/generators"))
    func inPython() async throws {
        try await CommandDesk.with("generated", files: ["client.py": Self.python]) { desk in
            let (address, client) = (try await describe(desk), "\(desk.directory)/client")
            let said = try await run(
                desk, "\(Self.tools)/openapi-python-client",
                ["generate", "--path", "\(desk.directory)/openapi.json", "--output-path", client])
            #expect(!said.contains("Warning"), "\(said)")
            let result = try await run(
                desk, "\(Self.tools)/python", ["\(desk.directory)/client.py", address], ["PYTHONPATH": client])
            #expect(result == "by-python completed ['hello']\n")
        }
    }

    @Test(
        "one in Go starts a workflow, and reads its result",
        .enabled(
            if: has("openapi-generator-cli") && go != nil,
            "there is no generator, or no Go, here: scripts/generators, apt-get install golang-go"))
    func inGo() async throws {
        let go = try #require(Self.go)
        let files = ["go.mod": "module example.com/client\n\ngo 1.18\n", "main.go": Self.program]
        try await CommandDesk.with("generated", files: files) { desk in
            let address = try await describe(desk)
            _ = try await run(
                desk, "\(Self.tools)/openapi-generator-cli",
                [
                    "generate", "-i", "\(desk.directory)/openapi.json", "-g", "go", "-o", "\(desk.directory)/flotilla",
                    "--additional-properties", "packageName=flotilla,withGoMod=false", "--global-property",
                    "models,apis,supportingFiles,apiTests=false,modelTests=false,apiDocs=false,modelDocs=false",
                ])
            // It needs nothing but what comes with Go.
            let result = try await run(
                desk, "/bin/sh", ["-c", #"cd "$0" && exec "$@""#, desk.directory, go, "run", ".", address],
                ["GOPROXY": "off", "GOFLAGS": "-mod=mod"])
            #expect(result == "by-go completed [hello]\n")
        }
    }
}
