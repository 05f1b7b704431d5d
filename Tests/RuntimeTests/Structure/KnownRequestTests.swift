import Foundation
import Testing

@testable import FlotillaRouting

/// A missing request works on three nodes, and fails only where its cluster is on other nodes.
@Suite("The requests that a node answers")
struct KnownRequestTests {
    @Test("every request about a run is among them")
    func complete() throws {
        let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent(
            "../../../Sources/Runtime"
        ).standardized
        var declared: Set<String> = []
        for path in try FileManager.default.subpathsOfDirectory(atPath: root.path) where path.hasSuffix(".swift") {
            let text = try String(contentsOf: root.appendingPathComponent(path), encoding: .utf8)
            for line in text.utf8.split(separator: 10)
            where line.reversed().starts(with: ": RunRequest {".utf8.reversed()) {
                if let match = Substring(line).firstMatch(of: /struct (\w+):/) { declared.insert(String(match.1)) }
            }
        }
        try #require(declared.contains("DescribeRun"))
        #expect(declared.subtracting(KnownRequests.all.runs.values.map { "\($0)" }) == [])
    }
}
