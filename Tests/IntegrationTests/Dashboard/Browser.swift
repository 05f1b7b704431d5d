import FlotillaIO
import Foundation
import Glibc
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

/// A headless Chromium. It is asked by its DevTools protocol: JSON texts that each end in a zero byte, over two pipes
/// (https://chromedevtools.github.io/devtools-protocol). One question at a time.
actor Browser {
    /// Nil where none is installed.
    static let path: String? = ["/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"]
        .first { (path: String) in access(path, X_OK) == 0 }
    static let missing: Comment = "there is no Chromium here: apt-get install chromium"

    private let process: ChildProcess
    private let (questions, answers): (Int32, Int32)
    private var unread: [UInt8] = []
    private var count: Int64 = 0
    private var session: String?
    /// Errors that nobody caught, and what pages and the browser itself wrote to the console.
    private(set) var complaints: [String] = []

    /// Leaves no process behind.
    /// - Parameter directory: for the browser's own files.
    static func with<Result: Sendable>(
        _ directory: String, _ body: (Browser) async throws -> Result
    ) async throws -> Result {
        let browser = try Browser(directory)
        do {
            try await browser.attach()
            let result = try await body(browser)
            try await browser.close()
            return result
        } catch {
            await browser.kill()
            throw error
        }
    }

    private init(_ directory: String) throws {
        let pipes = ["\(directory)/browser.in", "\(directory)/browser.out"]
        for pipe in pipes { try #require(mkfifo(pipe, 0o600) == 0, "\(pipe): \(String(cString: strerror(errno)))") }
        // For both directions, since an end alone would wait for the other one.
        (questions, answers) = (
            Glibc.open(pipes[0], O_RDWR | O_CLOEXEC), Glibc.open(pipes[1], O_RDWR | O_CLOEXEC)
        )
        var arguments = [
            try #require(Self.path), "--headless=new", "--remote-debugging-pipe", "--disable-gpu", "--no-first-run",
            "--disable-background-networking", "--disable-component-update", "--disable-sync",
            // The nodes' certificates are of an authority that nobody knows.
            "--ignore-certificate-errors", "--user-data-dir=\(directory)/browser",
        ]
        if getuid() == 0 { arguments.append("--no-sandbox") }
        process = try ChildProcess(
            path: "/bin/sh", arguments: ["-c", #"exec "$@" 3<"$0.in" 4>"$0.out""#, "\(directory)/browser"] + arguments,
            environment: ["TMPDIR": directory, "HOME": directory], log: "\(directory)/browser.log")
    }

    private func attach() async throws {
        let targets = try await call("Target.getTargets")["targetInfos"]?.items ?? []
        let page = try #require(targets.first { $0["type"] == "page" }?["targetId"])
        session = try await call("Target.attachToTarget", ["targetId": page, "flatten": true])["sessionId"]?.text
        for domain in ["Page", "Runtime", "Log"] { try await call("\(domain).enable") }
    }

    private func close() async throws {
        session = nil
        try await call("Browser.close")
        await process.wait(limit: .seconds(30))
        closePipes()
    }

    private func kill() {
        process.send(signal: SIGKILL)
        while process.poll() == nil { usleep(1_000) }
        closePipes()
    }

    private func closePipes() { for pipe in [questions, answers] { Glibc.close(pipe) } }

    // MARK: Protocol

    @discardableResult
    private func call(_ method: String, _ parameters: JSONValue = .object([:])) async throws -> JSONValue {
        count += 1
        var question: [String: JSONValue] = ["id": .integer(count), "method": .string(method), "params": parameters]
        question["sessionId"] = session.map(JSONValue.string)
        let bytes = JSONValue.object(question).canonicalBytes + [0]
        try #require(write(questions, bytes, bytes.count) == bytes.count)
        while true {
            let message = try await next()
            guard message["id"] == .integer(count) else {
                note(message)
                continue
            }
            if let error = message["error"] { throw BenchError("\(method): \(error["message"]?.text ?? "")") }
            return message["result"] ?? .null
        }
    }

    private func next() async throws -> JSONValue {
        while true {
            if let end = unread.firstIndex(of: 0) {
                defer { unread.removeFirst(end + 1) }
                return try JSONValue(parsing: Array(unread[..<end]))
            }
            let answers = answers
            unread += try await BlockingPool.shared.run {
                var ready = pollfd(fd: answers, events: Int16(POLLIN), revents: 0)
                let patience = Int32(CommandDesk.patience.components.seconds) * 1_000
                guard poll(&ready, 1, patience) == 1 else { throw BenchError("the browser does not answer") }
                var buffer = [UInt8](repeating: 0, count: 1 << 16)
                let count = read(answers, &buffer, buffer.count)
                return Array(buffer.prefix(max(0, count)))
            }
        }
    }

    private func note(_ event: JSONValue) {
        let parameters = event["params"]
        switch event["method"]?.text {
        case "Runtime.exceptionThrown":
            let details = parameters?["exceptionDetails"]
            complaints.append((details?["exception"]?["description"] ?? details?["text"])?.text ?? "an error")
        case "Runtime.consoleAPICalled":
            complaints.append(
                (parameters?["args"]?.items ?? []).map { $0["value"]?.text ?? "?" }.joined(separator: " "))
        case "Log.entryAdded":
            let entry = parameters?["entry"]
            complaints.append("\(entry?["text"]?.text ?? "") \(entry?["url"]?.text ?? "")")
        default: break
        }
    }

    // MARK: What somebody does

    /// - Parameter isDark: whether the system's colours are.
    func show(width: Int64, height: Int64 = 900, isDark: Bool = false) async throws {
        try await call(
            "Emulation.setDeviceMetricsOverride",
            ["width": .integer(width), "height": .integer(height), "deviceScaleFactor": 1, "mobile": false])
        try await call(
            "Emulation.setEmulatedMedia",
            ["features": [["name": "prefers-color-scheme", "value": isDark ? "dark" : "light"]]])
        try await call("Emulation.setScrollbarsHidden", ["hidden": true])
    }

    /// What can be seen now, as PNG.
    func picture() async throws -> Data {
        let data = try await call("Page.captureScreenshot", ["format": "png"])["data"]?.text
        return try #require(data.flatMap { Data(base64Encoded: $0) })
    }

    func open(_ address: String) async throws { try await call("Page.navigate", ["url": .string(address)]) }

    /// - Returns: the value of an expression, once it is there.
    @discardableResult
    func evaluate(_ expression: String) async throws -> JSONValue {
        let answer = try await call(
            "Runtime.evaluate",
            ["expression": .string(expression), "awaitPromise": true, "returnByValue": true])
        if let details = answer["exceptionDetails"] {
            throw BenchError("\(expression): \(details["exception"]?["description"]?.text ?? "fails")")
        }
        return answer["result"]?["value"] ?? .null
    }

    /// Waits until an expression is true.
    func wait(for expression: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let deadline = ContinuousClock.now + CommandDesk.patience
        // While a page is left there is none to ask.
        while (try? await evaluate("!!(\(expression))")) != true {
            guard ContinuousClock.now < deadline else {
                let text = try await evaluate("document.body.innerText").text ?? ""
                try #require(Bool(false), "never so: \(expression)\n\(text)", sourceLocation: sourceLocation)
                return
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    /// Waits until a text can be read somewhere in the page.
    func wait(says text: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        try await wait(for: "document.body.innerText.includes(\(quoted(text)))", sourceLocation: sourceLocation)
    }

    /// Presses the button with this text, of the dialog if there is one.
    func press(_ text: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let button =
            "[...(document.querySelector('dialog') ?? document).querySelectorAll('button')]"
            + ".find((button) => !button.hidden && button.textContent === \(quoted(text)))"
        try await wait(for: button, sourceLocation: sourceLocation)
        try await evaluate("\(button).click()")
    }

    /// Types into a field of the dialog.
    func fill(_ name: String, _ text: String) async throws {
        let field = "document.querySelector('dialog [name=\(name)]')"
        try await wait(for: field)
        try await evaluate("\(field).value = \(quoted(text))")
    }
}

/// As JavaScript writes a text.
func quoted(_ text: String) -> String { String(decoding: JSONValue.string(text).canonicalBytes, as: UTF8.self) }
