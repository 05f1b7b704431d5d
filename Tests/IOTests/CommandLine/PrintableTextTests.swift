import Foundation
import Testing

@testable import FlotillaIO

@Suite("Text from outside in a terminal")
struct PrintableTextTests {
    private let hostile = "a\u{1B}]52;c;aGk=\u{07}\u{9B}2J\r\u{7F}\u{202E}b"

    @Test("no control character reaches the terminal, and lines, tabs and letters stay")
    func escapes() {
        #expect(hostile.escapedForTerminals == #"a\u001b]52;c;aGk=\u0007\u009b2J\u000d\u007f\u202eb"#)
        #expect("é\t日本\n".escapedForTerminals == "é\t日本\n")
    }

    @Test("JSON output has the same value after it is escaped")
    func json() throws {
        let printed = String(decoding: try JSONEncoder().encode([hostile]), as: UTF8.self).escapedForTerminals
        #expect(try JSONDecoder().decode([String].self, from: Data(printed.utf8)) == [hostile])
    }

    @Test("a cell cannot add a row to its table")
    func table() {
        var table = TextTable(["ID", "STATUS"])
        table.add(["a\nb  completed", "failed"])
        #expect(table.text.split(separator: "\n").count == 2)
    }
}
