import FlotillaCommands
import FlotillaIO

// The functions of flotilla.h, which documents them.

private enum Status {
    static let (closed, forked, busy, system): (Int32, Int32, Int32, Int32) = (-1, -2, -3, -4)
}

/// The open handles. A number is never used twice, so a stale one cannot reach another node.
private let sessions = Lock<(open: [Int64: HostSession], last: Int64)>(([:], 0))

/// In a fork, any lock may be held by a thread that is gone, so this comes before all else.
private func withSession<Result: BinaryInteger>(_ handle: Int64, _ body: (HostSession) -> Result) -> Result {
    guard !Embedding.isFork else { return Result(Status.forked) }
    return sessions.withLock { $0.open[handle] }.map(body) ?? Result(Status.closed)
}

@_cdecl("flotilla_abi")
public func flotillaABI() -> UInt32 { UInt32(Hello.protocolVersion) }

@_cdecl("flotilla_open")
public func flotillaOpen() -> Int64 {
    guard !Embedding.isFork else { return Int64(Status.forked) }
    Embedding.begin()
    guard let session = try? HostSession() else { return Int64(Status.system) }
    return sessions.withLock { sessions in
        sessions.last += 1
        sessions.open[sessions.last] = session
        return sessions.last
    }
}

@_cdecl("flotilla_fd")
public func flotillaDescriptor(_ handle: Int64) -> Int32 { withSession(handle) { $0.pipe.signal.descriptor } }

@_cdecl("flotilla_wait")
public func flotillaWait(_ handle: Int64, _ milliseconds: Int32) -> Int32 {
    withSession(handle) { $0.pipe.signal.wait(milliseconds: milliseconds) ? 1 : 0 }
}

@_cdecl("flotilla_exchange")
public func flotillaExchange(
    _ handle: Int64, _ input: UnsafeRawPointer?, _ inputSize: Int, _ output: UnsafeMutableRawPointer?,
    _ outputCapacity: Int
) -> Int64 {
    withSession(handle) { session in
        let exchange = session.exchange(
            UnsafeRawBufferPointer(start: input, count: input == nil ? 0 : max(0, inputSize)),
            into: UnsafeMutableRawBufferPointer(start: output, count: output == nil ? 0 : max(0, outputCapacity)))
        return switch exchange {
        case .wrote(let count): Int64(count)
        case .busy: Int64(Status.busy)
        case .closed: Int64(Status.closed)
        }
    }
}

@_cdecl("flotilla_close")
public func flotillaClose(_ handle: Int64) {
    guard !Embedding.isFork else { return }
    sessions.withLock { $0.open.removeValue(forKey: handle) }?.close()
}

@_cdecl("flotilla_main")
public func flotillaMain() {
    Terminal.reserveClosedStreams()
    Task { await FlotillaCommand.main(workflows: []) }
    // The command ends the process.
    guard let never = try? WakeSignal() else { exitProcess(1) }
    while true { never.wait(milliseconds: -1) }
}
