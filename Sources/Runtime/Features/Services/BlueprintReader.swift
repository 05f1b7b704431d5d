import FlotillaFleet
import FlotillaRaft
import FlotillaValues

/// Reads the parts of a blueprint, and reads on behind a fault to find all of them.
struct BlueprintReader {
    var faults: [String] = []

    private static let serviceFields: Set<String> = [
        "version", "instances", "labels", "spread", "near", "apart", "processors", "memory", "after", "command",
        "variables", "directory", "health", "timeouts", "release", "reconciling",
    ]
    private static let programFields = ["variables", "directory", "health"]

    mutating func members(
        of document: BlueprintDocument, at place: String, allowing names: Set<String>? = nil
    ) -> [String: BlueprintDocument] {
        guard case .object(let pairs) = document else {
            faults.append("\(place): expected an object")
            return [:]
        }
        var members: [String: BlueprintDocument] = [:]
        for (name, value) in pairs {
            if let names, !names.contains(name) {
                faults.append(
                    "\(place): unknown member '\(name)'; valid members: \(names.sorted().joined(separator: ", "))")
            } else if members.updateValue(value, forKey: name) != nil {
                faults.append("\(place): '\(name)' appears twice")
            }
        }
        return members
    }

    mutating func service(_ name: String, _ document: BlueprintDocument) -> ServiceSpec {
        let place = "services.\(name)"
        let members = members(of: document, at: place, allowing: Self.serviceFields)
        let version = whole(members["version"], "\(place).version", in: 1...Int(UInt32.max)) ?? 1
        let instances = instances(members["instances"], "\(place).instances") ?? 1...1
        var spec = ServiceSpec(name: name, version: UInt32(version), instances: instances.lowerBound)
        if instances.count > 1 { spec.instancesMost = instances.upperBound }
        spec.placement = placement(members, place)
        spec.after = names(members["after"], "\(place).after")
        if let timeouts = members["timeouts"] {
            let place = "\(place).timeouts"
            let times = self.members(of: timeouts, at: place, allowing: ["start", "stop"])
            spec.timeouts.start = duration(times["start"], "\(place).start") ?? spec.timeouts.start
            spec.timeouts.stop = duration(times["stop"], "\(place).stop") ?? spec.timeouts.stop
        }
        if let policy = members["release"] { spec.release = release(policy, "\(place).release") }
        spec.program = program(members, place)
        if let delay = spec.program?.timing.delay, delay > .zero, delay >= spec.timeouts.start {
            faults.append("\(place).health.delay: it must be shorter than timeouts.start")
        }
        if spec.program != nil, spec.instancesMost != nil {
            faults.append(
                "\(place).instances: a program cannot autoscale, because it reports no load; use a single number")
        }
        return spec
    }

    /// A number, or a range such as "2...5".
    private mutating func instances(_ value: BlueprintDocument?, _ place: String) -> ClosedRange<Int>? {
        guard value?.text != nil else {
            return whole(value, place, in: 0...ServiceSpec.instancesMax).map { $0...$0 }
        }
        return read(value, place, #"a number of instances, or a range such as "2...5""#) { value in
            let ends = (value.text ?? "").split(separator: "...", omittingEmptySubsequences: false).map { Int($0) }
            guard ends.count == 2, let least = ends[0], let most = ends[1], least >= 1, least <= most,
                most <= ServiceSpec.instancesMax
            else { return nil }
            return least...most
        }
    }

    private mutating func placement(_ members: [String: BlueprintDocument], _ place: String) -> ServicePlacement {
        var placement = ServicePlacement()
        placement.labels = texts(members["labels"], "\(place).labels").map { NodeLabel($0.key, $0.value) }.sorted()
        placement.spread = read(members["spread"], "\(place).spread", "the key of a label, such as \"zone\"", \.text)
        placement.reconciling =
            read(members["reconciling"], "\(place).reconciling", "conservative or aggressive") { value in
                switch value.text {
                case "conservative": .conservative
                case "aggressive": .aggressive
                default: nil
                }
            } ?? placement.reconciling
        placement.near = names(members["near"], "\(place).near")
        placement.apart = names(members["apart"], "\(place).apart")
        let processors = read(members["processors"], "\(place).processors", "a number from 0 to 1000, such as 0.5") {
            Self.number($0, upTo: 1_000)
        }
        placement.processors = Int(((processors ?? 0) * 1_000).rounded())
        placement.memory =
            read(
                members["memory"], "\(place).memory", #"an integer of bytes, or a size such as "512M" or "1.5G""#,
                Self.size) ?? 0
        return placement
    }

    /// Units are powers of 1,024, as in Docker and systemd, and "M", "MB", "Mi" and "MiB" mean the same.
    private static func size(_ value: BlueprintDocument) -> UInt64? {
        if case .integer(let number)? = value.scalar { return UInt64(exactly: number) }
        guard let text = value.text?.lowercased() else { return nil }
        let digits = text.prefix { "0123456789.".contains($0) }
        let unit = text.dropFirst(digits.count).trimmingPrefix(" ")
        guard let number = Double(digits), let power = ["k", "m", "g", "t"].firstIndex(of: unit.prefix(1)),
            ["", "b", "i", "ib"].contains(unit.dropFirst())
        else { return nil }
        // Rounded up, because 0 means no limit.
        return UInt64(exactly: (number * Double(1 << (10 * power + 10))).rounded(.up))
    }

    private mutating func release(_ document: BlueprintDocument, _ place: String) -> ReleasePolicy {
        let members = members(
            of: document, at: place, allowing: ["strategy", "minAvailable", "watch", "failuresMax"])
        var policy = ReleasePolicy()
        policy.strategy =
            read(members["strategy"], "\(place).strategy", "rolling, canary or blueGreen") { value in
                switch value.text {
                case "rolling": .rolling
                case "canary": .canary
                case "blueGreen": .blueGreen
                default: nil
                }
            } ?? policy.strategy
        policy.minAvailable = whole(members["minAvailable"], "\(place).minAvailable", in: 0...ServiceSpec.instancesMax)
        policy.watch = duration(members["watch"], "\(place).watch") ?? policy.watch
        let share = read(members["failuresMax"], "\(place).failuresMax", "a share from 0 to 1, such as 0.01") { value in
            Self.number(value, upTo: 1)
        }
        if let share { policy.failuresMax = Int((share * 1_000).rounded()) }
        return policy
    }

    // MARK: Programs

    private mutating func program(_ members: [String: BlueprintDocument], _ place: String) -> ServiceProgram? {
        guard let command = members["command"] else {
            for name in Self.programFields where members[name] != nil {
                faults.append("\(place).\(name): this applies only to a service with a program")
            }
            return nil
        }
        let form = #"a program and its arguments, such as ["./server", "--port", "{port}"]"#
        var program = ServiceProgram(words: read(command, "\(place).command", form, Self.words) ?? [])
        program.variables = texts(members["variables"], "\(place).variables")
        program.directory = read(members["directory"], "\(place).directory", #"a path such as "/srv/web""#, \.text)
        guard let health = members["health"], case .object = health else {
            program.health = check(members["health"], "\(place).health") ?? .running
            return program
        }
        let place = "\(place).health"
        let parts = self.members(
            of: health, at: place, allowing: ["check", "delay", "interval", "timeout", "failures"])
        let check = check(parts["check"], "\(place).check")
        if parts["check"] == nil || check == .running {
            faults.append(#"\#(place).check: timing needs a check of "port", a path or a program"#)
        }
        program.health = check ?? .running
        var timing = HealthTiming()
        timing.delay = duration(parts["delay"], "\(place).delay") ?? timing.delay
        timing.interval = duration(parts["interval"], "\(place).interval") ?? timing.interval
        timing.timeout = duration(parts["timeout"], "\(place).timeout") ?? timing.timeout
        timing.failures =
            whole(parts["failures"], "\(place).failures", in: HealthTiming.failureCounts) ?? timing.failures
        program.timing = timing
        return program
    }

    private mutating func check(_ value: BlueprintDocument?, _ place: String) -> ServiceProgram.HealthCheck? {
        let checks = #""running", "port", a path such as "/health", or a program such as ["./check", "{port}"]"#
        return read(value, place, checks) { value -> ServiceProgram.HealthCheck? in
            if let words = Self.words(value) { return .command(words) }
            return switch value.text {
            case "running": .running
            case "port": .port
            case let path? where path.hasPrefix("/") && path.utf8.allSatisfy({ (0x21...0x7E).contains($0) }):
                .http(path: path)
            default: nil
            }
        }
    }

    private static func words(_ value: BlueprintDocument) -> [String]? {
        guard case .array(let elements) = value else { return nil }
        let words = elements.compactMap(\.text)
        return words.count == elements.count && !words.isEmpty ? words : nil
    }

    // MARK: Values

    mutating func read<Value>(
        _ value: BlueprintDocument?, _ place: String, _ what: String, _ convert: (BlueprintDocument) -> Value?
    ) -> Value? {
        guard let value else { return nil }
        let converted = convert(value)
        if converted == nil { faults.append("\(place): expected \(what)") }
        return converted
    }

    private mutating func whole(_ value: BlueprintDocument?, _ place: String, in range: ClosedRange<Int>) -> Int? {
        read(value, place, "an integer from \(range.lowerBound) to \(range.upperBound)") { value in
            if case .integer(let number)? = value.scalar, range.contains(Int(number)) { Int(number) } else { nil }
        }
    }

    private static func number(_ value: BlueprintDocument, upTo limit: Double) -> Double? {
        let number: Double? =
            switch value.scalar {
            case .integer(let number)?: Double(number)
            case .number(let number)?: number
            default: nil
            }
        return number.flatMap { (0...limit).contains($0) ? $0 : nil }
    }

    private mutating func duration(_ value: BlueprintDocument?, _ place: String) -> Duration? {
        read(value, place, "a duration such as 500ms, 30s or 2m (at most 1d)") {
            $0.text.flatMap { DurationText.parse($0) }
        }
    }

    /// A list of services' names, or one of them; ascending.
    private mutating func names(_ value: BlueprintDocument?, _ place: String) -> [String] {
        let names = read(value, place, #"a list of services, such as ["database"]"#) { value -> [String]? in
            guard case .array(let elements) = value else { return value.text.map { [$0] } }
            let names = elements.compactMap(\.text)
            return names.count == elements.count ? names : nil
        }
        return Set(names ?? []).sorted()
    }

    private mutating func texts(_ value: BlueprintDocument?, _ place: String) -> [String: String] {
        guard let value else { return [:] }
        var texts: [String: String] = [:]
        for (name, value) in members(of: value, at: place) {
            texts[name] = read(value, "\(place).\(name)", "a text", \.text)
        }
        return texts
    }
}
