import FlotillaValues

/// Something in a blueprint that cannot be, with its place there.
package struct BlueprintProblem: Hashable, Sendable, CustomStringConvertible {
    /// As "services.mailer.instances".
    package var place: String
    package var message: String

    package init(_ place: String, _ message: String) { (self.place, self.message) = (place, message) }
    package var description: String { "\(place): \(message)" }
}

extension Blueprint {
    package static let servicesMax = 1_000
    /// Of all services of a fleet together, as the number of them.
    package static let instancesMax = 20_000
    package static let nameBytesMax = 64

    /// How many there are at most.
    var instanceCount: Int {
        services.reduce(0) { sum, spec in
            sum + min(max(spec.instancesMost ?? 0, spec.instances), ServiceSpec.instancesMax)
        }
    }

    /// All that is wrong with it by itself; what other blueprints have to do with it the state knows.
    package var problems: [BlueprintProblem] {
        var problems: [BlueprintProblem] = []
        if !Self.isName(name) { problems.append(BlueprintProblem("name", "'\(name)' \(Self.nameRule)")) }
        if services.count > Self.servicesMax {
            problems.append(BlueprintProblem("services", "there are \(services.count), of \(Self.servicesMax) at most"))
        }
        if instanceCount > Self.instancesMax {
            problems.append(
                BlueprintProblem("services", "they have \(instanceCount) instances, of \(Self.instancesMax) at most"))
        }
        for (spec, next) in zip(services, services.dropFirst()) where spec.name >= next.name {
            let isTwice = spec.name == next.name
            problems.append(
                BlueprintProblem(
                    "services.\(next.name)", isTwice ? "it is there twice" : "names are in ascending order"))
        }
        for spec in services {
            problems += spec.problems.map { BlueprintProblem("services.\(spec.name)\($0.place)", $0.message) }
        }
        if problems.isEmpty, let circle = circle {
            let place = "services.\(circle[0]).after"
            problems.append(
                BlueprintProblem(place, "they wait for each other: \((circle + [circle[0]]).joined(separator: ", "))"))
        }
        return problems
    }

    package static func isName(_ text: String) -> Bool {
        (1...nameBytesMax).contains(text.utf8.count)
            && text.utf8.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."):
                    true
                default: false
                }
            }
    }

    fileprivate static let nameRule =
        "is no name: write up to \(nameBytesMax) letters, digits, dots, hyphens and underscores"

    /// Services of which each waits for the next, and the last for the first; nil where there are none.
    private var circle: [String]? {
        var left = Dictionary(uniqueKeysWithValues: services.map { ($0.name, Set($0.after + $0.placement.near)) })
        // Those that wait for nobody are taken out until nobody is left, or a circle.
        while let free = left.first(where: { $0.value.allSatisfy { left[$0] == nil } }) { left[free.key] = nil }
        guard var name = left.keys.min() else { return nil }
        var path: [String] = []
        while !path.contains(name) {
            path.append(name)
            name = left[name]!.filter { left[$0] != nil }.min()!
        }
        return Array(path[path.firstIndex(of: name)!...])
    }
}

extension ServiceSpec {
    /// With places that begin with a dot, or are empty.
    fileprivate var problems: [BlueprintProblem] {
        var problems: [BlueprintProblem] = []
        func check(_ isFine: Bool, _ place: String, _ message: @autoclosure () -> String) {
            if !isFine { problems.append(BlueprintProblem(place, message())) }
        }
        check(Blueprint.isName(name), "", "'\(name)' \(Blueprint.nameRule)")
        check(version > 0, ".version", "versions begin with 1")
        check(
            (0...Self.instancesMax).contains(instances), ".instances",
            "\(instances) is not between 1 and \(Self.instancesMax); to end the service, remove it")
        if let most = instancesMost {
            check(
                instances > 0 && (instances...max(instances, Self.instancesMax)).contains(most), ".instances",
                "\(instances) to \(most) is no range up to \(Self.instancesMax)")
        }
        for (place, names) in [(".after", after), (".near", placement.near), (".apart", placement.apart)] {
            for other in names { check(Blueprint.isName(other), place, "'\(other)' \(Blueprint.nameRule)") }
        }
        check(!after.contains(name), ".after", "it would wait for itself")
        check(!placement.near.contains(name), ".near", "it would wait for itself")
        if let both = placement.near.first(where: placement.apart.contains) {
            check(false, ".apart", "\(both) is to be near as well")
        }
        check(
            (0...Self.processorsMax).contains(placement.processors), ".processors",
            "it is not between 0 and \(Self.processorsMax / 1_000)")
        check(placement.memory <= Self.memoryMax, ".memory", "it is more than \(Self.memoryMax) bytes")
        check(placement.spread != "", ".spread", "it names no label")
        let least = release.minAvailable ?? 0
        // Scaling to zero needs no other edit.
        check(
            least >= 0 && (least <= instances || instances == 0), ".release.minAvailable",
            "\(least) is not between 0 and \(instances)")
        check(!isSingle || least == 0, ".release.minAvailable", "of one instance none is left while it is replaced")
        for (place, time) in [
            (".release.watch", release.watch), (".timeouts.start", timeouts.start), (".timeouts.stop", timeouts.stop),
        ] {
            check((.zero...Self.timeMax).contains(time), place, "it is not between nothing and a day")
        }
        check(
            (0...1_000).contains(release.failuresMax), ".release.failuresMax", "it is not between nothing and all")
        check(timeouts.start > .zero, ".timeouts.start", "nothing starts in no time")
        if let program { problems += program.problems }
        return problems
    }
}

extension ServiceProgram {
    package static let bytesMax = 64 * 1_024
    private static let pathBytesMax = 4_000

    fileprivate var problems: [BlueprintProblem] {
        var problems: [BlueprintProblem] = []
        if words.first?.isEmpty ?? true { problems.append(BlueprintProblem(".command", "it names no program")) }
        let texts = words + variables.flatMap { [$0.key, $0.value] }
        if texts.reduce(0, { $0 + $1.utf8.count }) > Self.bytesMax {
            problems.append(BlueprintProblem(".command", "it takes more than \(Self.bytesMax) bytes"))
        }
        if texts.contains(where: { $0.utf8.contains(0) }) {
            problems.append(BlueprintProblem(".command", "no program can be given a zero byte"))
        }
        for name in variables.keys.sorted() where !Self.isVariable(name) {
            problems.append(BlueprintProblem(".variables", "'\(name)' is no name of a variable"))
        }
        let isAsked =
            switch health {
            case .port, .http: true
            case .running, .command: false
            }
        if isAsked, !texts.contains(where: { $0.contains("{port}") }) {
            problems.append(
                BlueprintProblem(".health", "the program is not told of its port: write {port} where it is"))
        }
        switch health {
        case .running, .port: break
        case .http(let path) where !path.hasPrefix("/"):
            problems.append(BlueprintProblem(".health", "'\(path)' is no path: it begins with /"))
        case .command(let words) where words.first?.isEmpty ?? true:
            problems.append(BlueprintProblem(".health", "it names no program"))
        case .http, .command: break
        }
        if let directory, !(1...Self.pathBytesMax).contains(directory.utf8.count) || directory.utf8.contains(0) {
            problems.append(
                BlueprintProblem(".directory", "a path has 1 to \(Self.pathBytesMax) bytes, and no zero byte"))
        }
        for (isFine, name, range) in [
            ((.zero...ServiceSpec.timeMax).contains(timing.delay), "delay", "0 and a day"),
            (HealthTiming.intervals.contains(timing.interval), "interval", "100ms and a day"),
            (HealthTiming.timeouts.contains(timing.timeout), "timeout", "1ms and a minute"),
            (HealthTiming.failureCounts.contains(timing.failures), "failures", "1 and 1000"),
        ] where !isFine {
            problems.append(BlueprintProblem(".health.\(name)", "it is not between \(range)"))
        }
        return problems
    }

    private static func isVariable(_ name: String) -> Bool {
        Blueprint.isName(name) && !name.utf8.contains { $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: ".") }
            && !("0"..."9").contains(name.first!)
    }
}
