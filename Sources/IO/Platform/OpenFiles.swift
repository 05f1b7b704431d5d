import CPlatform

/// How many files and connections this process may have open.
package enum OpenFiles {
    /// Raises the limit as far as the system lets a process do it by itself: the usual 1,024 are for programs that call
    /// `select`, and fewer than a node has clients.
    /// - Returns: the limit from now on.
    @discardableResult
    package static func raiseLimit() -> Int { Int(clamping: flotilla_raise_file_limit()) }
}
