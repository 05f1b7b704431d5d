import FlotillaIO
import Foundation
import Testing

@Suite("A process's arguments")
struct ProcessArgumentsTests {
    @Test("a secret among them is not shown any more, and the others are")
    func hiding() async {
        await #expect(processExitsWith: .success) {
            let path = "/proc/self/cmdline"
            let before = try Data(contentsOf: URL(fileURLWithPath: path))
            let word = String(decoding: before.prefix { $0 != 0 }, as: UTF8.self)
            ProcessArguments.hide(word)
            let after = try Data(contentsOf: URL(fileURLWithPath: path))
            let stars = Data(repeating: UInt8(ascii: "*"), count: word.utf8.count)
            guard !word.isEmpty, after.count == before.count, after.starts(with: stars) else { exit(1) }
            // Whoever asks for nothing to be hidden changes nothing.
            ProcessArguments.hide("")
            guard try Data(contentsOf: URL(fileURLWithPath: path)) == after else { exit(1) }
        }
    }
}
