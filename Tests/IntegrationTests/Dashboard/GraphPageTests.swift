import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

@Suite(
    "The dashboard's drawing of a graph", .enabled(if: Browser.path != nil, Browser.missing), .timeLimit(.minutes(4)))
struct GraphPageTests {
    /// Draws 400 tasks that no node would send, and returns what is wrong with the result.
    private static let hostile = """
        Promise.all([import("/dashboard/graph.js"), import("/dashboard/dom.js")]).then(([{ drawGraph }, { show }]) => {
          const names = ["__proto__", "constructor", "<img src=x onerror=alert(1)>", "W".repeat(5000), "\\u202eabc", ""];
          while (names.length < 400) names.push(`task ${names.length}`);
          const statuses = ["done", "toString", "<u>new</u>", undefined, "failed"];
          const tasks = names.map((name, index) => ({
            name, status: statuses[index % 5], reason: name, after: index ? [names[index >> 1], names[(index * 7) % 11 % index], "nobody"] : [],
          }));
          const parent = document.querySelector("main").appendChild(document.createElement("div"));
          show(parent, drawGraph({ tasks }));
          const items = [...parent.querySelectorAll(".graph li")];
          const boxes = new Map(items.map((item) => [item.firstChild.textContent, item.getBoundingClientRect()]));
          const overlap = (a, b) => a !== b && a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
          return Object.entries({
            count: boxes.size !== 400,
            markup: parent.querySelector("img, u"),
            overlap: [...boxes.values()].some((a) => [...boxes.values()].some((b) => overlap(a, b))),
            order: tasks.some((task) => task.after.some((name) => boxes.get(name)?.right >= boxes.get(task.name).left)),
            width: document.documentElement.scrollWidth > innerWidth,
          }).filter(([, isWrong]) => isWrong).map(([name]) => name).join();
        })
        """

    @Test("a graph's run shows its tasks and edges, whatever their number, names and statuses")
    func drawing() async throws {
        let graph =
            #"{"tasks": {"fetch": {}, "resize": {"after": ["fetch"]}, "store": {"after": ["fetch", "resize"]}}}"#
        try await CommandDesk.with("graph", files: ["graph.json": graph]) { desk in
            try await desk.flotilla("graph", "run", "\(desk.directory)/graph.json", "--id", "drawn", "--detach")
            try await Browser.with(desk.directory) { browser in
                try await browser.show(width: 360, isDark: true)
                try await browser.open("http://\(await desk.cluster.api(1).address)/#/run/drawn")
                try await browser.wait(says: "2 waiting")
                let names = "[...document.querySelectorAll('.graph bdi')].map((name) => name.textContent).join()"
                #expect(try await browser.evaluate(names) == "fetch,resize,store")
                #expect(try await browser.evaluate("document.querySelectorAll('.graph > div > svg path').length") == 2)
                #expect(try await browser.evaluate(Self.hostile) == "")
                #expect(await browser.complaints.isEmpty)
            }
        }
    }
}
