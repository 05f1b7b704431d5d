import FlotillaPOSIX

/// The system's words for an error number, such as "No space left on device".
func systemErrorText(_ number: Int32) -> String {
    withUnsafeTemporaryAllocation(of: CChar.self, capacity: 256) { buffer in
        guard strerror_r(number, buffer.baseAddress!, buffer.count) == 0 else { return "error \(number)" }
        return String(cString: buffer.baseAddress!)
    }
}

/// The values of `errno` that simulated file systems fail with.
package enum SystemErrorNumber {
    package static let inputOutput = EIO
    package static let noEntry = ENOENT
    package static let noSpace = ENOSPC
    package static let isDirectory = EISDIR
    package static let notDirectory = ENOTDIR
    package static let notEmpty = ENOTEMPTY
    package static let wouldBlock = EWOULDBLOCK
}
