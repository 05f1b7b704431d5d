import Glibc

/// Says what a task works on where that ends the process: by an overflow, an index that is out of range, a `fatalError`, a
/// recursion without an end, or a call of `exit`. The mark's text is then in a file, and the next start finds it there.
///
/// The signal's handler finds the mark by the task that runs on its thread; what was there before it handles the signal
/// afterwards.
package final class TrapMark: Sendable {
    @TaskLocal package static var current: TrapMark?
    /// What of it the task is at, such as a step.
    @TaskLocal package static var part = ""

    private let file: TrapFile?
    private let text: [UInt8]
    private let slot: WorkTable.Slot?

    /// - Parameters:
    ///   - file: nil where nothing is to be written.
    ///   - slot: where it stands that its task is at work, for a process that is killed.
    package init(_ text: [UInt8], file: TrapFile?, slot: WorkTable.Slot? = nil) {
        self.text = text
        self.file = file
        self.slot = slot
    }

    /// The task is at work until `leave` was called as often; while it only waits it ends no process.
    package func enter() { slot?.enter() }
    package func leave() { slot?.leave() }

    /// What stands in the file for a trap of the current task: the text and the part, each behind its length.
    package static var record: [UInt8]? {
        current.map { record($0.text, part) }
    }

    package static func record(_ text: [UInt8], _ part: String) -> [UInt8] {
        [text, Array(part.utf8)].flatMap { bytes in
            withUnsafeBytes(of: UInt32(bytes.count).littleEndian) { Array($0) } + bytes
        }
    }

    /// The texts and parts of a file, in its order; what was cut off is left out.
    package static func records(in bytes: [UInt8]) -> [(text: [UInt8], part: String)] {
        var rest = bytes[...]
        func next() -> [UInt8]? {
            guard rest.count >= 4 else { return nil }
            let count = rest.prefix(4).reversed().reduce(0) { $0 << 8 | Int($1) }
            guard rest.count >= 4 + count else { return nil }
            defer { rest = rest.dropFirst(4 + count) }
            return Array(rest.dropFirst(4).prefix(count))
        }
        var records: [(text: [UInt8], part: String)] = []
        while let text = next(), let part = next() { records.append((text, String(decoding: part, as: UTF8.self))) }
        return records
    }

    /// In a signal's handler: nothing here takes a lock or allocates.
    fileprivate static func writeCurrent() {
        guard let mark = current, let file = mark.file?.descriptor else { return }
        mark.text.withUnsafeBytes { append($0, to: file) }
        _ = part.utf8.withContiguousStorageIfAvailable { append(UnsafeRawBufferPointer($0), to: file) }
    }

    private static func append(_ bytes: UnsafeRawBufferPointer, to file: CInt) {
        var count = UInt32(bytes.count).littleEndian
        _ = write(file, &count, 4)
        _ = write(file, bytes.baseAddress, bytes.count)
    }
}

/// Where the marks of one node are written.
package final class TrapFile: Sendable {
    fileprivate let descriptor: CInt

    /// - Returns: nil where the file cannot be opened.
    package init?(_ path: String) {
        descriptor = open(path, O_CREAT | O_WRONLY | O_APPEND | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return nil }
        // The runtimes of Go and Java handle these signals themselves, and survive them.
        if !Embedding.isEmbedded { _ = trapHandlers }
    }

    deinit { close(descriptor) }

    /// Keeps these records and no others: the rest are known where they have to be.
    package func replaceRecords(with records: [UInt8]) {
        _ = ftruncate(descriptor, 0)
        if !records.isEmpty { _ = write(descriptor, records, records.count) }
    }
}

/// The signals of a process that cannot go on, and what handled them before.
private let trapSignals = [SIGILL, SIGTRAP, SIGABRT, SIGFPE, SIGBUS, SIGSEGV]

/// `nonisolated(unsafe)`: written once, before the handlers that read it are in place.
private nonisolated(unsafe) let formerHandlers = UnsafeMutablePointer<sigaction>.allocate(capacity: 65)

/// Put in place once for the process.
private let trapHandlers: Void = {
    // The first use of a task-local value initializes it, which a signal's handler must not do.
    _ = (TrapMark.current, TrapMark.part)
    for signal in trapSignals {
        sigaction(signal, nil, formerHandlers + Int(signal))
    }
    for signal in trapSignals {
        var action = sigaction()
        action.sa_flags = SA_SIGINFO | Int32(bitPattern: UInt32(SA_ONSTACK))
        action.__sigaction_handler.sa_sigaction = { signal, info, _ in
            TrapMark.writeCurrent()
            sigaction(signal, formerHandlers + Int(signal), nil)
            // An instruction that trapped does so again; a signal that was sent has to be sent again.
            if let info, info.pointee.si_code <= 0 { raise(signal) }
        }
        sigaction(signal, &action, nil)
    }
    // It runs on the thread that has called `exit`, and the end of a service is no run's.
    atexit { TrapMark.writeCurrent() }
}()

/// A stack for the handlers of a thread's signals: one that has overflown its own has no room for them there.
enum SignalStack {
    /// The handlers, Swift's report of the crash among them, need a few pages.
    private static let bytes = 64 << 10

    /// Frees a thread's when the thread ends.
    private static let key: pthread_key_t? = {
        var key = pthread_key_t()
        let code = pthread_key_create(&key) { memory in
            var none = stack_t()
            none.ss_flags = CInt(SS_DISABLE)
            sigaltstack(&none, nil)
            free(memory)
        }
        return code == 0 ? key : nil
    }()

    /// Gives the calling thread one, unless it has one.
    static func prepare() {
        guard !Embedding.isEmbedded, let key, pthread_getspecific(key) == nil else { return }
        var known = stack_t()
        guard sigaltstack(nil, &known) == 0, known.ss_flags & CInt(SS_DISABLE) != 0,
            let memory = malloc(bytes)
        else { return }
        var stack = stack_t()
        (stack.ss_sp, stack.ss_size) = (memory, bytes)
        guard sigaltstack(&stack, nil) == 0 else { return free(memory) }
        pthread_setspecific(key, memory)
    }
}
