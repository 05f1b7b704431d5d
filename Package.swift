// swift-tools-version: 6.2
import PackageDescription

// Set by `make verify` and by CI, so that a newer compiler's warnings stop no user.
let warningsAreErrors = Context.environment["FLOTILLA_WARNINGS_AS_ERRORS"] == "1"

// Set by `make mutants`: the package then contains the bugs that its tests must find, behind a switch.
let containsMutants = Context.environment["FLOTILLA_MUTANTS"] == "1"

let baseSettings: [SwiftSetting] =
    [
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("InternalImportsByDefault"),
        .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    ] + (warningsAreErrors ? [.treatAllWarnings(as: .error)] : [])
    + (containsMutants ? [.define("FLOTILLA_MUTANTS")] : [])

// FlotillaIO does without this check: the compiler counts a member of a glibc struct to whichever C module it loads first,
// so that a build would pass or fail by which files are compiled together.
let settings = baseSettings + [.enableUpcomingFeature("MemberImportVisibility")]

// Checks of exclusive access at run time take a twentieth of a busy node's time, so they are left to debug builds.
// Preconditions, bounds and overflows are checked in all builds.
let optimization: [SwiftSetting] = [.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))]
let lowerSettings = settings + optimization

let lower: [Target.Dependency] = ["FlotillaIO", "FlotillaRaft", "FlotillaActors"]
let middle: [Target.Dependency] = ["FlotillaValues", "FlotillaRuns", "FlotillaFleet", "FlotillaWorkflows"]
let features: [Target.Dependency] = ["FlotillaJobs", "FlotillaTasks", "FlotillaServices"]
let belowFeatures = lower + middle + ["FlotillaRouting", "FlotillaAPI", "FlotillaFeatures"]
let upper: [Target.Dependency] =
    middle + [
        "FlotillaRouting", "FlotillaAPI", "FlotillaFeatures", "FlotillaClients", "FlotillaNode", "FlotillaProxy",
        "FlotillaCommands",
    ] + features
/// Names of functions stay in a program, for backtraces; tables of lines would be the larger half of it.
let programs: [LinkerSetting] = [
    .unsafeFlags(["-Xlinker", "--strip-debug"], .when(platforms: [.linux], configuration: .release))
]
/// For those inside the package who look behind what is public.
let all = lower + upper + ["Flotilla"]

let package = Package(
    name: "flotilla",
    products: [
        .library(name: "Flotilla", targets: ["Flotilla"]),
        .library(name: "FlotillaSimulation", targets: ["FlotillaSimulation"]),
        // The C ABI, linked against this machine's libraries. `make library` builds the self-contained libflotilla.so.
        .library(name: "FlotillaC", type: .dynamic, targets: ["FlotillaHost"]),
        .executable(name: "flotilla", targets: ["FlotillaExecutable"]),
        .executable(name: "flotilla-examples", targets: ["FlotillaExamples"]),
        .executable(name: "flotilla-bench", targets: ["FlotillaBenchmarks"]),
        .executable(name: "flotilla-simulate", targets: ["FlotillaExplorer"]),
        .executable(name: "flotilla-conformance", targets: ["FlotillaConformance"]),
    ],
    targets: [
        // MARK: IO: everything that touches a C library or a file descriptor
        .systemLibrary(
            name: "CLibuv", path: "Sources/IO/CLibuv", pkgConfig: "libuv",
            providers: [.apt(["libuv1-dev"])]),
        .systemLibrary(
            name: "CHTTPParser", path: "Sources/IO/CHTTPParser",
            providers: [.apt(["libhttp-parser-dev"])]),
        .systemLibrary(
            name: "CISAL", path: "Sources/IO/CISAL", pkgConfig: "libisal",
            providers: [.apt(["libisal-dev"])]),
        .systemLibrary(
            name: "CCurl", path: "Sources/IO/CCurl", pkgConfig: "libcurl",
            providers: [.apt(["libcurl4-openssl-dev"])]),
        // Without pkgConfig, which would link the library: shim.h says why it is opened when it is needed.
        .systemLibrary(
            name: "CRocksDB", path: "Sources/IO/CRocksDB",
            providers: [.apt(["librocksdb-dev"])]),
        .systemLibrary(
            name: "CZstd", path: "Sources/IO/CZstd", pkgConfig: "libzstd",
            providers: [.apt(["libzstd-dev"])]),
        .systemLibrary(
            name: "CCrypto", path: "Sources/IO/CCrypto", pkgConfig: "openssl",
            providers: [.apt(["libssl-dev"])]),
        .target(name: "CPlatform", path: "Sources/IO/Platform/CPlatform"),
        .target(name: "FlotillaPOSIX", path: "Sources/IO/Platform/POSIX", swiftSettings: baseSettings),
        .target(
            name: "FlotillaIO",
            dependencies: [
                "CLibuv", "CHTTPParser", "CISAL", "CCurl", "CRocksDB", "CZstd", "CCrypto", "CPlatform", "FlotillaPOSIX",
            ],
            path: "Sources/IO",
            exclude: [
                "CLibuv", "CHTTPParser", "CISAL", "CCurl", "CRocksDB", "CZstd", "CCrypto", "Platform/CPlatform",
                "Platform/POSIX",
            ],
            swiftSettings: baseSettings + optimization),

        // MARK: Actors: who holds state
        .target(name: "FlotillaRaft", path: "Sources/Actors/Raft", swiftSettings: lowerSettings),
        .target(
            name: "FlotillaActors", dependencies: ["FlotillaIO", "FlotillaRaft"],
            path: "Sources/Actors", exclude: ["Raft", "Protos"], swiftSettings: lowerSettings),

        // MARK: Runtime: what users touch, and what it stands on; each may import what stands above it here, as
        // docs/internals/architecture.md says more narrowly
        .target(
            name: "FlotillaValues", dependencies: lower, path: "Sources/Runtime/Values", swiftSettings: lowerSettings),
        .target(
            name: "FlotillaRuns", dependencies: lower + ["FlotillaValues"], path: "Sources/Runtime/Runs",
            swiftSettings: lowerSettings),
        .target(
            name: "FlotillaFleet", dependencies: lower + ["FlotillaValues"], path: "Sources/Runtime/Fleet",
            swiftSettings: lowerSettings),
        .target(
            name: "FlotillaWorkflows", dependencies: lower + ["FlotillaValues", "FlotillaRuns"],
            path: "Sources/Runtime/Workflows", swiftSettings: lowerSettings),
        .target(
            name: "FlotillaRouting", dependencies: lower + middle, path: "Sources/Runtime/Routing",
            swiftSettings: lowerSettings),
        .target(
            name: "FlotillaAPI", dependencies: lower + middle, path: "Sources/Runtime/API", swiftSettings: settings),
        .target(name: "CDashboard", path: "Sources/Runtime/Features/Dashboard/CDashboard", exclude: ["web"]),
        .target(
            name: "FlotillaFeatures",
            dependencies: lower + middle + ["FlotillaRouting", "FlotillaAPI", "CDashboard"],
            path: "Sources/Runtime/Features", exclude: ["Dashboard/CDashboard", "Jobs", "Tasks", "Services"],
            swiftSettings: settings),
        .target(
            name: "FlotillaJobs", dependencies: belowFeatures, path: "Sources/Runtime/Features/Jobs",
            swiftSettings: settings),
        .target(
            name: "FlotillaTasks", dependencies: belowFeatures, path: "Sources/Runtime/Features/Tasks",
            swiftSettings: settings),
        .target(
            name: "FlotillaServices", dependencies: belowFeatures, path: "Sources/Runtime/Features/Services",
            swiftSettings: settings),
        .target(
            name: "FlotillaClients",
            dependencies: lower + [
                "FlotillaValues", "FlotillaRuns", "FlotillaWorkflows", "FlotillaRouting", "FlotillaFeatures",
            ],
            path: "Sources/Runtime/Client", swiftSettings: settings),
        .target(
            name: "FlotillaNode",
            dependencies: belowFeatures + features + ["FlotillaClients"],
            path: "Sources/Runtime/Node", swiftSettings: settings),
        .target(
            name: "FlotillaProxy",
            dependencies: lower + middle + ["FlotillaAPI"], path: "Sources/Runtime/Proxy", swiftSettings: settings),
        .target(
            name: "FlotillaCommands",
            dependencies: belowFeatures + features + ["FlotillaNode", "FlotillaProxy"],
            path: "Sources/Runtime/Command", swiftSettings: settings),
        .target(
            name: "Flotilla", dependencies: lower + upper, path: "Sources/Runtime/Flotilla", swiftSettings: settings),
        .target(
            name: "CSimulationHook", path: "Sources/Runtime/Simulation/CSimulationHook",
            linkerSettings: [.linkedLibrary("dispatch")]),
        .target(
            name: "FlotillaSimulation",
            dependencies: all + ["CSimulationHook"],
            path: "Sources/Runtime/Simulation", exclude: ["CSimulationHook"],
            swiftSettings: lowerSettings),
        .target(
            name: "FlotillaHost", dependencies: all + ["FlotillaSimulation"], path: "Sources/Runtime/Host",
            swiftSettings: lowerSettings),
        .executableTarget(
            name: "FlotillaExecutable", dependencies: ["Flotilla", "FlotillaIO"],
            path: "Sources/Runtime/Executable", swiftSettings: settings, linkerSettings: programs),

        .executableTarget(
            name: "FlotillaExamples", dependencies: ["Flotilla"], path: "Examples", exclude: ["README.md"],
            // Users copy these files, so they get only the public API.
            packageAccess: false,
            swiftSettings: settings),

        // MARK: Benchmarks: node processes seen from outside, and the core alone
        .target(name: "CAllocations", path: "Benchmarks/CAllocations"),
        .executableTarget(
            name: "FlotillaBenchmarks",
            dependencies: all + ["CAllocations"],
            path: "Benchmarks",
            exclude: [
                "orders.jsonl", "CAllocations", "Thresholds/swift-6.3.txt", "Peers/setup", "Peers/Programs",
                "Goals/measure", "Languages", "Results", "README.md",
            ],
            swiftSettings: settings,
            // Debian 12's valgrind, by which `micro` counts, gives up on the debug information of this program.
            linkerSettings: programs),

        // MARK: Scenarios: what simulations run, for the tests and for `flotilla-simulate`, which looks for new seeds
        .target(
            name: "FlotillaScenarios",
            dependencies: all + ["FlotillaSimulation"],
            path: "Tests/Scenarios", exclude: ["regressions.txt", "hashes.txt"], swiftSettings: settings),
        .executableTarget(
            name: "FlotillaExplorer", dependencies: ["FlotillaIO", "FlotillaScenarios", "FlotillaSimulation"],
            path: "Tests/Explorer", swiftSettings: settings),
        .executableTarget(
            name: "FlotillaConformance", dependencies: ["Flotilla"], path: "Tests/Conformance/Swift",
            // The SDKs of other languages match the public API.
            packageAccess: false,
            swiftSettings: settings),

        // MARK: Tests mirror the sources
        .target(name: "FlotillaTestSupport", path: "Tests/Support", swiftSettings: settings),
        .testTarget(
            name: "RaftTests", dependencies: ["FlotillaRaft"], path: "Tests/RaftTests",
            exclude: ["Conformance/Scenarios"],
            swiftSettings: settings),
        .testTarget(
            name: "IOTests", dependencies: ["FlotillaIO", "CLibuv", "CPlatform"], path: "Tests/IOTests",
            swiftSettings: settings),
        .testTarget(
            name: "ActorsTests",
            dependencies: [
                "FlotillaIO", "FlotillaRaft", "FlotillaActors", "FlotillaSimulation", "FlotillaScenarios",
                "FlotillaTestSupport",
            ],
            path: "Tests/ActorsTests", swiftSettings: settings),
        // Only a test target can use `@testable`, so the fixtures of the runtime's tests are one.
        .testTarget(
            name: "RuntimeTestSupport", dependencies: all + ["FlotillaSimulation", "FlotillaTestSupport"],
            path: "Tests/RuntimeTests/Support", swiftSettings: settings),
        .testTarget(
            name: "ScenarioTests",
            dependencies: [
                "FlotillaIO", "FlotillaRaft", "FlotillaActors", "FlotillaSimulation", "FlotillaScenarios",
                "FlotillaExplorer",
            ],
            path: "Tests/ScenarioTests", swiftSettings: settings),
        .testTarget(
            name: "ExampleTests",
            dependencies: all + ["FlotillaExamples", "FlotillaSimulation"],
            path: "Tests/ExampleTests", swiftSettings: settings),
        .testTarget(
            name: "BenchmarkTests",
            dependencies: all + ["FlotillaBenchmarks"],
            path: "Tests/BenchmarkTests", swiftSettings: settings),
        .testTarget(
            name: "IntegrationTests", dependencies: all + ["FlotillaBenchmarks"],
            path: "Tests/IntegrationTests", swiftSettings: settings),
    ],
    swiftLanguageModes: [.v6]
)

for module in [
    "Values", "Runs", "Fleet", "Workflows", "Routing", "API", "Features", "Jobs", "Tasks", "Services", "Client", "Node",
    "Proxy", "Command", "Simulation", "Structure",
] {
    package.targets.append(
        .testTarget(
            name: module + "Tests",
            dependencies: all + ["FlotillaSimulation", "FlotillaTestSupport", "RuntimeTestSupport"],
            path: "Tests/RuntimeTests/" + module, swiftSettings: settings))
}

package.targets.append(
    .testTarget(
        name: "HostTests", dependencies: all + ["FlotillaSimulation", "FlotillaHost"], path: "Tests/RuntimeTests/Host",
        swiftSettings: settings))

// Tests check the optimized modules, but optimizing their own code would take longer than running it.
for target in package.targets where target.isTest {
    target.swiftSettings?.append(.unsafeFlags(["-Onone"], .when(configuration: .release)))
}

// All tests link into one bundle, so only leaving some out of the package saves their build.
if let only = Context.environment["FLOTILLA_ONLY_TESTS"], !only.isEmpty {
    // Set by `make test ONLY=Jobs,Proxy` and by `make test-dist`: those test targets, with their simulations.
    let kept = only.split(separator: ",").map { $0 + "Tests" } + ["RuntimeTestSupport"]
    package.targets.removeAll { $0.isTest && !kept.contains($0.name) }
} else if Context.environment["FLOTILLA_ALL_TESTS"] != "1" {
    // Simulated fleets and node processes are too slow without optimization. `make test-dist` and `make long` run them.
    let slow = ["Scenario", "Simulation", "Example", "Benchmark", "Integration", "Host"].map { $0 + "Tests" }
    package.targets.removeAll { slow.contains($0.name) }
    let mixed = ["Actors", "Workflows", "Features", "Jobs", "Tasks", "Services", "Node"].map { $0 + "Tests" }
    for target in package.targets where mixed.contains(target.name) {
        target.exclude.append("Simulated")
        target.dependencies.removeAll { if case .byNameItem("FlotillaScenarios", _) = $0 { true } else { false } }
    }
}
