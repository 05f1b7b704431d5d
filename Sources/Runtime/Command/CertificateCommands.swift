import FlotillaAPI
import FlotillaIO

/// `flotilla certs ...`: an authority of the cluster's own, and the certificates that it signs. They need no node.
enum CertificateCommands {
    static let all = [createAuthority, createNode, createClient, createProxy, revoke, list]

    private static let defaultFolder = "certs"
    private static let folder = CommandDescription.Option.value(
        "certs", "DIR", "certificate directory (default: \(defaultFolder))")
    private static let days = CommandDescription.Option.value(
        "days", "N", "validity in days, limited by the CA's validity (default: 365)")
    private static let overwrite = CommandDescription.Option.flag("overwrite", "replace existing files")
    private static let roles = CertificateRole.allCases.filter { $0 != .worker }.map(\.rawValue).joined(separator: "|")

    private static let createAuthority = Subcommand(
        description: CommandDescription(
            "flotilla certs create-ca",
            summary:
                "Creates a fleet's CA and the first administrator's certificate.",
            options: [
                folder,
                .value(
                    "cluster", "ID",
                    "cluster ID of a running fleet, as shown by 'flotilla status' (default: the ID in the replaced "
                        + "CA, or a new one)"),
                .flag("overwrite", "replace an existing CA, which invalidates all certificates that it signed"),
            ])
    ) { options in
        Terminal.write(try createAuthority(options, now: .now))
    }

    private static let createNode = Subcommand(
        description: CommandDescription(
            "flotilla certs create-node",
            summary: "Creates a node's certificate. List every host name and IP address of the node.",
            arguments: ["ID", "[NAME ...]"], options: [folder, days, overwrite])
    ) { options in
        Terminal.write(try createNode(options, now: .now))
    }

    private static let createClient = Subcommand(
        description: CommandDescription(
            "flotilla certs create-client", summary: "Creates a client certificate for a person or a program.",
            arguments: ["NAME"],
            options: [.value("role", roles, "the client's role (required)"), folder, days, overwrite])
    ) { options in
        Terminal.write(try createClient(options, now: .now))
    }

    private static let createProxy = Subcommand(
        description: CommandDescription(
            "flotilla certs create-proxy",
            summary: "Creates a certificate for 'flotilla proxy'. List every host name and IP address of the proxy.",
            arguments: ["[NAME ...]"], options: [folder, days, overwrite])
    ) { options in
        Terminal.write(try createProxy(options, now: .now))
    }

    private static let revoke = Subcommand(
        description: CommandDescription(
            "flotilla certs revoke",
            summary: "Revokes a client certificate. Specify the client's name or the certificate's file. The command "
                + "adds it to the revocation list ca.crl, which you then copy to every node.",
            arguments: ["[NAME|FILE]"],
            options: [.value("serial", "HEX", "revoke the certificate with this serial number instead"), folder])
    ) { options in
        Terminal.write(try CertificateRevocation.revoke(options, in: try folder(options), now: .now))
    }

    private static let list = Subcommand(
        description: CommandDescription(
            "flotilla certs list",
            summary: "Lists certificates with their subject, expiry and issuer.", options: [folder])
    ) { options in
        Terminal.write(try CertificateTable.text(of: try folder(options), now: .now))
    }

    // MARK: What they do

    private static func createAuthority(_ options: ParsedOptions, now: WallTime) throws -> String {
        let folder = try folder(options)
        let replaced = try? CertificateSummary(pem: folder.read(CertificateFolder.authorityCertificate))
        var cluster = replaced?.cluster ?? UInt64.random(in: 1...UInt64.max)
        if let text = options.string("cluster") {
            guard let known = ClusterName.parse(text) else {
                throw options.fail(
                    "--cluster \(text): expected the ID that 'flotilla status' shows, \(ClusterName.rule)")
            }
            cluster = known
        }
        let authority = try CertificateAuthority(cluster: cluster, now: now)
        let administrator = CertificateIdentity.Subject.client(name: "admin", role: .admin)
        let client = try authority.issue(administrator, days: daysDefault, now: now)
        try folder.write(
            try folder.files("ca", authority.certificate, authority.key)
                + folder.files(administrator.name, client.certificate, client.key),
            overwrites: options.has("overwrite"))
        return """
            Created \(folder.path(of: "ca.crt")) and ca.key: the CA of cluster \(ClusterName.text(cluster)), \
            until \(day(authority.certificate)).
            Created \(folder.path(of: "client-admin.crt")) and client-admin.key: for the first administrator, \
            until \(day(client.certificate)).
            Anybody with ca.key can impersonate any node or client, so keep it here. Copy ca.crt to every machine.
            Next, create a certificate for each node, with all its host names and addresses:
              flotilla certs create-node 1 10.0.0.1 db1.example.com\(option(folder))

            """
    }

    private static func createNode(_ options: ParsedOptions, now: WallTime) throws -> String {
        let text = options.arguments[0]
        guard let id = UInt64(text), id > 0, "\(id)" == text else {
            throw options.fail("\(text) is not a node ID: use the node's --id, a positive integer")
        }
        let names = try hostNames(options.arguments.dropFirst(), options)
        let (folder, summary) = try issue(.node(id), names: names, options, now)
        let first = names.first.map { "\($0)" } ?? "127.0.0.1"
        let host = first.contains(":") ? "[\(first)]" : first
        let files = "ca.crt, node-\(id).crt and node-\(id).key"
        let note =
            names.isEmpty
            ? "\nTo let other machines connect, list the node's host names or addresses after its ID." : ""
        return """
            Created \(folder.path(of: "node-\(id).crt")) and node-\(id).key: node \(id), until \(day(summary)), \
            reached as \(summary.names.joined(separator: ", ")).\(note)
            Copy \(files) into a directory "certs" on the node's machine; ca.key stays here. Start it there:
              flotilla node run --id \(id) --listen \(host):7001 --data data --certs certs
            with --bootstrap for the fleet's first node, and --join HOST:7001 for every other.

            """
    }

    private static func createClient(_ options: ParsedOptions, now: WallTime) throws -> String {
        let name = options.arguments[0]
        guard CertificateIdentity.isClientName(name) else {
            throw options.fail(
                "\"\(name)\" is not a valid client name: use up to \(CertificateIdentity.clientNameBytesMax) letters, "
                    + "digits, dots, hyphens and underscores")
        }
        guard let roleName = options.string("role") else { throw options.fail("--role is missing: \(roles)") }
        guard let role = CertificateRole(rawValue: roleName) else {
            throw options.fail("--role \(roleName): expected one of \(roles)")
        }
        guard role != .worker else {
            throw options.fail(
                "--role worker: a certificate cannot name the queues that a worker may poll; use 'flotilla token "
                    + "create --role worker --queues NAME'")
        }
        let replaced = try? CertificateSummary(pem: Self.folder(options).read("client-\(name).crt"))
        let (folder, summary) = try issue(.client(name: name, role: role), names: [], options, now)
        let note = replaced.map { replacement(of: $0, in: folder, now: now) } ?? ""
        return """
            Created \(folder.path(of: "client-\(name).crt")) and client-\(name).key: \(name), \
            with the role \(role.rawValue), until \(day(summary)).
            Give \(name) ca.crt, client-\(name).crt and client-\(name).key; ca.key stays here.
            \(note)
            """
    }

    /// The file of a replaced certificate is gone, so its serial number is the only way left to revoke it.
    private static func replacement(of former: CertificateSummary, in folder: CertificateFolder, now: WallTime)
        -> String
    {
        let revoked = (try? folder.revocationLists().flatMap(\.revoked)) ?? []
        guard former.notAfter > now, !revoked.contains(former.id) else { return "" }
        return """
            The replaced certificate stays valid until \(day(former)). To revoke it:
              flotilla certs revoke --serial \(former.id.serial)\(option(folder))

            """
    }

    private static func createProxy(_ options: ParsedOptions, now: WallTime) throws -> String {
        let names = try hostNames(options.arguments[...], options)
        let days = try options.number("days", in: 1...3_650) ?? daysDefault
        let folder = try folder(options)
        let (certificate, key) = try folder.authority().issueProxy(names: names, days: days, now: now)
        try folder.write(try folder.files("proxy", certificate, key), overwrites: options.has("overwrite"))
        let summary = CertificateSummary(certificate)
        return """
            Created \(folder.path(of: "proxy.crt")) and proxy.key, until \(day(summary)), for a proxy that is reached as \
            \(summary.names.joined(separator: ", ")).
            Copy ca.crt, proxy.crt and proxy.key into a directory on its machine, and pass that to 'flotilla proxy --certs'; \
            ca.key stays here.

            """
    }

    private static func hostNames(
        _ words: ArraySlice<String>, _ options: ParsedOptions
    ) throws(UsageError) -> [HostName] {
        var names: [HostName] = []
        for word in words {
            do throws(CertificateError) { names.append(try HostName(word)) } catch { throw options.fail("\(error)") }
        }
        return names
    }

    private static func issue(
        _ subject: CertificateIdentity.Subject, names: [HostName], _ options: ParsedOptions, _ now: WallTime
    ) throws -> (CertificateFolder, CertificateSummary) {
        let days = try options.number("days", in: 1...3_650) ?? daysDefault
        let folder = try folder(options)
        let (certificate, key) = try folder.authority().issue(subject, names: names, days: days, now: now)
        try folder.write(
            try folder.files(subject.name, certificate, key), overwrites: options.has("overwrite"))
        return (folder, CertificateSummary(certificate))
    }

    private static let daysDefault = 365

    private static func folder(_ options: ParsedOptions) throws(UsageError) -> CertificateFolder {
        let path = options.string("certs") ?? defaultFolder
        guard !path.isEmpty else { throw options.fail("--certs must not be empty") }
        return CertificateFolder(path)
    }

    /// What the next command needs to find the same folder.
    private static func option(_ folder: CertificateFolder) -> String {
        folder.path == defaultFolder ? "" : " --certs \(folder.path)"
    }

    private static func day(_ certificate: Certificate) -> String { day(CertificateSummary(certificate)) }

    private static func day(_ summary: CertificateSummary) -> String { String(summary.notAfter.rfc3339.prefix(10)) }
}
