/// The layout of `--help`.
package enum HelpText {
    package static let width = 100
    /// A longer term gets a line of its own, so that it does not narrow all explanations.
    private static let termWidthMax = 30

    package typealias Row = (term: String, explanation: String)

    /// Breaks lines between words. A word that is longer than a line stays whole.
    package static func lines(of text: String, width: Int = width) -> [String] {
        var lines: [String] = []
        for word in text.split(separator: " ") {
            if let last = lines.last, last.count + 1 + word.count <= width {
                lines[lines.count - 1] += " " + word
            } else {
                lines.append(String(word))
            }
        }
        return lines
    }

    /// Two columns under each heading, aligned across all sections. Each section begins with an empty line.
    package static func sections(_ sections: [(heading: String, rows: [Row])]) -> String {
        let terms = sections.flatMap(\.rows).map(\.term.count)
        let column = (terms.filter { $0 <= termWidthMax }.max() ?? 0) + 4
        var text = ""
        for (heading, rows) in sections {
            text += "\n\(heading):\n"
            for (term, explanation) in rows {
                var lead = "  " + term
                if term.count > termWidthMax || explanation.isEmpty { (text, lead) = (text + lead + "\n", "") }
                for line in lines(of: explanation, width: width - column) {
                    text += lead + String(repeating: " ", count: column - lead.count) + line + "\n"
                    lead = ""
                }
            }
        }
        return text
    }
}

extension CommandDescription {
    package var usage: String { ([name] + arguments + ["[options]"]).joined(separator: " ") }

    /// The visible options by heading: first those without one, then in the order of each heading's first option.
    package var optionSections: [(heading: String, options: [Option])] {
        var sections: [(heading: String, options: [Option])] = [("Options", [])]
        for option in options where !option.isHidden {
            if let index = sections.firstIndex(where: { $0.heading == option.heading ?? "Options" }) {
                sections[index].options.append(option)
            } else {
                sections.append((option.heading ?? "", [option]))
            }
        }
        return sections
    }

    /// The text of `--help`.
    package var help: String {
        var sections = optionSections.map { (heading: $0.heading, rows: $0.options.map(\.row)) }
        sections[0].rows.append(("--help", "show this text"))
        return HelpText.lines(of: summary).joined(separator: "\n") + "\n\nUsage: \(usage)\n"
            + (aliases.isEmpty ? "" : "Aliases: \(aliases.joined(separator: ", "))\n") + HelpText.sections(sections)
    }
}

extension CommandDescription.Option {
    /// Such as "--id N".
    package var term: String { "--\(name)" + (placeholder.map { " \($0)" } ?? "") }

    /// The help, followed by the aliases.
    package var explanation: String { help + aliases.map { " (alias: --\($0))" }.joined() }

    fileprivate var row: HelpText.Row { (term, explanation) }
}
