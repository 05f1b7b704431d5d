import FlotillaActors
package import FlotillaIO
import FlotillaRaft
import FlotillaValues

// The state of services as bytes, in a fixed order; see Protos/management.proto.

extension FleetServices {
    package func write(to writer: inout ProtobufWriter) {
        writer.varint(1, lastRevision)
        writer.varint(2, lastInstance)
        for (_, blueprint) in blueprints.sorted(by: { $0.key < $1.key }) {
            writer.message(3) { blueprint.write(to: &$0) }
        }
        for (service, release) in releases.sorted(by: { $0.key < $1.key }) {
            writer.message(4) { release.write(of: service, to: &$0) }
        }
        for (node, offer) in offers.sorted(by: { $0.key < $1.key }) {
            writer.message(5) { offer.write(of: node, to: &$0) }
        }
        for instance in instances { writer.message(6) { instance.write(to: &$0) } }
        writer.varint(7, leaderTerm)
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        self.init()
        while let field = try reader.next() {
            switch field {
            case 1: lastRevision = try reader.varint()
            case 2: lastInstance = try reader.varint()
            case 3:
                var inner = try reader.message()
                let blueprint = try Blueprint(from: &inner)
                blueprints[blueprint.name] = blueprint
            case 4:
                var inner = try reader.message()
                let (service, release) = try ServiceRelease.read(from: &inner)
                releases[service] = release
            case 5:
                var inner = try reader.message()
                let (node, offer) = try ServiceOffer.read(from: &inner)
                offers[node] = offer
            case 6:
                var inner = try reader.message()
                add(try ServiceInstance(from: &inner))
            case 7: leaderTerm = try reader.varint()
            default: throw reader.unknownField(in: "the state of services")
            }
        }
    }
}

extension ServiceRelease {
    fileprivate func write(of service: String, to writer: inout ProtobufWriter) {
        writer.string(1, service)
        writer.string(2, blueprint)
        writer.varint(3, revision)
        for (revision, spec) in specs.sorted(by: { $0.key < $1.key }) {
            writer.message(4) { writer in
                writer.varint(1, revision)
                writer.message(2) { spec.write(to: &$0) }
            }
        }
        writer.varint(5, former ?? 0)
        writer.bool(6, isDone)
        writer.bool(7, isPaused)
        writer.signed(8, since)
        writer.string(9, note)
        if let size { writer.varintAlways(10, UInt64(max(0, size))) }
        writer.signed(11, sizedAt)
        writer.varint(12, UInt64(cause.rawValue))
        writer.varint(13, shelved ?? 0)
    }

    fileprivate static func read(from reader: inout ProtobufReader) throws(WireError) -> (String, ServiceRelease) {
        var (service, blueprint, revision, note) = ("", "", UInt64(0), "")
        var specs: [UInt64: ServiceSpec] = [:]
        var (former, isDone, isPaused, since) = (UInt64?.none, false, false, Int64(0))
        var (size, sizedAt) = (Int?.none, Int64(0))
        var (cause, shelved) = (Cause.change, UInt64?.none)
        while let field = try reader.next() {
            switch field {
            case 1: service = try reader.string()
            case 2: blueprint = try reader.string()
            case 3: revision = try reader.varint()
            case 4:
                var inner = try reader.message()
                let (revision, spec) = try readSpec(from: &inner)
                specs[revision] = spec
            case 5: former = try reader.varint()
            case 6: isDone = try reader.bool()
            case 7: isPaused = try reader.bool()
            case 8: since = try reader.signed()
            case 9: note = try reader.string()
            case 10: size = Int(clamping: try reader.varint())
            case 11: sizedAt = try reader.signed()
            case 12: cause = try reader.known("the cause of a rollout", Cause.init(rawValue:))
            case 13: shelved = try reader.varint()
            default: throw reader.unknownField(in: "a release")
            }
        }
        guard let wanted = specs[revision] else {
            throw WireError(.invalidValue, "the release of \(service) does not say what is wanted")
        }
        var release = ServiceRelease(blueprint: blueprint, revision: revision, spec: wanted, since: since)
        (release.specs, release.former, release.note) = (specs, former, note)
        (release.isDone, release.isPaused) = (isDone, isPaused)
        (release.size, release.sizedAt) = (size, sizedAt)
        (release.cause, release.shelved) = (cause, shelved)
        return (service, release)
    }

    private static func readSpec(from reader: inout ProtobufReader) throws(WireError) -> (UInt64, ServiceSpec) {
        var (revision, spec) = (UInt64(0), ServiceSpec?.none)
        while let field = try reader.next() {
            switch field {
            case 1: revision = try reader.varint()
            case 2:
                var inner = try reader.message()
                spec = try ServiceSpec(from: &inner)
            default: throw reader.unknownField(in: "a revision")
            }
        }
        guard let spec else { throw WireError(.invalidValue, "revision \(revision) has no service") }
        return (revision, spec)
    }
}

extension ServiceInstance {
    fileprivate func write(to writer: inout ProtobufWriter) {
        writer.varint(1, number)
        writer.string(2, service)
        writer.varint(3, revision)
        writer.varint(4, node.rawValue)
        if let lease { writer.varintAlways(5, UInt64(lease.clampedNanoseconds)) }
        writer.varint(6, UInt64(phase.rawValue))
        if let address { writer.stringAlways(7, address) }
        writer.signed(8, since)
        writer.varint(9, UInt64(max(0, starts)))
        writer.string(10, reason)
        writer.string(11, trouble)
        writer.packed(12, failures.map(\.rawValue))
        writer.varint(13, relieved ?? 0)
    }

    fileprivate init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(number: 0, service: "", revision: 0, node: NodeID(0), reason: "")
        var nodes: [UInt64] = []
        while let field = try reader.next() {
            switch field {
            case 1: number = try reader.varint()
            case 2: service = try reader.string()
            case 3: revision = try reader.varint()
            case 4: node = NodeID(try reader.varint())
            case 5: lease = .nanoseconds(Int64(clamping: try reader.varint()))
            case 6: phase = try reader.known("a phase", Phase.init(rawValue:))
            case 7: address = try reader.string()
            case 8: since = try reader.signed()
            case 9: starts = Int(clamping: try reader.varint())
            case 10: reason = try reader.string()
            case 11: trouble = try reader.string()
            case 12: try reader.packed(into: &nodes)
            case 13: relieved = try reader.varint()
            default: throw reader.unknownField(in: "an instance")
            }
        }
        failures = nodes.map(NodeID.init)
    }
}
