package import FlotillaIO

/// The token by which a command says who asks.
package struct CallerToken: Sendable {
    package static let environmentName = "FLOTILLA_TOKEN"
    package static let option = CommandDescription.Option.value(
        "token", "TOKEN|@FILE", "access token from 'flotilla token create' (default: $\(environmentName))")

    /// The token, or "@" and the path of a file that has it; nil where nothing is said.
    private let text: String?

    /// A token among the process's arguments is not shown there from now on.
    package init(_ options: ParsedOptions) {
        text = options.string("token") ?? Terminal.environment(Self.environmentName)
        if let token = options.string("token"), !token.hasPrefix("@") { ProcessArguments.hide(token) }
    }

    /// Where the token stands; nil where it was given itself.
    package var file: String? { text.flatMap { $0.hasPrefix("@") ? String($0.dropFirst()) : nil } }

    /// - Throws: where the file cannot be read, or holds no token; never with a part of it.
    package func headers() throws(CommandError) -> [(name: String, value: String)] {
        guard var text, !text.isEmpty else { return [] }
        if text.hasPrefix("@") {
            text = String(decoding: try InputFile.readText(String(text.dropFirst())), as: UTF8.self)
        }
        let words = text.split(whereSeparator: \.isWhitespace)
        guard words.count == 1, words[0].utf8.allSatisfy({ (0x21...0x7E).contains($0) }) else {
            throw CommandError(
                "the value of --token or \(Self.environmentName) is not a token: expected one word, as printed by "
                    + "'flotilla token create'")
        }
        return [("Authorization", "Bearer \(words[0])")]
    }
}
