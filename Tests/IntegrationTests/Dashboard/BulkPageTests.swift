import Foundation
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

/// FLOTILLA_PICTURES=DIRECTORY keeps a picture of each page.
@Suite(
    "The dashboard's search and bulk operations", .enabled(if: Browser.path != nil, Browser.missing),
    .timeLimit(.minutes(4)))
struct BulkPageTests {
    private static let rows = "[...document.querySelectorAll('tbody .id')].map((link) => link.textContent).join()"

    private func look(_ browser: Browser, _ name: String) async throws {
        for width: Int64 in [360, 1_280] {
            try await browser.show(width: width, height: width == 360 ? 1_000 : 560, isDark: width == 360)
            #expect(try await browser.evaluate("document.documentElement.scrollWidth > innerWidth") == false, "\(name)")
            guard let directory = ProcessInfo.processInfo.environment["FLOTILLA_PICTURES"] else { continue }
            try await browser.picture().write(to: URL(filePath: "\(directory)/\(name)-\(width).png"))
        }
    }

    /// Changes the responses of the node whose address matches a pattern, as `answer`.
    private func amend(_ browser: Browser, _ pattern: String, _ change: String) async throws {
        try await browser.evaluate(
            """
            { const ask = fetch; window.fetch = async (address, options) => {
              const response = await ask(address, options);
              if (!\(pattern).test(address)) return response;
              const answer = await response.json(); \(change); return Response.json(answer); } } 0
            """)
    }

    @Test("each of the further filters narrows the list and the bulk operations, and stays in the address")
    func moreFilters() async throws {
        try await CommandDesk.with("more-filters") { desk in
            for size in ["9", "10"] {
                try await desk.flotilla(
                    "workflow", "start", "sample_words", "--id", "size-\(size)", "--input", #"["signal"]"#,
                    "--attributes", "size=\(size)")
            }
            let address = await desk.cluster.api(1).address
            try await Browser.with(desk.directory) { browser in
                try await browser.open("http://\(address)/#/runs")
                try await browser.wait(says: "More filters")
                #expect(try await browser.evaluate("document.querySelector('.filters details').open") == false)
                let cases: [(String, String, String)] = [
                    ("finishedFrom", "2001-01-01T00:00", ""), ("finishedBefore", "2101-01-01T00:00", ""),
                    ("parent", "other", ""), ("version", "99", ""), ("queueKey", "acme", ""),
                    ("attributePrefix", "size=1", "size-10"), ("attributeFrom", "size=10", "size-10"),
                    ("attributeBefore", "size=10", "size-9"),
                ]
                for (name, value, found) in cases {
                    try await browser.evaluate("location.hash = '#/runs'")
                    try await browser.wait(for: "\(Self.rows) === 'size-10,size-9'")
                    try await enter(browser, name, value)
                    try await browser.wait(says: "More filters (1 set)")
                    try await browser.wait(for: "\(Self.rows) === '\(found)' && location.hash.includes('\(name)=')")
                }
                try await enter(browser, "attributeFrom", "size")
                #expect(try await browser.evaluate("location.hash.includes('attributeFrom')") == false)
                try await look(browser, "more-filters")
                try await browser.press("Pause")
                try await browser.wait(says: "Pause 1 run")
                #expect(await browser.complaints.isEmpty)
            }
        }
    }

    private func enter(_ browser: Browser, _ name: String, _ value: String) async throws {
        try await browser.evaluate(
            """
            { const field = document.querySelector('.filters [name=\(name)]');
              field.value = \(quoted(value)); field.dispatchEvent(new Event('change')) }
            """)
    }

    @Test("runs are searched, and a selection or all matches are changed after the count was shown")
    func searchAndAct() async throws {
        try await CommandDesk.with("bulk-pages") { desk in
            for id in ["import-1", "import-2", "import-3", "order-1"] { try await desk.start(id, ["signal"]) }
            try await desk.flotilla(
                "schedule", "create", "nightly", "sample_words", "--cron", "30 2 * * *", "--input", "[]")
            let address = await desk.cluster.api(1).address
            try await Browser.with(desk.directory) { browser in
                try await browser.open("http://\(address)/#/runs")
                try await browser.wait(for: "\(Self.rows) === 'order-1,import-3,import-2,import-1'")
                try await browser.evaluate("document.querySelector('[name=internal]').click()")
                try await browser.wait(says: "$schedule/nightly")
                try await browser.evaluate("history.back()")
                try await browser.wait(for: "!document.querySelector('[name=internal]').checked")
                try await browser.evaluate(
                    "{ const box = document.querySelector('[type=search]'); box.value = 'import'; "
                        + "box.dispatchEvent(new Event('change')) }")
                try await browser.wait(for: "\(Self.rows) === 'import-3,import-2,import-1'")

                try await browser.evaluate("document.querySelector('tbody input').click()")
                try await browser.wait(says: "1 selected")
                try await browser.press("Pause")
                try await browser.press("Pause 1 run")
                try await browser.wait(says: "The operation has started.")
                try await browser.press("Close")
                try await browser.wait(says: "1 paused")
                try await browser.wait(says: "All matches")
                try await amend(
                    browser, #"/workflows\?/"#,
                    "answer.workflows[1].queue = { name: 'imports', key: 'acme', reason: 'its key has 3 of 3 runs' }")
                try await browser.wait(says: "its key has 3 of 3 runs")
                try await look(browser, "runs")

                try await browser.press("Terminate")
                try await browser.fill("rate", "1")
                try await look(browser, "confirmation")
                try await browser.press("Terminate 3 runs")
                try await browser.wait(says: "The operation has started.")
                try await browser.evaluate("document.querySelector('dialog a').click()")
                try await browser.wait(says: "Terminate workflows")
                try await look(browser, "operation")
                try await browser.wait(says: "3 of 3 done")
                try await browser.open("http://\(address)/#/bulk")
                try await browser.wait(says: "Pause workflows")
                try await look(browser, "operations")
                #expect(try await desk.cluster.api(1).describe("order-1")?.status == "running")

                try await amend(
                    browser, "/order-1$/",
                    """
                    answer.queue = { name: 'imports', key: 'acme', reason: 'it is full' };
                    answer.progress = ['lost', 'busy'].map((name) => ({ name, occurrence: 0, attempt: 1, value: { workerName: 'w' } }));
                    answer.failedSteps = [{ name: 'lost', occurrence: 0, attempts: 1 }]
                    """)
                try await browser.evaluate("location.hash = '#/run/order-1'")
                try await browser.wait(says: "queue imports: it is full")
                try await browser.wait(says: "worker w runs 'busy'")
                #expect(try await browser.evaluate("document.body.innerText.includes(\"runs 'lost'\")") == false)
                #expect(await browser.complaints.isEmpty)
            }
        }
    }
}
