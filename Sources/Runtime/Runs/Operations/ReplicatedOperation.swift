import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

/// One operation of a workflow group. Its file has its fields, its bytes in the log, and what it does; workflow.proto
/// describes the bytes. A change that an older binary would misread takes a new version.
protocol ReplicatedOperation: Hashable, Sendable {
    static var number: OperationNumber { get }
    /// The workflow that the operation is about; nil if it is about none, or about many.
    var subject: String? { get }

    init(from reader: inout ProtobufReader) throws(WireError)
    func write(to writer: inout ProtobufWriter)
    /// Checks everything before it changes anything.
    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult
}

extension ReplicatedOperation {
    var encoded: Operation {
        var writer = ProtobufWriter(reservingCapacity: 128)
        write(to: &writer)
        return Operation(type: Self.number.rawValue, version: OperationNumber.version, body: writer.bytes)
    }
}

/// The command and the group that an operation is applied with.
package struct ApplyContext {
    package var group: GroupID
    package var namespace: String
    /// The fencing token of the command.
    package var ownerEpoch: UInt64
    /// The group's time in nanoseconds since 1970.
    package var time: Int64
    /// The command's level: all members understand what belongs to it.
    package var featureLevel: UInt32 = 1
    /// In whose name the command was asked for; empty where nobody is known, or older members would not record it.
    package var principal = ""
    /// The run whose last part an `ImportRun` brings.
    @Sparse package var arrived: TransferredRun?

    func time(after duration: Int64) -> Int64 {
        let (sum, isTooLarge) = time.addingReportingOverflow(max(0, duration))
        return isTooLarge ? .max : sum
    }
}

/// The run that an operation is about; its namespace is the command's.
package struct RunAddress: Hashable, Sendable {
    package var workflowID: String
    package var runID: RunID

    package init(workflowID: String, runID: RunID) {
        self.workflowID = workflowID
        self.runID = runID
    }
}

// MARK: Fields that operations share

extension ProtobufWriter {
    package mutating func write(_ field: Int, _ id: RunID) { id.withBytes { bytesAlways(field, raw: $0) } }

    package mutating func write(_ run: RunAddress) {
        string(1, run.workflowID)
        write(2, run.runID)
    }

    package mutating func write(_ run: RunAddress, _ key: StepKey) {
        write(run)
        string(3, key.name.text)
        varint(4, key.occurrence)
    }
}

/// The first two fields of operations on a run.
struct RunFields {
    private(set) var workflowID = ""
    private var runID: RunID?

    /// - Throws: for any other field.
    mutating func read(
        _ field: Int, of number: OperationNumber, from reader: inout ProtobufReader
    ) throws(WireError) {
        switch field {
        case 1: workflowID = try reader.string()
        case 2: runID = try reader.withBytes(RunID.init(raw:))
        default: throw reader.unknownField(in: "\(number)")
        }
    }

    func address() throws(WireError) -> RunAddress {
        guard let runID else { throw WireError(.invalidValue, "the run id is not 16 bytes") }
        return RunAddress(workflowID: workflowID, runID: runID)
    }
}

/// The first four fields of operations on what a run has by name and occurrence.
struct StepFields {
    private var run = RunFields()
    private var (name, occurrence) = ("", UInt64(0))

    /// - Throws: for any other field.
    mutating func read(
        _ field: Int, of number: OperationNumber, from reader: inout ProtobufReader
    ) throws(WireError) {
        switch field {
        case 3: name = try reader.string()
        case 4: occurrence = try reader.varint()
        default: try run.read(field, of: number, from: &reader)
        }
    }

    func address() throws(WireError) -> RunAddress { try run.address() }
    var key: StepKey { StepKey(name, occurrence) }
}
