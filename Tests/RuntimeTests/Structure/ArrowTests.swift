import Foundation
import Testing

/// The modules' arrows run one way, as docs/internals/architecture.md shows them; the core imports nothing.
@Suite struct ArrowTests {
    private static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../..").standardized

    private static let below: Set = ["FlotillaIO", "FlotillaRaft", "FlotillaActors"]
    /// What is replicated, the values that it is made of, and the engine.
    private static let middle: Set = ["FlotillaValues", "FlotillaRuns", "FlotillaFleet", "FlotillaWorkflows"]
    private static let upper: Set = [
        "FlotillaRouting", "FlotillaAPI", "FlotillaFeatures", "FlotillaClients", "FlotillaNode", "FlotillaProxy",
        "FlotillaCommands", "FlotillaJobs", "FlotillaTasks", "FlotillaServices",
    ]
    private static let features: Set = [
        "FlotillaRouting", "FlotillaAPI", "FlotillaFeatures", "FlotillaJobs", "FlotillaTasks", "FlotillaServices",
    ]
    /// Jobs, tasks and services do not import each other.
    private static let belowFeatures = below.union(middle).union(["FlotillaRouting", "FlotillaAPI", "FlotillaFeatures"])

    /// What may be imported below a folder; the first match counts, so inner folders come first.
    private static let allowed: [(folder: String, modules: Set<String>)] = [
        ("Sources/Actors/Raft/", []),
        ("Sources/Actors/", ["FlotillaIO", "FlotillaRaft"]),
        (
            "Sources/IO/",
            [
                "CLibuv", "CHTTPParser", "CISAL", "CCurl", "CRocksDB", "CZstd", "CCrypto", "Glibc", "Dispatch",
                "Synchronization", "CPlatform", "FlotillaPOSIX",
            ]
        ),
        ("Sources/Runtime/Values/", below.union(["FoundationEssentials"])),
        ("Sources/Runtime/Runs/", below.union(["FlotillaValues", "Synchronization"])),
        ("Sources/Runtime/Fleet/", below.union(["FlotillaValues"])),
        (
            "Sources/Runtime/Workflows/",
            below.union(["FlotillaValues", "FlotillaRuns", "FoundationEssentials"])
        ),
        ("Sources/Runtime/Routing/", below.union(middle)),
        ("Sources/Runtime/API/", below.union(middle)),
        ("Sources/Runtime/Features/Jobs/", belowFeatures),
        ("Sources/Runtime/Features/Tasks/", belowFeatures),
        ("Sources/Runtime/Features/Services/", belowFeatures),
        ("Sources/Runtime/Features/", below.union(middle).union(["FlotillaRouting", "FlotillaAPI", "CDashboard"])),
        (
            "Sources/Runtime/Client/",
            below.union(["FlotillaValues", "FlotillaRuns", "FlotillaWorkflows", "FlotillaRouting", "FlotillaFeatures"])
        ),
        (
            "Sources/Runtime/Node/",
            below.union(middle).union(features).union(["FlotillaClients"])
        ),
        ("Sources/Runtime/Proxy/", below.union(middle).union(["FlotillaAPI"])),
        (
            "Sources/Runtime/Command/",
            below.union(middle).union(features).union(["FlotillaNode", "FlotillaProxy"])
        ),
        ("Sources/Runtime/Flotilla/", below.union(middle).union(upper)),
        (
            "Sources/Runtime/Simulation/",
            below.union(middle).union(upper).union(["Flotilla", "CSimulationHook"])
        ),
        ("Sources/Runtime/Host/", below.union(middle).union(upper).union(["FlotillaSimulation"])),
        ("Sources/Runtime/Executable/", ["Flotilla", "FlotillaIO", "FoundationEssentials", "Glibc"]),
    ]

    @Test("every module imports only what stands below it, and the core imports nothing")
    func arrows() throws {
        let sources = Self.root.appendingPathComponent("Sources")
        let files = try #require(FileManager.default.enumerator(at: sources, includingPropertiesForKeys: nil))
        var count = 0
        for case let file as URL in files where file.pathExtension == "swift" {
            let path = String(file.standardized.path.dropFirst(Self.root.path.count + 1))
            // The tutorial's code is its readers'.
            if path.contains(".docc/") { continue }
            let rule = try #require(Self.allowed.first { path.hasPrefix($0.folder) }, "\(path) has no rule")
            count += 1
            for line in try String(contentsOf: file, encoding: .utf8).split(separator: "\n") {
                let words = line.split(separator: " ")
                guard let position = words.firstIndex(of: "import"), position + 1 < words.count,
                    words[..<position].allSatisfy({
                        ["public", "internal", "package"].contains($0) || $0.hasPrefix("@")
                    })
                else { continue }
                // The import of one type reads "import struct Module.Name".
                let name = words[position + (words[position + 1] == "struct" ? 2 : 1)]
                let module = String(name.prefix(while: { $0 != "." }))
                #expect(rule.modules.contains(module), "\(path) imports \(module)")
            }
        }
        #expect(count > 100, "only \(count) files were looked at")
    }
}
