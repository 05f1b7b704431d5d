/// One of the independent deployments behind a proxy.
package struct Shard: Hashable, Sendable {
    package static let weightMax = 100

    /// Letters, digits and hyphens: an id may end in it.
    package var name: String
    /// Its part of the new ids, in proportion to the others' weights; zero for one that gets none any more.
    package var weight: Int
    /// The HTTP interfaces of its nodes, such as https://a1.example:8001.
    package var nodes: [String]

    /// - Parameter text: "NAME=URL,URL,...", or "NAME:WEIGHT=URL,URL,...".
    package init(_ text: String) throws(ProxyError) {
        let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2 else {
            throw ProxyError("\(text) has no addresses: expected NAME=https://HOST:PORT,https://HOST:PORT")
        }
        (name, weight) = try Self.member(String(parts[0]))
        nodes = []
        for address in parts[1].split(separator: ",", omittingEmptySubsequences: false) {
            nodes.append(try Self.origin(address))
        }
    }

    /// - Parameter text: "NAME", or "NAME:WEIGHT".
    package static func member(_ text: String) throws(ProxyError) -> ShardMap.Member {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count <= 2, (1...32).contains(parts[0].utf8.count), !parts[0].hasPrefix("-"),
            parts[0].allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") })
        else {
            throw ProxyError("\"\(text)\" is not a valid shard name: use up to 32 letters, digits and hyphens")
        }
        let weight = parts.count == 1 ? 1 : Int(parts[1])
        guard let weight, (0...weightMax).contains(weight) else {
            throw ProxyError("\(text): the weight must be from 0 to \(weightMax)")
        }
        return (String(parts[0]), weight)
    }

    private static func origin(_ text: Substring) throws(ProxyError) -> String {
        var origin = text
        while origin.last == "/" { origin.removeLast() }
        let scheme = ["http://", "https://"].first { origin.lowercased().hasPrefix($0) }
        let host = origin.dropFirst(scheme?.count ?? 0)
        guard scheme != nil, !host.isEmpty, host.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }),
            !host.contains(where: { "/?#@\\".contains($0) })
        else {
            throw ProxyError("\"\(text)\" is not a node address: expected https://HOST:PORT, or http://HOST:PORT")
        }
        return String(origin)
    }
}

/// What keeps a proxy from starting.
package struct ProxyError: Error, Hashable, Sendable, CustomStringConvertible {
    package var message: String
    package init(_ message: String) { self.message = message }
    package var description: String { message }
}
