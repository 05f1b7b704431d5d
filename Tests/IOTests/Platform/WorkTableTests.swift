import Foundation
import Glibc
import Testing

@testable import FlotillaIO

@Suite("What a process is at work on") struct WorkTableTests {
    private func withFile(_ body: (String) throws -> Void) rethrows {
        let path = NSTemporaryDirectory() + "work-\(UUID().uuidString)"
        defer { unlink(path) }
        try body(path)
    }

    private func read(_ path: String) -> [String] {
        WorkTable.renew(path).former.map { String(decoding: $0, as: UTF8.self) }
    }

    @Test(
        "whoever comes next finds what was at work, and not what waited or has ended",
        arguments: [true, false])
    func names(isMapped: Bool) throws {
        try withFile { path in
            let table = try #require(WorkTable.renew(path, isMapped: isMapped).table)
            let slots = try ["one", "two", "three"].map { try #require(table.slot(for: Array($0.utf8))) }
            for slot in slots { slot.enter() }
            slots[0].enter()
            slots[0].leave()
            slots[1].leave()
            do {
                let ended = try #require(table.slot(for: Array("four".utf8)))
                ended.enter()
            }
            // The file is what the kernel keeps of it, as after a kill.
            #expect(read(path) == ["one", "three"])
            #expect(read(path).isEmpty, "it is told once")
        }
    }

    @Test("an end in order leaves nothing, and neither does a file that is none", arguments: [true, false])
    func nothing(isMapped: Bool) throws {
        try withFile { path in
            let table = try #require(WorkTable.renew(path, isMapped: isMapped).table)
            let slot = try #require(table.slot(for: [1]))
            slot.enter()
            table.close()
            #expect(read(path).isEmpty)
            try Data(repeating: 0xFF, count: 5_000_000).write(to: URL(fileURLWithPath: path))
            #expect(read(path).isEmpty)
            try Data().write(to: URL(fileURLWithPath: path))
            #expect(read(path).isEmpty)
        }
        #expect(WorkTable.renew("/nowhere/work").table == nil)
    }

    @Test("a place that is given back is used again, and what does not fit is left out")
    func places() throws {
        let table = try #require(WorkTable())
        for _ in 0..<3 {
            var slots: [WorkTable.Slot] = []
            while let slot = table.slot(for: [UInt8](repeating: 7, count: WorkTable.nameBytesMax)) {
                slot.enter()
                slots.append(slot)
            }
            #expect(slots.count == 16_384 && table.names.count == slots.count)
        }
        #expect(table.names.isEmpty)
    }
}
