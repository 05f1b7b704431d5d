import FlotillaAPI
import FlotillaIO

/// Where `flotilla node run` finds the options that its command line does not name: in FLOTILLA_... variables, then in
/// a file.
enum NodeSettings {
    static let option = CommandDescription.Option.value(
        "config", "FILE",
        "configuration file with one line \"NAME = VALUE\" per option; environment variables such as FLOTILLA_LISTEN "
            + "override it, and the command line overrides both")

    static func complete(
        _ options: ParsedOptions, environment: (String) -> String? = Terminal.environment
    ) throws(UsageError) -> ParsedOptions {
        var command = NodeRunCommand.description
        command.options.removeAll { $0.name == option.name }
        var settings = OptionFile(for: command)
        if let path = options.string(option.name) ?? environment(variable(of: option.name)), !path.isEmpty {
            let bytes: [UInt8]
            do throws(CommandError) { bytes = try InputFile.readText(path) } catch {
                throw options.fail("--config: \(error)")
            }
            guard let text = String(validating: bytes, as: UTF8.self) else {
                throw options.fail("--config: \(path) is not UTF-8")
            }
            try settings.read(text, path: path)
        }
        try settings.readVariables(named: variable(of:), environment)
        return settings.complete(options)
    }

    /// FLOTILLA_KEEP_FINISHED for `--keep-finished`.
    static func variable(of option: String) -> String {
        // FLOTILLA_HTTP is the node that other commands ask, not the address that this one listens on.
        guard option != "http" else { return "FLOTILLA_NODE_HTTP" }
        return "FLOTILLA_" + option.uppercased().split(separator: "-").joined(separator: "_")
    }
}
