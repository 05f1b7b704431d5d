extension String {
    /// The text as one line that is safe for logs and terminals. Line breaks and tabs become spaces. Other control
    /// characters, and those that reorder text, become U+FFFD.
    package var printable: String {
        guard utf8.contains(where: { $0 < 0x20 || $0 >= 0x7F }) else { return self }
        let scalars = unicodeScalars.lazy.map { scalar -> Unicode.Scalar in
            switch scalar.value {
            case 0x09...0x0D, 0x85, 0x2028, 0x2029: " "
            default: scalar.steersTerminals ? "\u{FFFD}" : scalar
            }
        }
        return String(UnicodeScalarView(scalars))
    }

    /// The same lines, with the characters that a terminal would obey written as JSON escapes. JSON keeps its meaning.
    package var escapedForTerminals: String {
        guard utf8.contains(where: { $0 < 0x20 && $0 != 0x0A || $0 >= 0x7F }) else { return self }
        var text = ""
        for scalar in unicodeScalars {
            if scalar.steersTerminals, scalar != "\n", scalar != "\t" {
                text += "\\u" + ("000" + String(scalar.value, radix: 16)).suffix(4)
            } else {
                text.unicodeScalars.append(scalar)
            }
        }
        return text
    }
}

extension Unicode.Scalar {
    /// C0, DEL, C1, and the characters that reorder text.
    fileprivate var steersTerminals: Bool {
        switch value {
        case 0x00...0x1F, 0x7F...0x9F, 0x202A...0x202E, 0x2066...0x2069: true
        default: false
        }
    }
}
