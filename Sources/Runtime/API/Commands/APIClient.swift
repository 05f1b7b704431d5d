package import FlotillaIO
package import FlotillaValues

/// The HTTP interface of a node, as the commands use it. Blocks its thread: a command does one thing.
package struct APIClient {
    package static let defaultAddress = "127.0.0.1:8001"
    package static let environmentName = "FLOTILLA_HTTP"
    /// The heading of the connection options in the help.
    package static let heading = "Connection"
    package static let option = CommandDescription.Option.value(
        "http", "HOST:PORT",
        "HTTP address of a node (default: $\(environmentName), or \(defaultAddress))"
    ).under(heading)

    /// What every command takes that asks a node.
    package static let connectionOptions = [
        CommandDescription.Option.value(
            "certs", "DIR",
            "directory with ca.crt and a client certificate, if the nodes use TLS (default: $\(certificatesName), or "
                + "./\(certificatesDefault))"),
        CallerToken.option,
    ].under(heading)
    private static let certificatesName = "FLOTILLA_CERTS"
    private static let certificatesDefault = "certs"

    /// Longer than a node waits for a majority, so that it can say what is wrong.
    package var timeLimit: Duration = .seconds(35)

    /// With its scheme.
    package let address: String
    package let certificates: HTTPClient.Certificates?
    package let token: CallerToken

    package init(_ options: ParsedOptions) {
        let address =
            options.string("http") ?? Terminal.environment(Self.environmentName)
            ?? Self.defaultAddress
        let folder = options.string("certs") ?? Terminal.environment(Self.certificatesName)
        certificates = Self.certificates(folder ?? Self.certificatesDefault, isNamed: folder != nil)
        self.address = address.contains("://") ? address : (certificates == nil ? "http://" : "https://") + address
        token = CallerToken(options)
    }

    /// - Parameter isNamed: somebody asked for this folder, so that it counts even if it is empty.
    private static func certificates(_ folder: String, isNamed: Bool) -> HTTPClient.Certificates? {
        let files = CertificateFolder(folder)
        let names = (try? files.certificateNames()) ?? []
        guard isNamed || names.contains(CertificateFolder.authorityCertificate) else { return nil }
        var found = HTTPClient.Certificates(authorities: files.path(of: CertificateFolder.authorityCertificate))
        let clients = names.filter { $0.hasPrefix("client-") }.map { String($0.dropLast(4)) }
        // The name in a Kubernetes TLS secret.
        let secret = names.contains("tls.crt") ? "tls" : nil
        if let own = clients.first(where: { $0 == "client-admin" }) ?? clients.first ?? secret {
            found.own = (files.path(of: own + ".crt"), files.path(of: own + ".key"))
        }
        return found
    }

    /// - Throws: `CommandError` with the node's own words if the answer is an error.
    package func send(
        _ method: String, _ path: String, query: [(String, String?)] = [], body: JSONText? = nil,
        headers: [(name: String, value: String)] = [], wait: Duration = .zero
    ) throws -> (status: Int, body: [UInt8]) {
        // A node ignores a final slash, and would answer for the whole collection.
        guard !path.hasSuffix("/") else {
            throw CommandError("the ID or name is empty", exitStatus: UsageError.exitCode)
        }
        let pairs = query.compactMap { name, value in
            value.map { name + "=" + PercentEncoding.encode($0) }
        }
        let url =
            "\(address)\(path)" + (pairs.isEmpty ? "" : "?" + pairs.joined(separator: "&"))
        let answer: (status: Int, body: [UInt8])
        let headers = try headers + token.headers()
        do {
            answer = try HTTPClient.send(
                method: method, url: url, body: body?.bytes,
                headers: (body == nil ? [] : [("Content-Type", "application/json")]) + headers,
                certificates: certificates,
                timeout: timeLimit + wait)
        } catch {
            throw CommandError(
                "\(error.message) (set the address with --http or \(Self.environmentName))")
        }
        guard (200...299).contains(answer.status) else { throw Self.problem(answer) }
        return answer
    }

    /// The answer's body as JSON.
    package func get(_ path: String, query: [(String, String?)] = [], wait: Duration = .zero) throws
        -> JSONValue
    {
        try Self.parse(try send("GET", path, query: query, wait: wait).body)
    }

    package static func parse(_ body: [UInt8]) throws -> JSONValue {
        do {
            return try JSONValue(parsing: body)
        } catch {
            throw CommandError("the response is not JSON: \(error.message)")
        }
    }

    /// An answer whose numbers are shown with all their digits.
    package static func document(_ body: [UInt8]) throws -> JSONText {
        do {
            return try JSONText(verbatim: body)
        } catch {
            throw CommandError("the response is not JSON: \(error.message)")
        }
    }

    /// What an answer that is an error says.
    package static func problem(_ answer: (status: Int, body: [UInt8])) -> CommandError {
        guard let value = try? JSONValue(parsing: answer.body), let title = value["title"]?.text,
            let detail = value["detail"]?.text
        else {
            return CommandError(
                "status \(answer.status): \(String(decoding: answer.body.prefix(500), as: UTF8.self))"
            )
        }
        var error = CommandError("\(title): \(detail)")
        error.status = answer.status
        return error
    }
}
