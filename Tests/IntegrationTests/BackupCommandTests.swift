import FlotillaIO
import FoundationEssentials
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

@Suite("flotilla backup", .timeLimit(.minutes(4)))
struct BackupCommandTests {
    @Test("a fleet that is lost is restored from a backup, waits on hold, and finishes its runs on three nodes")
    func restore() async throws {
        try await CommandDesk.with("backup") { desk in
            try await desk.start("open", ["step:a", "signal", "step:c"])
            try await desk.wait("open", says: "signal")
            let file = "\(desk.directory)/friday"
            #expect(try await desk.run(["backup", "create", file]).output.hasPrefix("Backed up 1 run to \(file)"))
            #expect(try await desk.refused("backup", "create", file).contains("\(file) exists"))
            #expect(try await desk.flotilla("backup", "verify", file).contains("every checksum matches"))
            await desk.cluster.killAll()

            let data = "\(desk.directory)/node-1"
            #expect(try await desk.refused("backup", "restore", file, "--data", data).contains("is not empty"))
            for node in 1...3 { try FileManager.default.removeItem(atPath: "\(desk.directory)/node-\(node)") }
            #expect(try await desk.flotilla("backup", "restore", file, "--data", data).contains("fleet resume"))
            try await desk.cluster.start()
            try await desk.flotilla("workflow", "signal", "open", "word", "--value", "\"b\"")
            #expect(try await desk.flotilla("fleet", "hold").contains("The fleet is on hold"))
            #expect(try await desk.json("workflow", "describe", "open", "--json")["status"] == "running")
            try await desk.flotilla("fleet", "resume")
            #expect(try await desk.flotilla("workflow", "result", "open") == "[\"a\",\"b\",\"c\"]\n")
            try await desk.flotilla("fleet", "reset-time")
        }
    }

    @Test("a truncated, corrupted or foreign file is refused by name, and its restore leaves nothing behind")
    func damaged() async throws {
        try await CommandDesk.with("backup-damaged") { desk in
            let (file, data) = ("\(desk.directory)/whole", "\(desk.directory)/restored")
            #expect(try await desk.run(["backup", "create", file]).code == .exited(0))
            let bytes = [UInt8](try Data(contentsOf: URL(filePath: file)))
            var flipped = bytes
            flipped[bytes.count / 2] ^= 1
            let cases = [
                ("is truncated", Array(bytes.dropLast())), ("is corrupted", flipped),
                ("is not a Flotilla backup", Array("some text".utf8)),
            ]
            for (number, (reason, content)) in cases.enumerated() {
                let path = "\(desk.directory)/bad-\(number)"
                try Data(content).write(to: URL(filePath: path))
                #expect(try await desk.refused("backup", "verify", path).contains("\(path) \(reason)"))
                #expect(try await desk.refused("backup", "restore", path, "--data", data).contains("\(path) \(reason)"))
                #expect(try FileManager.default.contentsOfDirectory(atPath: data).isEmpty)
            }
        }
    }
}
