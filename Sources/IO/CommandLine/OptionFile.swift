/// What is said of a command's options beside its command line: in environment variables, and in a file.
///
/// ```
/// # comments, also behind a value
/// listen = 10.0.0.1:7001
/// bootstrap = true
/// ```
package struct OptionFile: Sendable {
    private struct Setting {
        var value: String
        /// Where it stands, for errors.
        var place: String
    }

    private var settings: [String: Setting] = [:]
    private let command: CommandDescription

    /// Nothing yet.
    package init(for command: CommandDescription) { self.command = command }

    /// Reads a line for each option. Switches are `true` or `false`.
    /// - Parameter path: for errors.
    /// - Throws: `UsageError`, with the number of the line that cannot be understood.
    package mutating func read(_ text: String, path: String) throws(UsageError) {
        for (index, line) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
            let place = "\(path), line \(index + 1)"
            let line = OptionValue.trimmed(OptionValue.withoutComment(line))
            guard !line.isEmpty else { continue }
            let parts = line.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(OptionValue.trimmed(parts[0]))
            guard parts.count == 2 else { throw UsageError(command.name, "\(place): expected NAME = VALUE") }
            guard let option = command.option(named: name) else {
                let advice = command.nearestOption(to: name).map { "; did you mean '\($0)'?" } ?? ""
                throw UsageError(command.name, "\(place): unknown option '\(name)'" + advice)
            }
            if let former = settings[option.name] {
                throw UsageError(command.name, "\(place): \(name) is already set in \(former.place)")
            }
            try set(option, String(OptionValue.trimmed(parts[1])), place)
        }
    }

    /// Reads the variables of all options, which go before what was read until then. Empty ones count as not set.
    /// - Parameter name: the variable of an option.
    package mutating func readVariables(
        named name: (String) -> String, _ environment: (String) -> String? = Terminal.environment
    ) throws(UsageError) {
        for option in command.options {
            // The current name comes last, so that it overrides an alias.
            for variable in option.names.reversed().map(name) {
                guard let value = environment(variable), !value.isEmpty else { continue }
                try set(option, value, variable)
            }
        }
    }

    private mutating func set(
        _ option: CommandDescription.Option, _ text: String, _ place: String
    ) throws(UsageError) {
        guard let value = OptionValue.read(text[...], for: option) else {
            throw UsageError(
                command.name,
                "\(place): \(option.name) has unmatched quotes, or brackets around a list; expected "
                    + (option.placeholder ?? "true or false"))
        }
        guard let placeholder = option.placeholder else {
            guard ["true", "false"].contains(value.lowercased()) else {
                throw UsageError(command.name, "\(place): \(option.name) must be true or false, not '\(value)'")
            }
            settings[option.name] = Setting(value: value.lowercased(), place: place)
            return
        }
        guard !value.isEmpty else {
            throw UsageError(command.name, "\(place): \(option.name) needs a value: \(option.name) = \(placeholder)")
        }
        settings[option.name] = Setting(value: value, place: place)
    }

    /// Adds all that the command line does not say itself.
    package func complete(_ parsed: ParsedOptions) -> ParsedOptions {
        var parsed = parsed
        for option in command.options where !parsed.has(option.name) {
            guard let setting = settings[option.name] else { continue }
            let isSwitch = option.placeholder == nil
            guard !isSwitch || setting.value == "true" else { continue }
            parsed.add(option.name, isSwitch ? "" : setting.value, from: setting.place)
        }
        return parsed
    }
}
