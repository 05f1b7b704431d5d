package import FlotillaIO
package import FlotillaValues

/// Options that several commands have, and what is read from them.
package enum SharedOptions {
    package static let json = CommandDescription.Option.flag("json", "print the response as JSON")
    package static let namespace = CommandDescription.Option.value(
        "namespace", "NAME", "the namespace; only 'default' exists"
    ).hidden

    package static func attributes(_ help: String) -> CommandDescription.Option {
        .value("attributes", "NAME=VALUE,...", help)
    }

    /// - Throws: `UsageError` where an attribute is not written as one.
    package static func attributes(_ options: ParsedOptions, _ name: String = "attributes") throws -> [AttributeText] {
        try (options.string(name) ?? "").split(separator: ",").map { text in
            guard let attribute = AttributeText(text) else {
                throw options.fail("--\(name) \(text): expected comma-separated NAME=VALUE pairs")
            }
            return attribute
        }
    }

    /// The JSON that an option gives, names a file of, or has from standard input.
    package static func input(_ options: ParsedOptions, _ name: String = "input") throws -> JSONText {
        let text = options.string(name) ?? "null"
        let bytes: [UInt8]
        if text == "-" {
            bytes = try InputFile.readText("/dev/stdin")
        } else if text.hasPrefix("@") {
            bytes = try InputFile.readText(String(text.dropFirst()))
        } else {
            bytes = Array(text.utf8)
        }
        do {
            return try JSONText(verbatim: bytes)
        } catch {
            throw options.fail("--\(name) is not JSON: \(error.message)")
        }
    }

    /// The same for what keeps numbers as a `Double`.
    package static func value(_ options: ParsedOptions, _ name: String = "input") throws -> JSONValue {
        let text = try input(options, name)
        do {
            return try text.value
        } catch {
            throw options.fail("--\(name): \(error.message)")
        }
    }
}

extension Terminal {
    package static func writeJSON(_ value: JSONValue) { writeJSON(JSONText(value)) }

    package static func writeJSON(_ document: JSONText) { writeLine(String(decoding: document.bytes, as: UTF8.self)) }
}
