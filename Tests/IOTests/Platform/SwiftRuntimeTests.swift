import Testing

@testable import FlotillaIO

@Suite struct SwiftRuntimeTests {
    private typealias Observations = SwiftRuntimeProbe.Observations

    @Test("this toolchain's runtime behaves as the engine assumes")
    func thisRuntime() {
        #expect(SwiftRuntime.fault == nil)
    }

    @Test("each way in which another runtime could differ is named")
    func otherRuntimes() async throws {
        let seen = try await onThread("probe") { SwiftRuntimeProbe.observe() }
        let parent = try #require(seen.parent).taskID
        let changes: [(String, (inout Observations) -> Void)] = [
            ("not the task objects", { $0.child = nil }),
            ("does not identify its task", { $0.child?.taskID = parent }),
            ("does not identify its task", { $0.resumedParent?.taskID = "another" }),
            ("starts or wakes", { $0.child?.enqueuedBy = nil }),
            ("starts or wakes", { $0.resumedParent?.enqueuedBy = nil }),
            ("cancellation", { $0.child?.isCancelled = false }),
            ("cancellation", { $0.resumedParent?.isCancelled = true }),
            ("identity", { $0.keepsErrorIdentity = false }),
        ]
        #expect(seen.brokenAssumption == nil)
        for (reason, change) in changes {
            var other = seen
            change(&other)
            #expect(other.brokenAssumption?.contains(reason) == true, "\(reason)")
        }
    }
}
