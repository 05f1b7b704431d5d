import CCrypto
import FlotillaPOSIX

/// Why certificates or keys could not be taken from their files.
package struct TLSCredentialsError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Code: String, Sendable {
        /// No such file, or it cannot be read.
        case unreadable
        /// Others than its owner may read the key.
        case exposedKey
        /// The file has no PEM block of the kind that is asked for, or a damaged one.
        case notPEM
        /// The key is behind a password.
        case encryptedKey
        /// The key belongs to none of the certificates.
        case foreignKey
        /// OpenSSL refuses to work with it, mostly because a key is too short.
        case refused
    }
    package var code: Code
    package var message: String
    package var description: String { message }

    init(_ code: Code, _ message: String) { (self.code, self.message) = (code, message) }
}

/// The bytes of one file with certificates or a key; they are overwritten when it goes.
struct PEMFile: ~Copyable {
    /// Bundles of all authorities of the web have a quarter of it.
    static let bytesMax = 1024 * 1024

    private let path: String
    private let memory: UnsafeMutableRawBufferPointer
    private let content: UnsafeRawBufferPointer

    /// - Parameter isSecret: refused, as by ssh, where it is ours and others may read it.
    init(_ path: String, isSecret: Bool = false) throws(TLSCredentialsError) {
        let file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard file >= 0 else {
            throw TLSCredentialsError(.unreadable, "\(path) cannot be read: \(systemErrorText(errno)); check the path")
        }
        defer { close(file) }
        var status = stat()
        guard fstat(file, &status) == 0, status.st_mode & S_IFMT == S_IFREG, status.st_size <= Self.bytesMax else {
            throw TLSCredentialsError(.unreadable, "\(path) is not a file of certificates or keys; check the path")
        }
        if isSecret, status.st_uid == getuid(), status.st_mode & 0o077 != 0 {
            throw TLSCredentialsError(.exposedKey, "others can read the key \(path): chmod 600 \(path)")
        }
        let memory = UnsafeMutableRawBufferPointer.allocate(byteCount: Self.bytesMax, alignment: 1)
        var count = 0
        while count < memory.count {
            let some = read(file, memory.baseAddress! + count, memory.count - count)
            if some < 0, errno == EINTR { continue }
            guard some > 0 else { break }
            count += some
        }
        // Editors on Windows begin a file so, and the first block would not be found.
        let hasMark = memory.prefix(min(count, 3)).elementsEqual([0xEF, 0xBB, 0xBF])
        self.path = path
        self.memory = memory
        content = UnsafeRawBufferPointer(rebasing: memory[(hasMark ? 3 : 0)..<count])
    }

    deinit {
        OPENSSL_cleanse(memory.baseAddress, memory.count)
        memory.deallocate()
    }

    /// A copy that is not overwritten, so not for keys.
    var bytes: [UInt8] { Array(content) }

    /// All certificates, at least one, in their order.
    func certificates() throws(TLSCredentialsError) -> [Certificate] {
        let source = try source()
        defer { BIO_free(source) }
        var found: [Certificate] = []
        ERR_clear_error()
        while let certificate = PEM_read_bio_X509(source, nil, nil, nil) { found.append(Certificate(certificate)) }
        let isAtEnd = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE
        ERR_clear_error()
        guard isAtEnd else {
            throw TLSCredentialsError(
                .notPEM, "certificate \(found.count + 1) in \(path) is damaged; copy the file again, whole")
        }
        guard !found.isEmpty else {
            throw TLSCredentialsError(
                .notPEM,
                "\(path) contains no PEM certificate: expected a block that begins with -----BEGIN "
                    + "CERTIFICATE-----")
        }
        return found
    }

    func privateKey() throws(TLSCredentialsError) -> PrivateKey {
        let source = try source()
        defer { BIO_free(source) }
        ERR_clear_error()
        defer { ERR_clear_error() }
        var wasAsked = false
        // Without a function of ours OpenSSL would ask at the terminal.
        let key = PEM_read_bio_PrivateKey(
            source, nil,
            { _, _, _, wasAsked in
                wasAsked?.storeBytes(of: true, as: Bool.self)
                return -1
            }, &wasAsked)
        if let key { return PrivateKey(key) }
        if wasAsked {
            throw TLSCredentialsError(
                .encryptedKey, "the key \(path) has a password; remove it with: openssl pkey -in \(path) -out NEW")
        }
        throw TLSCredentialsError(
            .notPEM, "\(path) contains no valid PEM key: expected a block that begins with -----BEGIN PRIVATE KEY-----")
    }

    private func source() throws(TLSCredentialsError) -> OpaquePointer {
        guard let source = BIO_new_mem_buf(content.baseAddress, Int32(content.count)) else {
            throw TLSCredentialsError(.unreadable, "no memory for \(path)")
        }
        return source
    }
}
