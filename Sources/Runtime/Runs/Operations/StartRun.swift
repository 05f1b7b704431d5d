import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Begins a run, unless the id's run is there already.
    package struct StartRun: Hashable, Sendable {
        package var workflowID: String
        package var runID: RunID
        package var type: WorkflowType
        package var input: [UInt8]
        package var contentType: String
        package var placement = Placement.alone
        /// Refused as `full` where so many runs or more have not ended; 0: however many.
        package var admitBelow: UInt64 = 0
        /// Refused as `overLimit` where so many runs, or so many of its type, have not ended; 0: however many.
        package var runLimit: UInt64 = 0
        package var typeLimit: UInt64 = 0
        package var attributes = RunAttributes()
        /// Nil unless the run is a child.
        package var parent: RunRelations.Parent?
        /// The trace that the start was asked for in.
        package var trace: TraceContext?
        /// The group chooses the version, and names it in its answer; that of `type` does not count.
        package var isVersionOpen = false
        /// From `FeatureLevel.release3` on, like `signal`.
        @Sparse package var options: StartOptions?
        /// Goes to the new run, or to the ID's open run whatever its input.
        @Sparse package var signal: StartSignal?
        /// They also go with `signal`.
        package var headers: RunHeaders?

        /// How it is known that no other run has the id.
        package enum Placement: Hashable, Sendable {
            /// There are no other groups.
            case alone
            /// The id is taken with this command, by its home.
            case atHome
            /// Its home knows of it.
            /// - epoch: of the slot, as the home said.
            case reserved(epoch: UInt64)
            /// Flotilla made the id, for this group.
            case generated
        }

        package init(
            workflowID: String, runID: RunID, type: WorkflowType, input: [UInt8], contentType: String,
            placement: Placement = Placement.alone, admitBelow: UInt64 = 0, runLimit: UInt64 = 0, typeLimit: UInt64 = 0,
            attributes: RunAttributes = RunAttributes(), parent: RunRelations.Parent? = nil, trace: TraceContext? = nil
        ) {
            self.workflowID = workflowID
            self.runID = runID
            self.type = type
            self.input = input
            self.contentType = contentType
            self.placement = placement
            self.admitBelow = admitBelow
            self.runLimit = runLimit
            self.typeLimit = typeLimit
            self.attributes = attributes
            self.parent = parent
            self.trace = trace
        }
    }
}

extension WorkflowOperation.StartRun: ReplicatedOperation {
    static var number: OperationNumber { .startRun }
    var subject: String? { workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.string(1, workflowID)
        writer.write(2, runID)
        writer.message(3) { type.write(to: &$0) }
        writer.bytes(4, input)
        writer.string(5, contentType)
        switch placement {
        case .alone: break
        case .atHome: writer.varint(40, 1)
        case .reserved(let epoch):
            writer.varint(40, 2)
            writer.varint(41, epoch)
        case .generated: writer.varint(40, 3)
        }
        writer.varint(42, admitBelow)
        attributes.write(to: &writer, 70)
        if let parent { writer.message(71) { parent.write(to: &$0) } }
        writer.varint(80, runLimit)
        writer.varint(81, typeLimit)
        if let trace { writer.message(82) { trace.write(to: &$0) } }
        writer.bool(83, isVersionOpen)
        if let options { writer.message(110) { options.write(to: &$0) } }
        if let signal { writer.message(111) { signal.write(to: &$0) } }
        if let headers { writer.bytes(112, headers.payload) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var workflowID = ""
        var runID: RunID?
        var type: WorkflowType?
        var input: [UInt8] = []
        var contentType = ""
        var (placement, epoch, admitBelow) = (UInt64(0), UInt64(0), UInt64(0))
        var attributes = RunAttributes()
        var parent: RunRelations.Parent?
        var (runLimit, typeLimit) = (UInt64(0), UInt64(0))
        var trace: TraceContext?
        var isVersionOpen = false
        var (options, signal, headers): (StartOptions?, StartSignal?, RunHeaders?)
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: runID = try reader.withBytes(RunID.init(raw:))
            case 40: placement = try reader.varint()
            case 41: epoch = try reader.varint()
            case 42: admitBelow = try reader.varint()
            case 70:
                var inner = try reader.message()
                try attributes.read(from: &inner)
            case 71:
                var inner = try reader.message()
                parent = try RunRelations.Parent(from: &inner)
            case 80: runLimit = try reader.varint()
            case 81: typeLimit = try reader.varint()
            case 82:
                var inner = try reader.message()
                trace = try TraceContext(from: &inner)
            case 83: isVersionOpen = try reader.bool()
            case 110:
                var inner = try reader.message()
                options = try StartOptions(from: &inner)
            case 111:
                var inner = try reader.message()
                signal = try StartSignal(from: &inner)
            case 112: headers = RunHeaders(payload: try reader.bytes())
            case 3:
                var inner = try reader.message()
                type = try WorkflowType(from: &inner)
            case 4: input = try reader.bytes()
            case 5: contentType = Run.shared(contentType: try reader.string())
            default: throw reader.unknownField(in: "startRun")
            }
        }
        guard let runID, let type else {
            throw WireError(.invalidValue, "a start without run id or type")
        }
        self.init(
            workflowID: workflowID, runID: runID, type: type, input: input, contentType: contentType,
            placement: try Placement(placement, epoch: epoch), admitBelow: admitBelow, runLimit: runLimit,
            typeLimit: typeLimit, attributes: attributes, parent: parent, trace: trace)
        self.isVersionOpen = isVersionOpen
        (self.options, self.signal, self.headers) = (options, signal, headers)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, workflowID)
        let replaces = options != nil && replaces(key, in: state, context)
        guard isVersionOpen else { return try begin(key, replacing: replaces, in: &state, context) }
        var start = self
        start.type = try state.type(named: type.name, for: replaces ? nil : key)
        var result = try start.begin(key, replacing: replaces, in: &state, context)
        result.version = start.type.version
        return result
    }

    /// Whether the start takes the ID of a finished run. Only the ID's home can do both in one command.
    private func replaces(_ key: RunKey, in state: WorkflowState, _ context: ApplyContext) -> Bool {
        guard context.featureLevel >= FeatureLevel.release4, placement == .alone || placement == .atHome,
            let run = state.runs[key], run.runID != runID, FinishPosition(run) != nil
        else { return false }
        // An earlier attempt of this start may have delivered its signal to that run.
        return run.isReusable(by: options?.reuseID, parent: parent)
            && signal.flatMap { run.messages?.senders[Mailbox(.signal, $0.name).sender($0.sender)] } == nil
    }

    private func begin(
        _ key: RunKey, replacing: Bool, in state: inout WorkflowState, _ context: ApplyContext
    ) throws(Refused) -> OperationResult {
        if !replacing, let signal, let (known, id) = state.runs.read(key, { ($0.type, $0.runID) }),
            ByteText(known.name) == ByteText(type.name)
        {
            let sent = try sending(signal).apply(to: &state, context)
            if !sent.wasDone, context.featureLevel >= FeatureLevel.release4, state.knownTypes.contains(type) {
                state.update(key) {
                    $0.expectSuccessor(self, box: Mailbox(.signal, signal.name), sender: signal.sender)
                }
            }
            return OperationResult(wasDone: true, runID: id)
        }
        if !replacing, let run = state.runs[key] {
            guard run.matches(self) else {
                let difference = run.type == type ? "with another input, or of another parent" : "of \(run.type)"
                throw Refused(
                    .conflict,
                    "workflow id '\(workflowID)' belongs to run \(run.runID) \(difference); choose another id")
            }
            return OperationResult(wasDone: true, runID: run.runID)
        }
        if let problem = try state.admit(self, key, context) { return OperationResult(turnedDown: problem) }
        if replacing { state.remove(key, group: context.group) }
        state.addRun(self, key: key, context)
        if !context.principal.isEmpty { state.update(key) { $0.note(.start, context) } }
        if let queue = options?.queue { state.settle(key, in: ByteText(queue), context) }
        // An empty mailbox takes any signal that the engine has accepted.
        if let signal { _ = try? sending(signal).apply(to: &state, context) }
        return OperationResult(runID: runID)
    }

    private func sending(_ signal: StartSignal) -> MessageOperation.Sending {
        MessageOperation.Sending(
            workflowID: workflowID, box: Mailbox(.signal, signal.name), value: signal.value, sender: signal.sender,
            number: 1, headers: headers)
    }
}

extension WorkflowOperation.StartRun.Placement {
    fileprivate init(_ number: UInt64, epoch: UInt64) throws(WireError) {
        switch number {
        case 0: self = .alone
        case 1: self = .atHome
        case 2: self = .reserved(epoch: epoch)
        case 3: self = .generated
        default: throw WireError(.unknownField, "placement \(number) of a start is unknown")
        }
    }
}
