import FlotillaIO
import FlotillaRaft
import FlotillaServices
import FlotillaValues

/// An instance of a service whose code runs in the host.
final class HostedInstance: Sendable {
    private let service: FleetServiceContext
    private let hasBeenReady = Lock(false)

    var isReady: Bool { hasBeenReady.withLock { $0 } }

    private init(_ service: FleetServiceContext) { self.service = service }

    static func service(_ type: WorkflowType, on link: HostLink) -> FleetService {
        FleetService(type.name, version: Int(type.version)) { service in
            let facts = JSONValue.object([
                "version": .integer(Int64(type.version)), "number": .integer(Int64(clamping: service.number)),
                "node": .unsigned(service.node.rawValue), "host": .string(service.host),
            ])
            do {
                _ = try await link.perform(
                    Frame(kind: .instance, name: type.name, options: facts.canonicalBytes),
                    for: .instance(HostedInstance(service)))
            } catch let error as WorkflowError {
                throw ServiceFailure(error.message)
            }
        }
    }

    /// Serves a call of the instance.
    func perform(_ call: Frame) async throws -> [UInt8] {
        switch call.kind {
        case .serviceReady:
            hasBeenReady.withLock { $0 = true }
            await service.ready(at: call.name.isEmpty ? nil : call.name)
        case .endpoints: return try JSONCoding.encode(service.endpoints(of: call.name))
        default: try note(call)
        }
        return []
    }

    /// Takes a report or a log line.
    func note(_ call: Frame) throws {
        let options = try call.options("succeeded", "load", "level")
        switch call.kind {
        case .report:
            if let succeeded = try options.flag("succeeded") { service.report(succeeded: succeeded) }
            if let load = try options.number("load", in: -Double.infinity...Double.infinity) {
                service.report(load: load)
            }
        case .serviceLog:
            let name = try options.text("level")
            let level = FlotillaLogger.Level.allCases.first { "\($0)" == name } ?? .info
            service.logger.log(level, String(decoding: call.payload, as: UTF8.self))
        default: throw FrameOptions.invalid("a service cannot send a \(call.kind) frame")
        }
    }
}
