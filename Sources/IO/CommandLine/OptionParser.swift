/// One command of a command line tool: its words, its options, and the help made from them.
package struct CommandDescription: Sendable {
    /// `--name VALUE`, `--name=VALUE`, or `--name` alone.
    package struct Option: Sendable {
        package var name: String
        /// What stands for the value in the help text; nil for a switch.
        package var placeholder: String?
        package var help: String
        /// It may stand there more than once.
        package var isRepeated = false
        /// Other names that are accepted. The value is found under `name`, whichever was used.
        package var aliases: [String] = []
        /// The section of the help; nil for the first.
        package var heading: String?
        /// Accepted, but neither listed nor suggested.
        package var isHidden = false

        package var names: [String] { [name] + aliases }

        package func alias(_ name: String) -> Option {
            var option = self
            option.aliases.append(name)
            return option
        }

        package func under(_ heading: String) -> Option {
            var option = self
            option.heading = heading
            return option
        }

        package var hidden: Option {
            var option = self
            option.isHidden = true
            return option
        }

        package static func value(_ name: String, _ placeholder: String, _ help: String) -> Option {
            Option(name: name, placeholder: placeholder, help: help)
        }
        package static func values(_ name: String, _ placeholder: String, _ help: String) -> Option {
            Option(name: name, placeholder: placeholder, help: help, isRepeated: true)
        }
        package static func flag(_ name: String, _ help: String) -> Option {
            Option(name: name, placeholder: nil, help: help)
        }
    }

    /// The words that call it, such as "flotilla node run".
    package var name: String
    /// Other words that call it, written like `name`.
    package var aliases: [String] = []
    package var summary: String
    /// The names of the arguments that are not options; those in brackets, such as "[ID]", come last and may be left out.
    /// The last one may be like "[NAME ...]": as many as there are.
    package var arguments: [String]
    package var options: [Option]

    package init(_ name: String, summary: String, arguments: [String] = [], options: [Option] = []) {
        self.name = name
        self.summary = summary
        self.arguments = arguments
        self.options = options
    }

    /// - Returns: nil if the words ask for help.
    /// - Throws: `UsageError`, naming the word that is wrong.
    package func parse(_ words: [String]) throws(UsageError) -> ParsedOptions? {
        var parsed = ParsedOptions(command: name)
        var rest = words[...]
        var onlyArguments = false
        while let word = rest.popFirst() {
            guard !onlyArguments, word.hasPrefix("-"), word != "-" else {
                parsed.arguments.append(word)
                continue
            }
            if word == "--" {
                onlyArguments = true
            } else if word == "--help" || word == "-h" {
                return nil
            } else {
                try parseOption(word, rest: &rest, into: &parsed)
            }
        }
        try checkArguments(parsed)
        return parsed
    }

    func option(named name: String) -> Option? { options.first { $0.names.contains(name) } }

    /// - Returns: the option's current name, even if an alias is the nearest.
    func nearestOption(to word: String) -> String? {
        let names = options.filter { !$0.isHidden }.flatMap(\.names)
        return Spelling.nearest(to: word, among: names).flatMap(option(named:))?.name
    }

    private func parseOption(
        _ word: String, rest: inout ArraySlice<String>, into parsed: inout ParsedOptions
    ) throws(UsageError) {
        let parts = word.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let spelled = String(parts[0])
        guard spelled.hasPrefix("--"), let option = option(named: String(spelled.dropFirst(2))) else {
            let nearest = nearestOption(to: String(spelled.drop { $0 == "-" }))
            throw UsageError(name, "unknown option \(spelled)" + (nearest.map { "; did you mean --\($0)?" } ?? ""))
        }
        guard parsed.values[option.name] == nil || option.isRepeated else {
            throw UsageError(name, "\(spelled) is given twice")
        }
        guard let placeholder = option.placeholder else {
            guard parts.count == 1 else { throw UsageError(name, "\(spelled) takes no value") }
            parsed.values[option.name] = ""
            return
        }
        if parts.count == 2 {
            parsed.values[option.name] = option.normalized(String(parts[1]))
        } else if let value = rest.first, !value.hasPrefix("--") {
            parsed.values[option.name] = option.normalized(value)
            rest.removeFirst()
        } else {
            throw UsageError(name, "\(spelled) needs a value: \(spelled) \(placeholder)")
        }
        if option.isRepeated, let value = parsed.values[option.name] {
            parsed.repeated[option.name, default: []].append(value)
        }
    }

    private func checkArguments(_ parsed: ParsedOptions) throws(UsageError) {
        let required = arguments.count { !$0.hasPrefix("[") }
        if parsed.arguments.count < required {
            throw UsageError(name, "\(arguments[parsed.arguments.count]) is missing")
        }
        if parsed.arguments.count > arguments.count, arguments.last?.hasSuffix(" ...]") != true {
            throw UsageError(name, "unexpected argument \(parsed.arguments[arguments.count])")
        }
    }
}

extension [CommandDescription.Option] {
    package func under(_ heading: String) -> Self { map { $0.under(heading) } }
}

/// What a command line said.
package struct ParsedOptions: Sendable {
    fileprivate let command: String
    fileprivate var values: [String: String] = [:]
    /// Of options that may stand there more than once.
    fileprivate var repeated: [String: [String]] = [:]
    /// Where values stand that are not on the command line.
    private var places: [String: String] = [:]
    package fileprivate(set) var arguments: [String] = []

    fileprivate init(command: String) { self.command = command }

    package func has(_ name: String) -> Bool { values[name] != nil }

    package func string(_ name: String) -> String? { values[name] }

    /// All values of an option that may stand there more than once, in their order.
    package func strings(_ name: String) -> [String] { repeated[name] ?? [] }

    /// - Throws: `UsageError` if the value is no number within `range`.
    package func number<Number: FixedWidthInteger & Sendable>(
        _ name: String, in range: ClosedRange<Number>
    ) throws(UsageError) -> Number? {
        guard let text = values[name] else { return nil }
        guard let number = Number(text), range.contains(number) else {
            throw fail("--\(name) \(text): not a number from \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    /// Sets an option unless it is set already. A flag has an empty value.
    package mutating func setDefault(_ name: String, _ value: String = "") { values[name] = values[name] ?? value }

    /// Adds an option that the command line does not name.
    /// - Parameter place: where it stands, for errors.
    mutating func add(_ name: String, _ value: String, from place: String) {
        values[name] = value
        places[name] = place
    }

    /// - Parameter message: names options as `--name`. Where one of them comes from elsewhere, that is added.
    package func fail(_ message: String) -> UsageError {
        let words = message.split { !$0.isLetter && !$0.isNumber && $0 != "-" }
        let named = words.filter { $0.hasPrefix("--") }.compactMap { places[String($0.dropFirst(2))] }
        return UsageError(command, named.isEmpty ? message : "\(message) (\(named.joined(separator: "; ")))")
    }
}

/// The command line cannot be understood. Ends a tool with `exitCode`.
package struct UsageError: Error, Hashable, Sendable, CustomStringConvertible {
    /// EX_USAGE of sysexits.h.
    package static let exitCode: Int32 = 64
    package let command: String
    package let message: String

    package init(_ command: String, _ message: String) {
        self.command = command
        self.message = message
    }
    package var description: String { "\(command): \(message)\nSee '\(command) --help'." }
}
