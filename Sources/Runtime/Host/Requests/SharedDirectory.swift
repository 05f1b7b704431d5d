import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// Lets several processes open one data directory, as the workers of a web server do. The one that has the lock is the
/// node. The others send it their requests through a socket, and try for the lock when that closes.
struct SharedDirectory: Sendable {
    private static let (lockName, socketName) = ("host.lock", "host.socket")

    let path: String

    /// - Returns: nil if another process has the lock.
    func lock() throws -> (any FileLock)? {
        let files = PosixFileSystem()
        // Root's files would keep the owner's program from starting.
        if let owner = files.ownerOtherThanRoot(of: "\(path)/\(Self.lockName)") {
            throw NodeError(
                .dataUnusable,
                "the data in \(path) belongs to user \(owner); run this program as that user, not as root")
        }
        do throws(FileError) {
            try files.createDirectory(path)
            return try files.lock("\(path)/\(Self.lockName)")
        } catch {
            guard error.isLockHeld else { throw NodeError(.dataUnusable, error.description) }
            return nil
        }
    }

    /// Serves the other processes until the task is cancelled.
    /// - Parameter ready: the first frame that each of them gets.
    func serve(_ target: any RequestTarget, ready: Frame) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            while !Task.isCancelled {
                let listener = try LocalSocket.listen(Self.socketName, in: path)
                // A cleaner of temporary files may remove the socket.
                group.addTask {
                    while FileStamp("\(path)/\(Self.socketName)") != nil,
                        (try? await Task.sleep(for: .seconds(1))) != nil
                    {}
                    listener.shutDown()
                }
                while let socket = try await onThread("flotilla-accept", listener.accept) {
                    group.addTask { try? await Self.serve(FrameSocket(socket), target, ready) }
                }
            }
        }
    }

    private static func serve(_ socket: FrameSocket, _ target: any RequestTarget, _ ready: Frame) async throws {
        let tasks = NumberedTasks()
        defer { tasks.cancelAll() }
        socket.send(ready)
        try await socket.run { frame in
            guard frame.kind == .request else { return tasks.cancel(frame.call) }
            try tasks.start(frame.call) {
                let response: HTTPResponse
                do { response = try await target.respond(to: HostRequest(frame)) } catch {
                    response = .problem(Problem(describing: error))
                }
                return Frame(
                    kind: .response, call: frame.call, scope: UInt32(clamping: response.status), payload: response.body)
            } then: {
                socket.send($0)
            }
        }
    }

    /// - Throws: `FileError` if no node listens.
    func connect() throws -> Forwarder {
        try Forwarder(socket: FrameSocket(LocalSocket.connect(to: Self.socketName, in: path)))
    }
}

/// Sends requests to the process that is the node.
final class Forwarder: RequestTarget {
    private struct State {
        var waiting: [UInt32: Promise<HTTPResponse>] = [:]
        var last: UInt32 = 0
        var hasEnded = false
    }

    private let socket: FrameSocket
    private let state = Lock(State())

    fileprivate init(socket: FrameSocket) { self.socket = socket }

    /// Returns when the connection has ended, or the task is cancelled.
    func run(didConnect: @escaping @Sendable (_ ready: Frame) -> Void) async {
        // However it ends, the caller tries for the lock next.
        try? await socket.run { [state] frame in
            guard frame.kind == .response else { return didConnect(frame) }
            let response = HTTPResponse(status: Int(frame.scope), body: frame.payload)
            state.withLock { $0.waiting.removeValue(forKey: frame.call) }?.fulfill(response)
        }
        let waiting = state.withLock { state in
            state.hasEnded = true
            return exchange(&state.waiting, with: [:])
        }
        let lost = Problem.unavailable("the process that runs the node has ended, so the outcome is unknown")
        for response in waiting.values { response.fulfill(.problem(lost)) }
    }

    func respond(to request: HostRequest) async throws -> HTTPResponse {
        let response = Promise<HTTPResponse>()
        var frame = request.frame
        frame.call = try state.withLock { state in
            guard !state.hasEnded else { throw NotSent(reason: "no process has taken over the node yet") }
            state.last &+= 1
            state.waiting[state.last] = response
            return state.last
        }
        socket.send(frame)
        do {
            return try await response.wait()
        } catch {
            socket.send(Frame(kind: .withdraw, call: frame.call))
            throw error
        }
    }
}

/// Frames over a local socket, with one thread for each direction so that a stopped peer blocks no task.
private final class FrameSocket: Sendable {
    private let socket: LocalSocket
    private let signal: WakeSignal
    /// Nil once the connection has ended.
    private let output = Lock<[UInt8]?>([])

    init(_ socket: LocalSocket) throws { (self.socket, signal) = (socket, try WakeSignal()) }

    func send(_ frame: Frame) {
        var bytes: [UInt8] = []
        frame.append(to: &bytes)
        output.withLock { $0?.append(contentsOf: bytes) }
        signal.send()
    }

    /// Until the connection ends, or the task is cancelled.
    func run(_ receive: @escaping @Sendable (Frame) throws -> Void) async throws {
        try await withTaskCancellationHandler {
            try await withThrowingDiscardingTaskGroup { group in
                defer { end() }
                group.addTask { try await onThread("flotilla-write", self.write) }
                try await onThread("flotilla-read") { [socket] in
                    var reader = FrameReader()
                    while let bytes = socket.read() {
                        for frame in try bytes.withUnsafeBytes({ try reader.read($0) }) { try receive(frame) }
                    }
                }
            }
        } onCancel: {
            end()
        }
    }

    @Sendable private func write() {
        while let bytes = output.withLock({ output in output.map { _ in exchange(&output, with: []) ?? [] } }) {
            guard socket.write(bytes) else { return end() }
            signal.wait(milliseconds: -1)
            signal.take()
        }
    }

    private func end() {
        output.withLock { $0 = nil }
        socket.shutDown()
        signal.send()
    }
}
