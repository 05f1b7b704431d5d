import Testing

@testable import FlotillaBenchmarks

@Suite("The sample executable", .timeLimit(.minutes(4)))
struct SampleExecutableTests {
    @Test("nodes with FLOTILLA_SAMPLES=false do not know the sample workflows")
    func withoutSamples() async throws {
        try await CommandDesk.with("no-samples", environment: ["FLOTILLA_SAMPLES": "false"]) { desk in
            let refusal = try await desk.refused("workflow", "start", "sample_words", "--input", "[]")
            #expect(refusal.contains("sample_words"), "\(refusal)")
        }
    }

    @Test("the word 'need' does not reveal whether a file exists unless the node allows it")
    func need() async throws {
        try await CommandDesk.with("need") { desk in
            for (id, path) in [("present", desk.directory), ("absent", "\(desk.directory)/nothing")] {
                try await desk.start(id, ["need:\(path)"])
                let failure = try await desk.refused("workflow", "result", id)
                #expect(failure.contains("requires FLOTILLA_SAMPLE_TRAPS"), "\(failure)")
            }
        }
    }
}
