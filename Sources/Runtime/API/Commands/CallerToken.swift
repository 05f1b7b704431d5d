package import FlotillaIO

/// The token by which a command says who asks.
package struct CallerToken: Sendable {
    package static let environmentName = "FLOTILLA_TOKEN"
    package static let option = CommandDescription.Option.value(
        "token", "TOKEN|@FILE", "access token from 'flotilla token create' (default: $\(environmentName))")

    /// The token, or "@" and the path of a file that has it; nil where nothing is said.
    private let text: String?
    /// Stands in while the file is empty or missing, as it is when a shell rewrites it.
    private let lastRead = Lock<String?>(nil)

    /// A token among the process's arguments is not shown there from now on.
    package init(_ options: ParsedOptions) {
        text = options.string("token") ?? Terminal.environment(Self.environmentName)
        if let token = options.string("token"), !token.hasPrefix("@") { ProcessArguments.hide(token) }
    }

    /// Where the token stands; nil where it was given itself.
    package var file: String? { text.flatMap { $0.hasPrefix("@") ? String($0.dropFirst()) : nil } }

    /// - Throws: if the file has never held a token. The error shows no part of it.
    package func headers() throws(CommandError) -> [(name: String, value: String)] {
        guard let text, !text.isEmpty else { return [] }
        var token: String
        do {
            token = try Self.read(text)
            lastRead.withLock { [token] in $0 = token }
        } catch {
            guard let last = lastRead.withLock({ $0 }) else { throw error }
            token = last
        }
        return [("Authorization", "Bearer \(token)")]
    }

    private static func read(_ text: String) throws(CommandError) -> String {
        var text = text
        if text.hasPrefix("@") {
            text = String(decoding: try InputFile.readText(String(text.dropFirst())), as: UTF8.self)
        }
        let words = text.split(whereSeparator: \.isWhitespace)
        guard words.count == 1, words[0].utf8.allSatisfy({ (0x21...0x7E).contains($0) }) else {
            throw CommandError(
                "the value of --token or \(Self.environmentName) is not a token: expected one word, as printed by "
                    + "'flotilla token create'")
        }
        return String(words[0])
    }
}
