import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// Most starts of a large fleet cross nodes, and keyed JSON for them took a tenth of the fleet's CPU time. The request and its
// reply are therefore one JSON string each: `StartWithInfo` and `Started` of Protos/node.proto, in Base64.

extension StartWithInfo {
    package func encode(to encoder: any Encoder) throws {
        var writer = ProtobufWriter()
        writer.string(1, start.id)
        writer.bytes(2, start.runID.bytes)
        writer.string(3, start.start.type)
        if let version = start.start.version { writer.varintAlways(4, UInt64(version)) }
        writer.bytes(5, start.start.input)
        writer.attributes(6, start.start.attributes)
        if let parent = start.start.parent { writer.message(7) { parent.write(to: &$0) } }
        if let trace = start.start.trace { writer.message(8) { trace.write(to: &$0) } }
        if let newest = start.newest { writer.varintAlways(9, UInt64(newest)) }
        writer.varint(10, start.admitBelow)
        if let options = start.start.options { writer.message(14) { options.write(to: &$0) } }
        if let signal = start.start.signal { writer.message(15) { signal.write(to: &$0) } }
        if let headers = start.start.headers { writer.bytes(16, headers.payload) }
        switch start.placement {
        case .alone: break
        case .atHome: writer.bool(11, true)
        case .reserved(let epoch): writer.varintAlways(12, epoch)
        case .generated: writer.bool(13, true)
        }
        try Base64(wrappedValue: writer.bytes).encode(to: encoder)
    }

    package init(from decoder: any Decoder) throws {
        var reader = ProtobufReader(try Base64<[UInt8]>(from: decoder).wrappedValue)
        var request = StartRunRequest(WorkflowStart("", input: []), id: "", runID: RunID(high: 0, low: 0))
        while let field = try reader.next() {
            switch field {
            case 1: request.id = try reader.string()
            case 2: request.runID = try reader.runID()
            case 3: request.start.type = try reader.string()
            case 4: request.start.version = try reader.uint32()
            case 5: request.start.input = try reader.bytes()
            case 6: try reader.attribute(into: &request.start.attributes)
            case 7:
                var inner = try reader.message()
                request.start.parent = try RunRelations.Parent(from: &inner)
            case 8:
                var inner = try reader.message()
                request.start.trace = try TraceContext(from: &inner)
            case 9: request.newest = try reader.uint32()
            case 10: request.admitBelow = try reader.varint()
            case 11: if try reader.bool() { request.placement = .atHome }
            case 12: request.placement = .reserved(epoch: try reader.varint())
            case 13: if try reader.bool() { request.placement = .generated }
            case 14:
                var inner = try reader.message()
                request.start.options = try StartOptions(from: &inner)
            case 15:
                var inner = try reader.message()
                request.start.signal = try StartSignal(from: &inner)
            case 16: request.start.headers = RunHeaders(payload: try reader.bytes())
            default: try reader.skip()
            }
        }
        self.init(start: request)
    }
}

extension StartWithInfo.Reply {
    package func encode(to encoder: any Encoder) throws {
        var writer = ProtobufWriter()
        writer.string(1, started.workflowID)
        writer.bytes(2, started.runID.bytes)
        writer.message(3) { started.type.write(to: &$0) }
        writer.bool(4, started.existed)
        if let info { writer.message(5) { info.write(to: &$0) } }
        try Base64(wrappedValue: writer.bytes).encode(to: encoder)
    }

    package init(from decoder: any Decoder) throws {
        var reader = ProtobufReader(try Base64<[UInt8]>(from: decoder).wrappedValue)
        var started = StartedRun(
            workflowID: "", runID: RunID(high: 0, low: 0), type: WorkflowType("", version: 0), existed: false)
        var info: WorkflowInfo?
        while let field = try reader.next() {
            switch field {
            case 1: started.workflowID = try reader.string()
            case 2: started.runID = try reader.runID()
            case 3:
                var inner = try reader.message()
                started.type = try WorkflowType(from: &inner)
            case 4: started.existed = try reader.bool()
            case 5:
                var inner = try reader.message()
                info = try WorkflowInfo(of: started, from: &inner)
            default: try reader.skip()
            }
        }
        self.init(started: started, info: info)
    }
}

extension WorkflowInfo {
    /// Writes the fields that a `StartedRun` lacks.
    fileprivate func write(to writer: inout ProtobufWriter) {
        writer.varintAlways(1, execution)
        writer.varint(2, UInt64(status.rawValue))
        writer.varint(3, UInt64(bitPattern: startedAt))
        if let finishedAt { writer.varintAlways(4, UInt64(bitPattern: finishedAt)) }
        if let owner { writer.varintAlways(5, owner.rawValue) }
        if let worker { writer.stringAlways(6, worker) }
        if let parkedReason { writer.stringAlways(7, parkedReason) }
        if let reason { writer.stringAlways(8, reason) }
        if let cancelRequestedAt { writer.varintAlways(9, UInt64(bitPattern: cancelRequestedAt)) }
        writer.attributes(10, attributes)
        if let parent { writer.stringAlways(11, parent) }
        if let queue {
            writer.varintAlways(12, UInt64(bitPattern: Int64(queue.priority)))
            if let name = queue.name { writer.stringAlways(13, name) }
            if let key = queue.key { writer.stringAlways(14, key) }
            if let reason = queue.reason { writer.stringAlways(15, reason) }
        }
        if let timeoutAt { writer.varintAlways(16, UInt64(bitPattern: timeoutAt)) }
        if let build { writer.stringAlways(17, build) }
    }

    fileprivate init(of run: StartedRun, from reader: inout ProtobufReader) throws(WireError) {
        self.init(
            workflowID: run.workflowID, runID: run.runID, type: run.type.name, version: run.type.version,
            status: .running, startedAt: 0)
        while let field = try reader.next() {
            switch field {
            case 1: execution = try reader.varint()
            case 2:
                guard let known = UInt8(exactly: try reader.varint()).flatMap(WorkflowStatus.init(rawValue:)) else {
                    throw WireError(.invalidValue, "the status of the run is unknown to this version")
                }
                status = known
            case 3: startedAt = Int64(bitPattern: try reader.varint())
            case 4: finishedAt = Int64(bitPattern: try reader.varint())
            case 5: owner = NodeID(try reader.varint())
            case 6: worker = try reader.string()
            case 7: parkedReason = try reader.string()
            case 8: reason = try reader.string()
            case 9: cancelRequestedAt = Int64(bitPattern: try reader.varint())
            case 10: try reader.attribute(into: &attributes)
            case 11: parent = try reader.string()
            case 12:
                queue = Queue(name: nil, key: nil, priority: Int(Int64(bitPattern: try reader.varint())), reason: nil)
            case 13: queue?.name = try reader.string()
            case 14: queue?.key = try reader.string()
            case 15: queue?.reason = try reader.string()
            case 16: timeoutAt = Int64(bitPattern: try reader.varint())
            case 17: build = try reader.string()
            default: try reader.skip()
            }
        }
    }
}

extension ProtobufWriter {
    fileprivate mutating func attributes(_ field: Int, _ attributes: [String: String]) {
        for (name, value) in attributes.sorted(by: { $0.key < $1.key }) {
            message(field) { writer in
                writer.string(1, name)
                writer.string(2, value)
            }
        }
    }
}

extension ProtobufReader {
    fileprivate mutating func attribute(into attributes: inout [String: String]) throws(WireError) {
        var (entry, name, value) = (try message(), "", "")
        while let field = try entry.next() {
            switch field {
            case 1: name = try entry.string()
            case 2: value = try entry.string()
            default: try entry.skip()
            }
        }
        attributes[name] = value
    }

    fileprivate mutating func runID() throws(WireError) -> RunID {
        guard let id = RunID(bytes: try bytes()) else { throw WireError(.invalidValue, "a run ID must have 16 bytes") }
        return id
    }
}
