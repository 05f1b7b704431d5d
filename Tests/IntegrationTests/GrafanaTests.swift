import Flotilla
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

/// docs/grafana.json, which people import.
@Suite("The dashboard for Grafana", .timeLimit(.minutes(2)))
struct GrafanaTests {
    @Test("it shows no metric that nodes do not have")
    func metrics() async throws {
        let board = try JSONDocument.read(try readText("docs/grafana.json"))
        let expressions = (board["panels"]?.items ?? []).flatMap { $0["targets"]?.items ?? [] }.compactMap {
            $0["expr"]?.text
        }
        let shown = Set(expressions.flatMap { $0.matches(of: /flotilla_[a-z_]+/).map { String($0.0) } })
        #expect(shown.count > 20)
        try await CommandDesk.with("grafana") { desk in
            let api = await desk.cluster.api(1)
            let page = String(decoding: try await api.get("/metrics").body, as: UTF8.self)
            let known = Set(page.matches(of: /(?m)^flotilla_[a-z_]+/).map { String($0.0) })
            // Only nodes with certificates have the last.
            #expect(shown.subtracting(known) == ["flotilla_certificate_seconds"])
        }
    }
}
