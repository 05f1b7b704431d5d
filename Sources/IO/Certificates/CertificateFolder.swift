import FlotillaPOSIX

/// The folder with an authority and the certificates that it signed.
package struct CertificateFolder: Sendable {
    /// A longer file is no certificate.
    private static let fileBytesMax = 1 << 20

    package let path: String

    package init(_ path: String) { self.path = path }

    package func path(of name: String) -> String { path.hasSuffix("/") ? path + name : "\(path)/\(name)" }

    /// - Returns: the names of the certificates in it, sorted.
    package func certificateNames() throws(CertificateError) -> [String] {
        guard !Self.isMissing(path) else {
            throw CertificateError(
                "the directory \(path) does not exist: create it with 'flotilla certs create-ca', or specify another "
                    + "with --certs")
        }
        do throws(FileError) {
            return try PosixFileSystem().list(path).filter { $0.hasSuffix(".crt") || $0.hasSuffix(".pem") }
        } catch {
            throw Self.failure(error)
        }
    }

    package func read(_ name: String) throws(CertificateError) -> [UInt8] {
        let file = path(of: name)
        let descriptor = open(file, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw Self.failure("open", file) }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 1 << 14)
        while bytes.count <= Self.fileBytesMax {
            let count = FlotillaPOSIX.read(descriptor, &buffer, buffer.count)
            if count == 0 { return bytes }
            if count > 0 {
                bytes += buffer[..<count]
            } else if errno != EINTR {
                throw Self.failure("read", file)
            }
        }
        throw CertificateError("\(file) is too long for a certificate or a key")
    }

    /// A certificate or a key that is to be kept.
    package struct NewFile: Sendable {
        package var name: String
        package var bytes: [UInt8]
        /// Whether nobody but the owner may read it.
        package var isSecret: Bool

        package init(_ name: String, _ bytes: [UInt8], isSecret: Bool = false) {
            (self.name, self.bytes, self.isSecret) = (name, bytes, isSecret)
        }
    }

    /// Writes files that belong together. Each is there whole or not at all, and none is replaced unless `overwrites`.
    package func write(_ files: [NewFile], overwrites: Bool) throws(CertificateError) {
        try create()
        if !overwrites, let known = files.first(where: { access(path(of: $0.name), F_OK) == 0 }) {
            throw Self.exists(path(of: known.name))
        }
        // A full disk shows itself before the first file has its name.
        var drafts: [String] = []
        defer { for draft in drafts { unlink(draft) } }
        for file in files {
            let draft = path(of: ".\(file.name).\(getpid()).new")
            drafts.append(draft)
            try Self.write(file, to: draft, target: path(of: file.name))
        }
        var made: [String] = []
        for (file, draft) in zip(files, drafts) {
            let target = path(of: file.name)
            let number = Self.publish(draft, as: target, overwrites: overwrites)
            if number == 0 {
                made.append(target)
                continue
            }
            if !overwrites { for target in made { unlink(target) } }
            throw number == EEXIST ? Self.exists(target) : Self.failure("write", target, number)
        }
        do throws(FileError) { try PosixFileSystem().syncDirectory(path) } catch { throw Self.failure(error) }
    }

    /// - Returns: 0, or the error number.
    private static func publish(_ draft: String, as target: String, overwrites: Bool) -> Int32 {
        if !overwrites {
            // A link, unlike a new name, never replaces what another process has made in the meantime.
            if link(draft, target) == 0 { return 0 }
            // FAT, which USB sticks have, knows no links.
            guard errno == EPERM || errno == EOPNOTSUPP else { return errno }
        }
        return rename(draft, target) == 0 ? 0 : errno
    }

    /// The folder is only its owner's; one that is there stays as it is.
    private func create() throws(CertificateError) {
        if mkdir(path, 0o700) == 0 || errno == EEXIST { return }
        guard errno == ENOENT, let slash = path.dropLast().lastIndex(of: "/") else { throw Self.failure("mkdir", path) }
        do throws(FileError) {
            try PosixFileSystem().createDirectory(String(path[..<slash]))
        } catch {
            throw Self.failure(error)
        }
        guard mkdir(path, 0o700) == 0 || errno == EEXIST else { throw Self.failure("mkdir", path) }
    }

    /// - Parameter target: the file's later name, for errors.
    private static func write(_ file: NewFile, to draft: String, target: String) throws(CertificateError) {
        // What a process with this id left behind when it crashed.
        unlink(draft)
        let descriptor = open(draft, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode_t(file.isSecret ? 0o600 : 0o644))
        guard descriptor >= 0 else { throw failure("create", target) }
        defer { close(descriptor) }
        var rest = file.bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { FlotillaPOSIX.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno != EINTR { throw failure("write", target) }
            rest = rest.dropFirst(max(count, 0))
        }
        while fsync(descriptor) != 0 {
            if errno != EINTR { throw failure("fsync", target) }
        }
    }

    /// Whether there is no such file; one that this process may not see is not missing.
    private static func isMissing(_ path: String) -> Bool { access(path, F_OK) != 0 && errno == ENOENT }

    private static func exists(_ path: String) -> CertificateError {
        CertificateError("\(path) already exists; pass --overwrite to replace it")
    }

    private static func failure(_ error: FileError) -> CertificateError { CertificateError("\(error)") }

    private static func failure(_ operation: String, _ path: String, _ number: Int32 = errno) -> CertificateError {
        failure(FileError(operation: operation, path: path, errno: number))
    }
}

extension CertificateFolder {
    package static let authorityCertificate = "ca.crt"
    package static let authorityKey = "ca.key"

    /// The authority that is kept here.
    package func authority() throws(CertificateError) -> CertificateAuthority {
        let file = path(of: Self.authorityCertificate)
        guard !Self.isMissing(file) else {
            throw CertificateError(
                "\(file) does not exist: create it with 'flotilla certs create-ca', or specify its directory with "
                    + "--certs")
        }
        let keyFile = path(of: Self.authorityKey)
        guard !Self.isMissing(keyFile) else {
            throw CertificateError(
                "\(keyFile) does not exist: create certificates on the machine where you ran 'flotilla certs "
                    + "create-ca'")
        }
        let certificate = try named(file) { () throws(CertificateError) in
            try Certificate(pem: try read(Self.authorityCertificate))
        }
        return try named(keyFile) { () throws(CertificateError) in
            try CertificateAuthority(certificate: certificate, key: try PrivateKey(pem: try read(Self.authorityKey)))
        }
    }

    /// Keeps a certificate as NAME.crt and its key as NAME.key.
    package func files(
        _ name: String, _ certificate: Certificate, _ key: PrivateKey
    ) throws(CertificateError) -> [NewFile] {
        [NewFile("\(name).key", try key.pem(), isSecret: true), NewFile("\(name).crt", try certificate.pem())]
    }

    /// Lets an error begin with the file that it is about.
    private func named<Value>(
        _ file: String, _ body: () throws(CertificateError) -> Value
    ) throws(CertificateError) -> Value {
        do throws(CertificateError) { return try body() } catch {
            throw error.description.contains(file) ? error : CertificateError("\(file): \(error)")
        }
    }
}
