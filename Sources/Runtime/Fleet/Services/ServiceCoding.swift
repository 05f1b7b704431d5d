import FlotillaActors
package import FlotillaIO
import FlotillaRaft
import FlotillaValues

// Blueprints as bytes; see Protos/management.proto.

extension Blueprint {
    package func write(to writer: inout ProtobufWriter) {
        writer.string(1, name)
        writer.varint(2, revision)
        for spec in services { writer.message(3) { spec.write(to: &$0) } }
        writer.signed(4, changedAt)
        writer.bool(5, isAtomic)
        if let former {
            writer.message(6) { writer in for spec in former { writer.message(1) { spec.write(to: &$0) } } }
        }
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(name: "", revision: 0, services: [])
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: revision = try reader.varint()
            case 3:
                var inner = try reader.message()
                services.append(try ServiceSpec(from: &inner))
            case 4: changedAt = try reader.signed()
            case 5: isAtomic = try reader.bool()
            case 6:
                var (inner, specs) = (try reader.message(), [ServiceSpec]())
                while let field = try inner.next() {
                    guard field == 1 else { throw inner.unknownField(in: "a former blueprint") }
                    var nested = try inner.message()
                    specs.append(try ServiceSpec(from: &nested))
                }
                former = specs
            default: throw reader.unknownField(in: "a blueprint")
            }
        }
    }
}

extension ServiceSpec {
    package func write(to writer: inout ProtobufWriter) {
        writer.string(1, name)
        writer.varint(2, UInt64(version))
        writer.varint(3, UInt64(max(0, instances)))
        for label in placement.labels { writer.message(4) { label.write(to: &$0) } }
        if let spread = placement.spread { writer.stringAlways(5, spread) }
        for other in placement.near { writer.stringAlways(6, other) }
        for other in placement.apart { writer.stringAlways(7, other) }
        writer.varint(8, UInt64(max(0, placement.processors)))
        writer.varint(9, placement.memory)
        if let program { writer.message(10) { program.write(to: &$0) } }
        writer.varint(11, UInt64(release.strategy.rawValue))
        if let least = release.minAvailable { writer.varintAlways(12, UInt64(max(0, least))) }
        writer.signed(13, release.watch.clampedNanoseconds)
        writer.varint(14, UInt64(max(0, release.failuresMax)))
        writer.signed(15, timeouts.start.clampedNanoseconds)
        writer.signed(16, timeouts.stop.clampedNanoseconds)
        for other in after { writer.stringAlways(17, other) }
        writer.varint(18, UInt64(placement.reconciling.rawValue))
        if let most = instancesMost { writer.varintAlways(19, UInt64(max(0, most))) }
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(name: "", version: 0, instances: 0)
        (release.watch, release.failuresMax, timeouts.start, timeouts.stop) = (.zero, 0, .zero, .zero)
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: version = try reader.uint32()
            case 3: instances = Int(clamping: try reader.varint())
            case 4: placement.labels.append(try NodeLabel(from: &reader))
            case 5: placement.spread = try reader.string()
            case 6: placement.near.append(try reader.string())
            case 7: placement.apart.append(try reader.string())
            case 8: placement.processors = Int(clamping: try reader.varint())
            case 9: placement.memory = try reader.varint()
            case 10:
                var inner = try reader.message()
                program = try ServiceProgram(from: &inner)
            case 11:
                release.strategy = try reader.known("a strategy", ReleasePolicy.Strategy.init(rawValue:))
            case 12: release.minAvailable = Int(clamping: try reader.varint())
            case 13: release.watch = .nanoseconds(try reader.signed())
            case 14: release.failuresMax = Int(clamping: try reader.varint())
            case 15: timeouts.start = .nanoseconds(try reader.signed())
            case 16: timeouts.stop = .nanoseconds(try reader.signed())
            case 17: after.append(try reader.string())
            case 19: instancesMost = Int(clamping: try reader.varint())
            case 18:
                placement.reconciling = try reader.known(
                    "a way of reconciling", ServicePlacement.Reconciling.init(rawValue:))
            default: throw reader.unknownField(in: "a service")
            }
        }
    }
}

extension ServiceProgram {
    fileprivate func write(to writer: inout ProtobufWriter) {
        for word in words { writer.stringAlways(1, word) }
        for (name, value) in variables.sorted(by: { $0.key < $1.key }) {
            writer.message(2) { writer in
                writer.string(1, name)
                writer.string(2, value)
            }
        }
        switch health {
        case .running: break
        case .port: writer.bool(3, true)
        case .http(let path): writer.stringAlways(4, path)
        case .command(let words): writer.message(5) { writer in for word in words { writer.stringAlways(1, word) } }
        }
        if let directory { writer.stringAlways(6, directory) }
        guard timing != HealthTiming() else { return }
        writer.message(7) { writer in
            writer.signed(1, timing.delay.clampedNanoseconds)
            writer.signed(2, timing.interval.clampedNanoseconds)
            writer.signed(3, timing.timeout.clampedNanoseconds)
            writer.varint(4, UInt64(max(0, timing.failures)))
        }
    }

    fileprivate init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(words: [])
        while let field = try reader.next() {
            switch field {
            case 1: words.append(try reader.string())
            case 2:
                var inner = try reader.message()
                var (name, value) = ("", "")
                while let field = try inner.next() {
                    switch field {
                    case 1: name = try inner.string()
                    case 2: value = try inner.string()
                    default: throw inner.unknownField(in: "a variable")
                    }
                }
                variables[name] = value
            case 3: health = try reader.bool() ? .port : .running
            case 4: health = .http(path: try reader.string())
            case 5:
                var inner = try reader.message()
                var command: [String] = []
                while let field = try inner.next() {
                    guard field == 1 else { throw inner.unknownField(in: "a health check") }
                    command.append(try inner.string())
                }
                health = .command(command)
            case 6: directory = try reader.string()
            case 7:
                var inner = try reader.message()
                timing = try HealthTiming(from: &inner)
            default: throw reader.unknownField(in: "a program")
            }
        }
    }
}

extension HealthTiming {
    fileprivate init(from reader: inout ProtobufReader) throws(WireError) {
        self.init()
        (interval, timeout, failures) = (.zero, .zero, 0)
        while let field = try reader.next() {
            switch field {
            case 1: delay = .nanoseconds(try reader.signed())
            case 2: interval = .nanoseconds(try reader.signed())
            case 3: timeout = .nanoseconds(try reader.signed())
            case 4: failures = Int(clamping: try reader.varint())
            default: throw reader.unknownField(in: "the timing of a health check")
            }
        }
    }
}

extension ProtobufReader {
    /// - Throws: where this version does not know the number.
    mutating func known<Value>(_ what: String, _ value: (UInt32) -> Value?) throws(WireError) -> Value {
        let number = try uint32()
        guard let value = value(number) else { throw WireError(.invalidValue, "\(what) has number \(number)") }
        return value
    }
}
