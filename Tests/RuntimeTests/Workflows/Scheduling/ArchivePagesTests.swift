import FlotillaIO
import FlotillaRuns
import FlotillaValues
import Testing

@testable import FlotillaWorkflows

@Suite struct ArchivePagesTests {
    @Test(
        "a branch gets its record from the page that another one reads, or else reads the next",
        arguments: [UInt64(2), 9])
    func sharedRead(number: UInt64) async {
        let series = ByteText("fetch")
        var pages = ArchivePages()
        let readers = [pages.beginRead(of: series), pages.beginRead(of: series)]
        #expect(readers == [true, false])
        let record = await withUnsafeContinuation { waiter in
            pages.add(waiter, for: number, of: series)
            let page = (0..<4).map { CheckpointRecord(sequence: $0, value: [], recordedAt: 0) }
            for (waiter, record) in pages.endRead(page, of: series) { waiter.resume(returning: record) }
        }
        let isFree = pages.beginRead(of: series)
        #expect(record?.sequence == (number == 2 ? 2 : nil))
        #expect(isFree == (number == 2))
    }
}
