import Foundation
import Testing

/// A port to another system touches one folder, as docs/internals/platform.md describes.
@Suite struct PlatformFolderTests {
    private static let sources = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../../Sources").standardized

    /// The lines of code that contain one of `words`, in the libraries' Swift files outside `folder`.
    private func lines(containing words: [String], outside folder: String) throws -> [String] {
        let paths = try FileManager.default.subpathsOfDirectory(atPath: Self.sources.path).filter { path in
            path.hasSuffix(".swift") && !path.hasPrefix(folder) && !path.contains("/Executable/")
                && !path.contains(".docc/")
        }
        try #require(paths.count > 100, "only \(paths.count) files were found")
        return try paths.flatMap { path in
            try String(contentsOf: Self.sources.appendingPathComponent(path), encoding: .utf8).split(separator: "\n")
                .map { $0.trimmingCharacters(in: .whitespaces) }
                .filter { line in !line.hasPrefix("//") && words.contains { line.contains($0) } }
                .map { "\(path): \($0)" }
        }
    }

    @Test("only the platform folder names Glibc, or reads /proc and /sys")
    func linux() throws {
        #expect(try lines(containing: ["Glibc", "\"/proc/", "\"/sys/"], outside: "IO/Platform/") == [])
    }

    @Test("the engine leaves casts of the runtime's objects to SwiftRuntime, which a node verifies at its start")
    func runtime() throws {
        let casts = try lines(containing: ["unsafeBitCast"], outside: "Runtime/Simulation/")
        #expect(casts.filter { $0.hasPrefix("Runtime/") } == [])
    }

    @Test("only FlotillaIO calls the C library")
    func posix() throws {
        #expect(try lines(containing: ["FlotillaPOSIX", "CPlatform"], outside: "IO/") == [])
    }
}
