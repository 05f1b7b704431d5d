import FlotillaIO
import Foundation
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

/// FLOTILLA_DOCS=write takes the README's pictures anew, of orders whose node is killed on the way.
@Suite(
    "The dashboard's pictures", .timeLimit(.minutes(4)),
    .enabled(if: Browser.path != nil && ProcessInfo.processInfo.environment["FLOTILLA_DOCS"] == "write"))
struct PictureTests {
    private static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../..").standardized

    private func submit(_ orders: [Order], to desk: CommandDesk) async throws {
        for order in orders {
            var answer: NodeAPI.Answer?
            while answer == nil {
                answer = try? await desk.cluster.api(1).start(
                    type: "order_processing", id: order.id, input: order.json)
            }
            #expect(answer?.status == 201)
            try await Task.sleep(for: .milliseconds(45))
        }
    }

    /// An order that one node began and another one finished.
    private func moved(_ orders: [Order], _ api: NodeAPI) async throws -> String {
        for order in orders {
            let run = try await api.describe(order.id)
            if run?.status == "completed", Set(run?.steps?.map(\.epoch) ?? []).count > 1 { return order.id }
        }
        throw BenchError("no order was taken over")
    }

    @Test("they are the overview while orders come in, and an order that another node took over")
    func take() async throws {
        let orders = try Order.read(
            readText(Self.root.appendingPathComponent("Benchmarks/orders.jsonl").path), from: "orders.jsonl")
        try await CommandDesk.with("pictures") { desk in
            try await Browser.with(desk.directory) { browser in
                try await desk.start("refund-7781", ["step:ask", "signal"])
                try await desk.start("import-2231", ["step:read", "sleep:86400000"])
                try await desk.start("import-2230", ["step:read", "sort"])
                let api = await desk.cluster.api(1)
                try await browser.show(width: 1_200, height: 560)
                try await browser.open("http://\(api.address)/")
                async let submission: Void = submit(orders, to: desk)
                try await Task.sleep(for: .seconds(3))
                await desk.cluster.kill(3)
                try await Task.sleep(for: .seconds(9))
                try await write(browser.picture(), "overview")
                try await submission
                try await browser.show(width: 1_200, height: 670, isDark: true)
                try await browser.open("http://\(api.address)/#/run/\(try await moved(orders, api))")
                try await browser.wait(says: "took over")
                try await write(browser.picture(), "run")
            }
        }
    }

    private func write(_ picture: Data, _ name: String) throws {
        try picture.write(to: Self.root.appendingPathComponent("docs/dashboard-\(name).png"))
    }
}
