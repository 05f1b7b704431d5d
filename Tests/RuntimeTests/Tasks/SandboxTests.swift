import FlotillaAPI
import FlotillaIO
import Foundation
import Glibc
import Testing

@testable import FlotillaFeatures
@testable import FlotillaTasks

/// Whether bubblewrap is installed, and this machine lets it make a sandbox.
private let hasBubblewrap: Bool = {
    let trial = Process()
    trial.executableURL = URL(filePath: "/usr/bin/bwrap")
    trial.arguments = ["--unshare-all", "--ro-bind", "/", "/", "/bin/true"]
    guard (try? trial.run()) != nil else { return false }
    trial.waitUntilExit()
    return trial.terminationStatus == 0
}()

@Suite("Programs in a sandbox", .enabled(if: hasBubblewrap, "bubblewrap is not installed, or makes no sandbox here"))
struct SandboxTests {
    /// Runs a script in a sandbox whose folder has "data", and keys and a token that are hidden.
    private func run(
        _ script: String, hasNetwork: Bool = false, _ change: (inout Sandbox) -> Void = { _ in }
    ) async throws -> (text: String, status: Int32?) {
        let folder = FileManager.default.temporaryDirectory.appending(path: "sandbox-\(UUID())").path
        try FileManager.default.createDirectory(atPath: folder + "/certs", withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        for name in ["data", "token", "certs/client.key"] {
            try Data(name.utf8).write(to: URL(filePath: "\(folder)/\(name)"))
        }
        var sandbox = Sandbox(
            folder: folder, hasNetwork: hasNetwork, hiddenFolder: "certs/ca.crt/..", hiddenFile: "./token")
        change(&sandbox)
        try await sandbox.check()
        let end = try await ChildProgram.run(
            sandbox.words(around: ["/bin/bash", "-c", script]), input: [], environment: sandbox.environment)
        return (String(decoding: end.output, as: UTF8.self), end.status)
    }

    @Test("they read the worker's folder but not its keys, and write to a /tmp of their own")
    func files() async throws {
        #expect(try await run("cat data") == ("data", 0))
        #expect(try await run("echo 1 > /tmp/new && cat /tmp/new") == ("1\n", 0))
        for script in ["cat token", "cat certs/client.key", "echo 1 > data", "ls /home", "ls /root", "cat /etc/shadow"]
        {
            let (text, status) = try await run(script)
            #expect(text.isEmpty && status != 0, "\(script)")
        }
    }

    @Test("they have no capabilities, even under root")
    func capabilities() async throws {
        #expect(try await run("grep CapEff /proc/self/status") == ("CapEff:\t0000000000000000\n", 0))
    }

    @Test("they inherit only the usual variables and those that are named")
    func variables() async throws {
        let name = try #require(
            Terminal.environmentNames.first { name in
                !["PATH", "LANG", "LC_", "TERM", "TZ", "HOME", "PWD", "OLDPWD", "SHLVL", "_"].contains {
                    name.hasPrefix($0)
                }
            })
        #expect(try await run("printenv \(name)").status == 1)
        #expect(try await run("printenv PATH").status == 0)
        for pattern in [name, name.dropLast() + "*", "*"] {
            #expect(try await run("printenv \(name)") { $0.variables = [pattern] }.status == 0, "\(pattern)")
        }
    }

    @Test("each writable folder has a size, and the other folders in memory are read-only")
    func temporarySpace() async throws {
        for folder in ["/tmp", "/var/tmp", "/dev/shm"] {
            let script = "echo 1 > \(folder)/small && echo small && head -c 2000000 /dev/zero > \(folder)/large"
            #expect(try await run(script) { $0.temporaryBytes = 1_000_000 } == ("small\n", 1), "\(folder)")
        }
        for path in ["/new", "/dev/new", "certs/new"] { #expect(try await run("touch \(path)").status == 1, "\(path)") }
    }

    @Test("they read further paths that are named, which must exist")
    func paths() async throws {
        #expect(try await run("cat \(#filePath)").status == 1)
        #expect(try await run("cat \(#filePath)") { $0.paths = [#filePath] }.status == 0)
        let error = await #expect(throws: CommandError.self) { try await run("true") { $0.paths = ["missing"] } }
        #expect(error?.description.contains("--sandbox-path missing") == true)
    }

    @Test("they get SIGTERM and their grace period")
    func grace() async throws {
        var limits = ChildProgram.Limits()
        limits.processor = .milliseconds(500)
        let script = "trap 'sleep 0.2; echo saved; exit' TERM; while :; do :; done"
        let end = try await ChildProgram.run(
            Sandbox(folder: "/").words(around: ["/bin/sh", "-c", script]), input: [], limits: limits,
            grace: .seconds(60))
        #expect(end.limit == .processor && end.output == Array("saved\n".utf8))
    }

    @Test("they reach no network, not even this machine, unless it is named")
    func network() async throws {
        let port = try LoopbackListener()
        defer { port.close() }
        let script = "exec 3<>/dev/tcp/127.0.0.1/\(port.number)"
        #expect(try await run(script).status != 0)
        #expect(try await run(script, hasNetwork: true).status == 0)
    }

    @Test("a worker whose folder is that of its keys does not start")
    func keysInTheFolder() async throws {
        let sandbox = Sandbox(folder: "/srv/worker", hiddenFolder: "./ca.crt/..")
        let error = await #expect(throws: CommandError.self) { try await sandbox.check() }
        #expect(error?.description.contains("/srv/worker contains its keys") == true)
    }
}

/// Takes connections on loopback, and says nothing.
private struct LoopbackListener {
    let descriptor: Int32
    let number: UInt16

    init() throws {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let result = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
                bind(descriptor, address, length) | listen(descriptor, 8) | getsockname(descriptor, address, &length)
            }
        }
        try #require(result == 0)
        self.descriptor = descriptor
        number = UInt16(bigEndian: address.sin_port)
    }

    func close() { _ = Glibc.close(descriptor) }
}
