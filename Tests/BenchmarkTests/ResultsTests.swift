import Foundation
import Testing

@testable import FlotillaBenchmarks

@Suite struct ResultsTests {
    private static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent(
        "../.."
    )
    .standardized

    @Test("the page on figures says of the goals what the stored report says, met or not")
    func readme() throws {
        let path = Self.root.appendingPathComponent("Benchmarks/Results/report.json").path
        let reports = try Report.all(in: path)
        let readme = try readText(Self.root.appendingPathComponent("Benchmarks/README.md").path)
        let isSame = readme.contains(Goals.text(reports))
        #expect(isSame, "put into Benchmarks/README.md what 'flotilla-bench goals \(path)' prints")
        let areComplete = reports.allSatisfy { $0.isComplete }
        #expect(areComplete)
    }
}
