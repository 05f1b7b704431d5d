import FlotillaIO
import FlotillaValues
import Foundation
import Testing

@testable import FlotillaHost

/// A minimal SDK, whose workflow functions are callbacks. It blocks, so tests run it with `hosted`.
final class TestHost {
    typealias Function = (_ execution: Execution, _ input: JSONValue) -> Void

    final class Execution {
        let number: UInt64
        unowned let host: TestHost
        var replies: [UInt32: (Frame) -> Void] = [:]
        var steps: [UInt32: (Frame) -> Frame?] = [:]
        var answer: () -> JSONValue = { .null }
        var accepts: (JSONValue) -> Bool = { _ in true }
        private var lastCall: UInt32 = 0

        init(_ number: UInt64, _ host: TestHost) { (self.number, self.host) = (number, host) }

        @discardableResult
        func call(
            _ kind: Frame.Kind, _ name: String = "", _ options: JSONValue? = nil, value: JSONValue? = nil,
            scope: UInt32 = 0, then: @escaping (Frame) -> Void = { _ in }
        ) -> UInt32 {
            lastCall += 1
            replies[lastCall] = then
            send(
                Frame(
                    kind: kind, call: lastCall, scope: scope, name: name, options: options?.canonicalBytes ?? [],
                    payload: value?.canonicalBytes ?? []))
            return lastCall
        }

        /// - Parameter run: returns nil to leave the attempt unanswered.
        func step(_ name: String, run: @escaping (Frame) -> Frame?, then: @escaping (Frame) -> Void) {
            steps[call(.step, name, then: then)] = run
        }

        func send(_ frame: Frame) {
            var frame = frame
            frame.execution = number
            host.send(frame)
        }

        func finish(_ value: JSONValue) { send(Frame(kind: .exit, payload: value.canonicalBytes)) }
    }

    let session: HostSession
    private let functions: [String: Function]
    private var (output, reader) = ([UInt8](), FrameReader())
    private var responses: [UInt32: Frame] = [:]
    private var lastRequest: UInt32 = 0
    private(set) var executions: [UInt64: Execution] = [:]
    private(set) var ready: JSONValue?
    private(set) var closed: Frame?
    private(set) var begunCount = 0
    /// Other hosts of the test, which go on while this one waits.
    var peers: [TestHost] = []

    init(_ options: [String: JSONValue], _ functions: [String: Function] = [:]) throws {
        (session, self.functions) = (try HostSession(), functions)
        let workflows = functions.keys.sorted().map { JSONValue.object(["name": .string($0), "version": 1]) }
        let hello = options.merging(["protocol": 1, "workflows": .array(workflows)]) { own, _ in own }
        send(Frame(kind: .hello, options: JSONValue.object(hello).canonicalBytes))
        try wait("ready or closed") { ready != nil || closed != nil }
    }

    deinit { session.close() }

    func send(_ frame: Frame) { frame.append(to: &output) }

    func exchange() throws {
        var buffer = [UInt8](repeating: 0, count: 1 << 14)
        let result = output.withUnsafeBytes { input in
            buffer.withUnsafeMutableBytes { session.exchange(input, into: $0) }
        }
        output = []
        guard case .wrote(let count) = result else { return }
        for frame in try buffer[..<count].withUnsafeBytes({ try reader.read($0) }) { handle(frame) }
    }

    func wait(_ what: String, until condition: () throws -> Bool) throws {
        let end = ContinuousClock.now + .seconds(60)
        while try !condition() {
            try #require(ContinuousClock.now < end, "waiting for \(what); closed: \(String(describing: closed?.json))")
            if output.isEmpty { session.pipe.signal.wait(milliseconds: peers.isEmpty ? 50 : 1) }
            try exchange()
            for peer in peers { try peer.exchange() }
        }
    }

    private func handle(_ frame: Frame) {
        let execution = executions[frame.execution]
        switch frame.kind {
        case .ready: ready = try? JSONValue(parsing: frame.options)
        case .closed: closed = frame
        case .response, .refusal: responses[frame.call] = frame
        case .begin:
            let execution = Execution(frame.execution, self)
            (executions[frame.execution], begunCount) = (execution, begunCount + 1)
            functions[frame.name]?(execution, frame.json)
        case .value, .failure, .rethrow: execution?.replies.removeValue(forKey: frame.call)?(frame)
        case .enter: execution?.replies[frame.call]?(frame)
        case .check:
            let isAccepted = execution?.accepts(frame.json) == true
            execution?.send(Frame(kind: .checked, call: frame.call, payload: isAccepted ? [] : Array("wrong".utf8)))
        case .turn: execution?.send(Frame(kind: .idle))
        case .over:
            if let execution { (execution.replies, execution.steps, execution.answer) = ([:], [:], { .null }) }
            executions[frame.execution] = nil
        case .query: send(Frame(kind: .done, call: frame.call, payload: execution?.answer().canonicalBytes ?? []))
        case .abort: send(Frame(kind: .failed, call: frame.call))
        case .attempt:
            guard var answer = execution?.steps[frame.scope].map({ $0(frame) }) ?? Frame(kind: .failed) else { return }
            answer.call = frame.call
            send(answer)
        default: break
        }
    }

    @discardableResult
    func request(_ name: String, _ body: JSONValue? = nil) throws -> Frame {
        lastRequest += 1
        let number = lastRequest
        send(Frame(kind: .request, flags: .idempotent, call: number, name: name, payload: body?.canonicalBytes ?? []))
        try wait(name) { responses[number] != nil }
        defer { responses[number] = nil }
        return try #require(responses[number])
    }

    func start(_ type: String, _ id: String, _ input: JSONValue = .null) throws {
        let answer = try request("POST /v1/workflows", ["type": .string(type), "id": .string(id), "input": input])
        try #require(answer.kind == .response, "\(answer.json)")
    }

    func result(_ id: String) throws -> JSONValue { try request("GET /v1/workflows/\(id)/result?wait=50s").json }
    func status(_ id: String) throws -> JSONValue? { try request("GET /v1/workflows/\(id)").json["status"] }

    /// - Returns: how `functions` differ from a run's history; null if they do not.
    func replay(_ id: String, _ functions: [String: Function]) throws -> JSONValue? {
        let history = try request("GET /host/history/\(id)").json
        return try TestHost(["role": "replay"], functions).request("POST /host/replay", history).json["mismatch"]
    }
}

extension Frame {
    var json: JSONValue { (try? JSONValue(parsing: payload)) ?? .null }

    static func done(_ value: JSONValue) -> Frame { Frame(kind: .done, payload: value.canonicalBytes) }
}

/// Runs a test on a thread that may block, with a directory that is removed afterwards.
func hosted(_ body: @escaping @Sendable (_ directory: String) throws -> Void) async throws {
    let directory = NSTemporaryDirectory() + "flotilla-host-" + UUID().uuidString
    defer { try? FileManager.default.removeItem(atPath: directory) }
    do {
        try await onThread("test-host") { try body(directory) }
    } catch is ExpectationFailedError {
        // On that thread the issue was recorded for no test.
        Issue.record("a requirement has failed")
    }
}
