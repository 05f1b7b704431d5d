/// The node or client that a certificate stands for, as its URI says it. The form is SPIFFE's, so that other programs
/// can make such certificates: `spiffe://7f3a/node/1` and `spiffe://7f3a/role/operator/alice`.
package struct CertificateIdentity: Hashable, Sendable {
    package enum Subject: Hashable, Sendable {
        case node(UInt64)
        case client(name: String, role: CertificateRole)

        /// "node-1" or "client-alice": the common name of its certificate, and what the names of its files begin with.
        package var name: String {
            switch self {
            case .node(let id): "node-\(id)"
            case .client(let name, _): "client-\(name)"
            }
        }
    }

    /// The id of the cluster that the certificate is good for; never zero.
    package let cluster: UInt64
    package let subject: Subject

    /// - Returns: nil for the cluster zero, the node zero, and a client name that `isClientName` refuses.
    package init?(cluster: UInt64, _ subject: Subject) {
        guard cluster != 0 else { return nil }
        switch subject {
        case .node(let id): guard id != 0 else { return nil }
        case .client(let name, _): guard Self.isClientName(name) else { return nil }
        }
        (self.cluster, self.subject) = (cluster, subject)
    }

    /// - Parameter uris: all URI names of a certificate; SPIFFE allows one alone.
    /// - Returns: nil unless that is a node or a client, in exactly the form of `uri`.
    package init?(uris: [String]) {
        guard uris.count == 1, let uri = uris.first, uri.hasPrefix(Self.scheme) else { return nil }
        let parts = uri.utf8.dropFirst(Self.scheme.utf8.count)
            .split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map { String(Substring($0)) }
        guard let first = parts.first, let cluster = ClusterName.parse(first) else { return nil }
        let subject: Subject
        if parts.count == 3, parts[1] == "node", let id = UInt64(parts[2]) {
            subject = .node(id)
        } else if parts.count == 4, parts[1] == "role", let role = CertificateRole(rawValue: parts[2]) {
            subject = .client(name: parts[3], role: role)
        } else {
            return nil
        }
        self.init(cluster: cluster, subject)
        // Numbers can be read from more than one text, such as "+1" and "01".
        guard self.uri.utf8.elementsEqual(uri.utf8) else { return nil }
    }

    package var uri: String {
        let authority = Self.authorityURI(cluster: cluster)
        return switch subject {
        case .node(let id): "\(authority)/node/\(id)"
        case .client(let name, let role): "\(authority)/role/\(role.rawValue)/\(name)"
        }
    }

    // MARK: Authorities

    private static let scheme = "spiffe://"

    /// The URI in the certificate of a cluster's authority: SPIFFE gives it no path, so that it stands for nobody.
    package static func authorityURI(cluster: UInt64) -> String { scheme + ClusterName.text(cluster) }

    /// - Returns: the cluster for which an authority signs; nil unless the only URI is `authorityURI`'s.
    package static func cluster(authorityURIs uris: [String]) -> UInt64? {
        guard uris.count == 1, let uri = uris.first, uri.hasPrefix(scheme) else { return nil }
        return ClusterName.parse(String(uri.dropFirst(scheme.count)))
    }

    // MARK: Names

    /// The common name of an X.509 subject is not longer.
    package static let clientNameBytesMax = 64 - "client-".utf8.count

    /// Whether a client may have this name: letters, digits, dots, hyphens and underscores, which are SPIFFE's.
    package static func isClientName(_ name: String) -> Bool {
        guard (1...clientNameBytesMax).contains(name.utf8.count), name != ".", name != ".." else { return false }
        return name.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."), UInt8(ascii: "-"), UInt8(ascii: "_"):
                true
            default: false
            }
        }
    }
}

/// The kind of work that a client may do; the node that it calls knows what belongs to each.
package enum CertificateRole: String, CaseIterable, Sendable {
    case reader, writer, worker, `operator`, admin
}

/// A cluster's id as text: hexadecimal, as `flotilla status` shows it.
package enum ClusterName {
    /// The format that `parse` accepts, for messages.
    package static let rule = "1 to 16 lowercase hexadecimal digits without a leading zero"

    package static func text(_ cluster: UInt64) -> String { String(cluster, radix: 16) }

    /// - Returns: nil unless the text is what `text` gives for an id, which is never zero.
    package static func parse(_ text: String) -> UInt64? {
        guard let cluster = UInt64(text, radix: 16), cluster != 0, self.text(cluster).utf8.elementsEqual(text.utf8)
        else { return nil }
        return cluster
    }
}
