import CCrypto

/// An object of OpenSSL, freed with this one. What is shared between threads is only read there, which OpenSSL allows
/// (openssl-threads(7)).
final class OpenSSLObject: @unchecked Sendable {
    let pointer: OpaquePointer
    private let free: @Sendable (OpaquePointer) -> Void

    /// - Returns: nil if there is no object, as OpenSSL says that something failed.
    convenience init?(_ pointer: OpaquePointer?, free: @escaping @Sendable (OpaquePointer) -> Void) {
        guard let pointer else { return nil }
        self.init(owned: pointer, free: free)
    }

    init(owned pointer: OpaquePointer, free: @escaping @Sendable (OpaquePointer) -> Void) {
        (self.pointer, self.free) = (pointer, free)
    }

    deinit { free(pointer) }

    /// What failed last in this thread, such as "bad decrypt"; the thread's other failures are forgotten.
    static func lastFailure() -> String {
        defer { ERR_clear_error() }
        guard let reason = ERR_reason_error_string(ERR_peek_last_error()) else { return "unknown reason" }
        return String(cString: reason)
    }

    /// Bytes that `write` puts into a BIO; nil if it fails.
    static func written(_ write: (OpaquePointer) -> Int32) -> [UInt8]? {
        guard let buffer = BIO_new(BIO_s_mem()) else { return nil }
        defer { BIO_free(buffer) }
        guard write(buffer) == 1 else { return nil }
        var bytes: UnsafeMutablePointer<CChar>?
        let count = flotilla_bio_bytes(buffer, &bytes)
        return Array(UnsafeRawBufferPointer(start: bytes, count: count))
    }

    /// Lets `read` have a BIO with bytes; nil if there is no memory for it, or nothing to read.
    static func read(_ bytes: [UInt8], _ read: (OpaquePointer) -> OpaquePointer?) -> OpaquePointer? {
        bytes.withUnsafeBytes { bytes in
            guard let start = bytes.baseAddress, let count = Int32(exactly: bytes.count),
                let buffer = BIO_new_mem_buf(start, count)
            else { return nil }
            defer { BIO_free(buffer) }
            return read(buffer)
        }
    }
}
