/// An option's value as people type it where no shell removes the quotes: in a file or in a variable.
enum OptionValue {
    /// Opening and closing quotes, including those that word processors substitute.
    private static let quotes: [Character: Character] = ["\"": "\"", "'": "'", "“": "”", "‘": "’"]

    /// - Returns: nil if its quotes do not match, or if a list is in brackets.
    static func read(_ text: Substring, for option: CommandDescription.Option) -> String? {
        if option.isPath { return path(text) }
        guard option.isList else { return unquoted(text).map(String.init) }
        let list = unquoted(text) ?? text
        // An IPv6 address is in brackets too.
        let isAddress = list.dropFirst().prefix { $0 != "]" }.allSatisfy { $0.isHexDigit || $0 == ":" || $0 == "." }
        if list.first == "{" || list.first == "[" && list.last == "]" && !isAddress { return nil }
        var items: [String] = []
        for item in list.split(separator: ",", omittingEmptySubsequences: false) {
            let sides = (unquoted(item) ?? item).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let plain = sides.compactMap(unquoted)
            guard plain.count == sides.count else { return nil }
            items.append(plain.joined(separator: "="))
        }
        return items.joined(separator: ",")
    }

    private static func path(_ text: Substring) -> String? {
        // Earlier versions took paths literally. A node whose directory has quotes in its name must not start empty.
        guard FileStamp(String(text)) == nil else { return String(text) }
        guard let path = unquoted(text) else { return nil }
        guard path.hasPrefix("~/"), let home = Terminal.environment("HOME") else { return String(path) }
        return home + path.dropFirst()
    }

    private static func unquoted(_ text: Substring) -> Substring? {
        let text = trimmed(text)
        guard let closing = text.first.flatMap({ quotes[$0] }) else { return text }
        let inner = text.dropFirst().prefix { $0 != closing }
        return inner.count == text.count - 2 ? inner : nil
    }

    /// A # begins a comment at the start of a line and after a blank, unless it is quoted.
    static func withoutComment(_ line: Substring) -> Substring {
        var last: Character = " "
        var closing: Character?
        for index in line.indices {
            let character = line[index]
            if closing != nil {
                if character == closing { closing = nil }
            } else if character == "#", last.isWhitespace {
                return line[..<index]
            } else if let quote = quotes[character], trimmed(line[..<index]).last.map({ "=,".contains($0) }) == true {
                closing = quote
            }
            last = character
        }
        return line
    }

    static func trimmed(_ text: Substring) -> Substring {
        guard let last = text.lastIndex(where: { !$0.isWhitespace }) else { return "" }
        return text[...last].drop(while: \.isWhitespace)
    }
}

extension CommandDescription.Option {
    var isList: Bool { placeholder?.contains { $0 == "," } ?? false }

    fileprivate var isPath: Bool { ["FILE", "DIR", "DIRECTORY"].contains(placeholder ?? "") }

    /// Removes the blanks after the commas of a list on the command line. A value with @ names a file.
    func normalized(_ value: String) -> String {
        guard isList, !value.hasPrefix("@") else { return value }
        return value.split(separator: ",", omittingEmptySubsequences: false).map { $0.drop(while: \.isWhitespace) }
            .joined(separator: ",")
    }
}
