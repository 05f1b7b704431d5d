import Foundation
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

/// FLOTILLA_RUNS=100000 looks at as many, and prints how long the pages take.
@Suite("The dashboard's pages of runs", .enabled(if: Browser.path != nil, Browser.missing), .timeLimit(.minutes(10)))
struct PageTests {
    private static let wanted = ProcessInfo.processInfo.environment["FLOTILLA_RUNS"].flatMap { Int($0) }
    private static let clients = 32
    /// Runs on a page.
    private static let size = 50
    /// More of them show nothing new.
    private static let pagesMax = 20

    /// Goes to the next page, and says after how many milliseconds it was there.
    private static let turn = """
        new Promise((done) => {
          const row = () => document.querySelector("tbody tr")?.dataset.key;
          const [start, former] = [performance.now(), row()];
          const look = () => row() && row() !== former ? done((performance.now() - start).toFixed()) : setTimeout(look);
          [...document.querySelectorAll(".further a")].pop().click();
          look();
        })
        """

    private func start(_ count: Int, on desk: CommandDesk) async throws {
        let apis = await desk.cluster.running()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for client in 0..<Self.clients {
                group.addTask {
                    for number in stride(from: client, to: count, by: Self.clients) {
                        let api = apis[number % apis.count]
                        let answer = try await api.start(type: "sample_words", id: "run-\(number)", input: "[]")
                        // The second answer where the first one was lost.
                        #expect([200, 201].contains(answer.status), "\(answer.text)")
                    }
                }
            }
            try await group.waitForAll()
        }
    }

    @Test("whoever goes from page to page sees each run once")
    func turns() async throws {
        let count = Self.wanted ?? 2 * Self.size + 7
        try await CommandDesk.with("runs") { desk in
            try await start(count, on: desk)
            try await Browser.with(desk.directory) { browser in
                try await browser.open("http://\(await desk.cluster.api(1).address)/#/runs")
                let rows = "document.querySelectorAll('tbody tr').length === \(min(count, Self.size))"
                try await browser.wait(for: rows)
                // Without what the browser itself takes to start.
                try await browser.evaluate("document.body.id = 'former'; location.reload()")
                try await browser.wait(for: "document.body.id === '' && \(rows)")
                let first = try await browser.evaluate("performance.now().toFixed()").text ?? ""
                var (seen, times) = (Set<String>(), [String]())
                let pages = min(Self.pagesMax, (count + Self.size - 1) / Self.size)
                for page in 1...pages {
                    let names = "[...document.querySelectorAll('tbody .id')].map((link) => link.textContent)"
                    seen.formUnion(try await browser.evaluate(names).items.compactMap(\.text))
                    #expect(seen.count == min(count, page * Self.size))
                    if page < pages { times.append(try await browser.evaluate(Self.turn).text ?? "") }
                }
                if Self.wanted != nil {
                    print(
                        "first data of \(count) runs after \(first) ms, next pages after \(times.joined(separator: ", ")) ms"
                    )
                }
            }
        }
    }
}
