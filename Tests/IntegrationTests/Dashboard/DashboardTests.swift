import FlotillaIO
import Glibc
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

/// The dashboard as somebody sees it: in a browser, with nodes that are processes.
@Suite("The dashboard", .enabled(if: Browser.path != nil, Browser.missing), .timeLimit(.minutes(4)))
struct DashboardTests {
    /// What nobody may take for markup.
    private static let markup = "<img src=x onerror=alert(1)><u>bold</u>"

    private func withDesk(_ name: String, _ body: (CommandDesk, Browser) async throws -> Void) async throws {
        try await CommandDesk.with(name) { desk in
            try await Browser.with(desk.directory) { browser in try await body(desk, browser) }
        }
    }

    /// Starts a run of `sample_words`.
    private func start(_ desk: CommandDesk, _ id: String, _ words: [String]) async throws {
        let input = JSONValue.array(words.map(JSONValue.string)).canonicalBytes
        let answer = try await desk.cluster.api(1).start(
            type: "sample_words", id: id, input: String(decoding: input, as: UTF8.self))
        #expect(answer.status == 201, "\(answer.text)")
    }

    @Test("every page fits a telephone and a screen, takes no name for markup, and has nothing to complain about")
    func pages() async throws {
        try await withDesk("pages") { desk, browser in
            let blueprint = #"{"services": {"nowhere": {"labels": {"gpu": "yes"}}}}"#
            #expect(try await desk.run(["service", "apply", "-"], input: blueprint).code == .exited(0))
            try await start(desk, Self.markup, ["step:\(Self.markup)", "signal"])
            try await start(desk, "fails", [Self.markup])
            try await desk.flotilla(
                "schedule", "create", "nightly", "sample_words", "--cron", "30 2 * * *", "--input", "[]")
            try await desk.flotilla("object", "call", "counter", Self.markup, "add", "--input", "3")
            try await desk.wait("fails", says: "status       failed")
            let run = PercentEncoding.encode(Self.markup)
            let address = await desk.cluster.api(1).address
            for width: Int64 in [360, 1_280] {
                try await browser.show(width: width, isDark: width == 360)
                for (page, text) in [
                    ("", "unknown word '\(Self.markup)'"), ("", "it cannot be placed"),
                    ("runs?type=sample_words", Self.markup),
                    ("run/\(run)", "waits for signal 'word'"), ("run/fails", "unknown word '\(Self.markup)'"),
                    ("schedules", "30 2 * * *"), ("objects/counter/\(run)", "Latest keys of counter"),
                    ("jobs", "No jobs."), ("services", "degraded"),
                    ("services/nowhere", "it cannot be placed"),
                    ("workers", "No workers."), ("versions", "order_processing"),
                ] {
                    try await browser.open("http://\(address)/#/\(page)")
                    try await browser.wait(says: text)
                    let made = try await browser.evaluate("document.querySelectorAll('main img, main u').length")
                    #expect(made == 0, "\(page)")
                    let isTooWide = "document.documentElement.scrollWidth > innerWidth"
                    #expect(try await browser.evaluate(isTooWide) == false, "\(page) at \(width)")
                }
            }
            try await browser.open("http://\(address)/#/services/nowhere")
            try await browser.press("Pause")
            try await browser.press("Pause")
            try await browser.wait(says: "nowhere is paused.")
            #expect(await browser.complaints.isEmpty)
        }
    }

    @Test("a run goes on in the page while its node is killed, and then the node that is looked at")
    func kills() async throws {
        try await withDesk("kills") { desk, browser in
            try await start(desk, "moves", ["step:a", "signal", "step:b", "update"])
            try await desk.wait("moves", says: "signal")
            let owner = Int(try #require(try await desk.cluster.api(1).describe("moves")?.owner))
            let watched = owner % 3 + 1
            let address = await desk.cluster.api(watched).address
            try await browser.open("http://\(address)/#/run/moves")
            try await browser.wait(says: "waits for signal 'word'")
            await desk.cluster.kill(owner)
            let answer = try await desk.cluster.api(watched).post(
                "/v1/workflows/moves/signals/word", #"{"value":"hello"}"#, limit: CommandDesk.patience)
            #expect(answer.status == 204, "\(answer.text)")
            try await browser.wait(says: "took over")
            try await browser.wait(says: "waits for update")

            try await desk.cluster.spawn(owner)
            try await desk.cluster.waitUntilReady(owner)
            await desk.cluster.kill(watched)
            try await browser.wait(says: "Not updated since")
            let links = try await browser.evaluate("document.querySelectorAll('#notice a').length")
            #expect(links == 2)
            try await desk.cluster.spawn(watched)
            try await browser.wait(for: "document.querySelector('#notice').hidden")
            try await browser.wait(says: "waits for update")
        }
    }

    @Test("without a majority every page says so while its requests for runs still wait, and recovers by itself")
    func lostMajority() async throws {
        try await withDesk("majority") { desk, browser in
            try await start(desk, "waits", ["signal"])
            let address = await desk.cluster.api(1).address
            for node in [2, 3] { await desk.cluster.kill(node) }
            for page in ["", "runs", "run/waits"] {
                try await browser.open("about:blank")
                try await browser.wait(for: "location.href === 'about:blank'")
                try await browser.open("http://\(address)/#/\(page)")
                try await browser.wait(says: "The execution cluster has no quorum")
                #expect(try await browser.evaluate("document.querySelector('#notice').hidden") == true, "\(page)")
            }
            try await desk.cluster.spawn(2)
            try await browser.wait(says: "waits for signal 'word'")
            try await browser.wait(for: "!document.body.innerText.includes('no quorum')")
        }
    }

    @Test("a run is started, told, paused, resumed, forked and ended in the page, which says what came of it")
    func actions() async throws {
        try await withDesk("actions") { desk, browser in
            try await start(desk, "former", ["step:a", "signal", "step:b"])
            try await desk.flotilla("workflow", "signal", "former", "word", "--value", "\"told\"")
            let address = await desk.cluster.api(2).address
            try await browser.open("http://\(address)/#/runs?type=sample_words")
            try await browser.press("Start a run")
            // As the last run of the type has it.
            try await browser.wait(for: "document.querySelector('dialog [name=input]').value.includes('step:a')")
            try await browser.fill("input", "[\"step:a\"")
            try await browser.press("Start")
            try await browser.wait(says: "is not JSON")
            try await browser.fill("input", #"["step:a","signal","update"]"#)
            try await browser.fill("id", "made")
            try await browser.press("Start")
            try await browser.wait(says: "made runs.")
            try await browser.evaluate("document.querySelector('dialog a').click()")
            try await browser.wait(says: "waits for signal 'word'")
            try await browser.press("Pause")
            try await browser.fill("reason", "for a test")
            try await browser.press("Pause")
            try await browser.wait(says: "made is paused.")
            try await browser.press("Close")
            try await browser.press("Resume")
            try await browser.press("Resume")
            try await browser.wait(says: "made is running.")
            try await browser.press("Close")
            try await browser.press("Signal")
            try await browser.wait(for: "document.querySelector('dialog [name=value]').value === '\"told\"'")
            try await browser.press("Send")
            try await browser.wait(says: "'word' is recorded.")
            try await browser.press("Close")
            try await browser.wait(says: "waits for update")

            try await browser.evaluate("document.querySelector('.timeline details').open = true")
            try await browser.press("Fork from here")
            try await browser.fill("id", "forked")
            try await browser.press("Fork")
            try await browser.wait(says: "forked runs.")
            try await browser.press("Close")
            try await browser.press("Terminate")
            try await browser.press("Terminate")
            try await browser.wait(says: "made is terminated.")
            #expect(try await desk.cluster.api(1).describe("made")?.status == "terminated")
            #expect(try await desk.cluster.api(1).describe("forked")?.status == "running")
            #expect(await browser.complaints.isEmpty)
        }
    }

    @Test("whoever has a token that is not known is asked for another, and offered what its role may do")
    func tokens() async throws {
        let make = ["certs", "create-node", "--certs", "{}/certs"]
        try await CommandDesk.with(
            "signin", nodeArguments: ["--certs", "{}/certs", "--accept-plain"],
            preparations: [["certs", "create-ca", "--certs", "{}/certs"]]
                + (1...3).map { make + ["\($0)", "127.0.0.1"] }
        ) { desk in
            let certificates = "\(desk.directory)/certs"
            let made = try await desk.run(
                ["token", "create", "--role", "reader", "--name", "ann", "--certs", certificates])
            #expect(made.code == .exited(0), "\(made)")
            try await desk.start("seen", ["signal"])
            try await Browser.with(desk.directory) { browser in
                let address = await desk.cluster.api(1).address
                try await browser.open("https://\(address)/#/run/seen")
                try await browser.wait(says: "waits for signal 'word'")
                try await browser.wait(for: "document.querySelectorAll('main button').length > 3")
                try await browser.evaluate("sessionStorage.setItem('token', 'flt_unknown'); location.reload()")
                try await browser.wait(says: "Sign in with a token")
                try await browser.fill("token", String(made.output.prefix { !$0.isWhitespace }))
                try await browser.press("Sign in")
                try await browser.wait(says: "ann (reader)")
                try await browser.wait(says: "waits for signal 'word'")
                #expect(try await browser.evaluate("document.querySelectorAll('main button').length") == 0)
                try await browser.press("Sign out")
                try await browser.wait(for: "sessionStorage.length === 0 && document.querySelector('main button')")
            }
        }
    }
}
