import FlotillaActors
package import FlotillaValues

/// What a fleet is to keep running under one name: as an operator wrote it, with the defaults filled in.
package struct ServiceSpec: Hashable, Sendable {
    package static let instancesMax = 10_000
    /// Thousandths.
    package static let processorsMax = 1_000_000
    package static let memoryMax: UInt64 = 1 << 50
    /// Of each time in it.
    package static let timeMax: Duration = .seconds(86_400)

    package var name: String
    /// Which registered version runs. Of a program it only says that this is another one than before.
    package var version: UInt32
    /// One means one at most: the next begins when the former has certainly ended.
    package var instances: Int
    /// Where it is set there are more instances while they are busy, up to so many, and `instances` at least.
    package var instancesMost: Int?
    package var placement = ServicePlacement()
    /// Nil runs the Swift service that nodes have registered under this name.
    package var program: ServiceProgram?
    package var release = ReleasePolicy()
    package var timeouts = ServiceTimeouts()
    /// Services that must be ready first, ascending.
    package var after: [String] = []

    package init(name: String, version: UInt32, instances: Int) {
        self.name = name
        self.version = version
        self.instances = instances
    }

    package var isSingle: Bool { instances == 1 && instancesMost == nil }

    /// Whether instances of `other` can keep running when this spec is applied. A program gets its memory limit when it
    /// starts, so a new limit needs a rollout.
    package func runsSame(as other: ServiceSpec, atLevel level: UInt32) -> Bool {
        version == other.version && program == other.program
            && (program == nil || level < FeatureLevel.release3 || placement.memory == other.placement.memory)
    }

    /// The first setting that nodes below `FeatureLevel.release3` would reject or fail to decode.
    var newerSetting: String? {
        if instances == 0 { return "instances: 0" }
        if program?.directory != nil { return "a working directory" }
        return program?.timing ?? HealthTiming() == HealthTiming() ? nil : "the timing of a health check"
    }

    /// What a node must have registered to run it; nil for a program.
    package var type: WorkflowType? { program == nil ? WorkflowType(name, version: version) : nil }
}

/// Where instances may run, and which places are better.
package struct ServicePlacement: Hashable, Sendable {
    /// A node has all of these.
    package var labels: [NodeLabel] = []
    /// Instances are spread evenly over the values of this label, then over nodes.
    package var spread: String?
    /// Services that run on the same node, and those that do not.
    package var near: [String] = []
    package var apart: [String] = []
    /// What an instance takes of its node: thousandths of a processor, and bytes.
    package var processors = 0
    package var memory: UInt64 = 0
    package var reconciling = Reconciling.conservative

    /// What is done about instances that run.
    package enum Reconciling: UInt32, Sendable {
        /// They stay where they may be.
        case conservative = 1
        /// They are also spread evenly again, as when nodes have come.
        case aggressive
    }

    package init() {}
}

/// A program that runs as an instance. `{port}` in its words and variables is a free port of the node.
package struct ServiceProgram: Hashable, Sendable {
    package var words: [String]
    package var variables: [String: String] = [:]
    package var health = HealthCheck.running
    package var timing = HealthTiming()
    /// The working directory of the program and its health check; nil for the node's own.
    package var directory: String?

    package enum HealthCheck: Hashable, Sendable {
        /// It has not ended.
        case running
        /// It takes connections on `{port}`.
        case port
        /// It answers on `{port}` to this path with 2xx.
        case http(path: String)
        /// This program ends with 0.
        case command([String])
    }

    package init(words: [String]) { self.words = words }
}

/// When a program's health is checked. Stored specs omit the defaults, so those must never change.
package struct HealthTiming: Hashable, Sendable {
    package static let intervals: ClosedRange<Duration> = .milliseconds(100)...ServiceSpec.timeMax
    /// A check occupies a thread, and delays a stop.
    package static let timeouts: ClosedRange<Duration> = .milliseconds(1)...Duration.seconds(60)
    package static let failureCounts = 1...1_000

    /// From the program's start to its first check.
    package var delay = Duration.zero
    /// Between checks of a program that is ready.
    package var interval = Duration.seconds(2)
    package var timeout = Duration.seconds(2)
    /// The consecutive failed checks that restart the program.
    package var failures = 3

    package init() {}
}

/// How instances of another version take the place of those that run.
package struct ReleasePolicy: Hashable, Sendable {
    package enum Strategy: UInt32, Sendable {
        /// A few at a time.
        case rolling = 1
        /// One first, which is watched, then the others.
        case canary
        /// All of the new ones beside the old ones, which end when those are ready.
        case blueGreen
    }

    package var strategy = Strategy.rolling
    /// So many are ready at each moment; nil for one less than there are, and one of one is replaced with a gap.
    package var minAvailable: Int?
    /// For how long new instances must have been ready before they count, and a canary is watched.
    package var watch: Duration = .seconds(10)
    /// Thousandths of what instances report that may fail; beyond it the release goes back.
    package var failuresMax = 10

    package init() {}
}

/// How long each part of an instance's life may take.
package struct ServiceTimeouts: Hashable, Sendable {
    package var start: Duration = .seconds(120)
    package var stop: Duration = .seconds(30)

    package init() {}
}
