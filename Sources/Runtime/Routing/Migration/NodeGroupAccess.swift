package import FlotillaActors
package import FlotillaFleet
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
import FlotillaWorkflows

/// Groups as a running node reaches them: its own replicas, and members of others that it asks.
package struct NodeGroupAccess: MigrationAccess {
    package let core: NodeCore
    package let directory: FleetDirectory
    package let router: WorkflowRouter
    package let random: @Sendable () -> UInt64
    package let logger: FlotillaLogger

    private static let pauseMin: Duration = .milliseconds(50)
    /// What is stuck is tried again at least so often.
    private static let pauseMax: Duration = .seconds(5)

    package var view: ManagementState { directory.state }

    package func freshView() async throws -> ManagementState {
        try await core.hosted.group(ManagementState.group).barrier()
        return view
    }

    package func leading<Result: Sendable>(
        _ group: GroupID, _ body: @escaping @Sendable (WorkflowStateMachine) -> Result
    ) async throws -> Result? {
        guard let hosted = core.hosted[group] else { return nil }
        let found = try await hosted.asLeader { machine, _ in (machine as? WorkflowStateMachine).map(body) }
        return found ?? nil
    }

    package func propose(_ operations: [WorkflowOperation], to group: GroupID) async throws -> WorkflowAnswer {
        let encoded = operations.map(\.encoded)
        if let hosted = core.hosted[group] {
            return try WorkflowAnswer(try await hosted.propose(encoded, ownerEpoch: 0))
        }
        return try await askMembers(of: group, ProposeToGroup(encoded, to: group)).decoded()
    }

    package func proposeEach(_ operations: [TransferOperation], to group: GroupID) async throws -> [WorkflowAnswer] {
        let encoded = operations.map { WorkflowOperation.transfer($0).encoded }
        if let hosted = core.hosted[group] {
            return try await hosted.proposeEach(encoded).map { try WorkflowAnswer($0) }
        }
        guard view.featureLevel >= FeatureLevel.release3 else {
            // Earlier versions do not know the request.
            var answers: [WorkflowAnswer] = []
            for operation in operations { answers.append(try await propose(operation, to: group)) }
            return answers
        }
        let request = ProposeEachToGroup(commands: ProposeToGroup(encoded, to: group))
        return try await askMembers(of: group, request).map { try $0.decoded() }
    }

    package func ask<Question: GroupQuestion>(_ question: Question, of group: GroupID) async throws -> Question.Reply {
        guard let cluster = view.cluster(of: group) else {
            throw WorkflowError(.unavailable, "\(group) does not belong to a cluster")
        }
        let request = AskGroup(group: group, incarnation: cluster.incarnation, question: question)
        guard core.hosted[group] == nil else { return try await request.perform(on: core) }
        return try await askMembers(of: group, request)
    }

    private func askMembers<Request: NodeLevelRequest>(
        of group: GroupID, _ request: Request
    ) async throws -> Request.Reply {
        var reason: any Error = WorkflowError(.unavailable, "\(group) has no member that this node knows")
        for node in directory.members(of: group, draw: random) {
            do {
                return try await router.perform(request, on: node)
            } catch is CancellationError {
                throw CancellationError()
            } catch {
                reason = error
            }
        }
        throw reason
    }

    package func pause(attempt: Int) async throws {
        let whole = Backoff.delay(from: Self.pauseMin, after: attempt - 1, upTo: Self.pauseMax)
        // So that two that wait for each other do not keep step.
        try await core.loop.sleep(for: whole * (0.5 + Double(random() % 512) / 1_024))
    }

    package func log(_ message: String, group: GroupID, isError: Bool) {
        logger.log(isError ? .error : .debug, "\(message)", ["group": "\(group)"])
    }

    package init(
        core: NodeCore, directory: FleetDirectory, router: WorkflowRouter, random: @escaping @Sendable () -> UInt64,
        logger: FlotillaLogger
    ) {
        self.core = core
        self.directory = directory
        self.router = router
        self.random = random
        self.logger = logger
    }
}

/// A command for a group that the asker has no replica of.
package struct ProposeToGroup: NodeLevelRequest {
    package static let name = "propose"
    package var group: GroupID
    /// `flotilla.v1.node.Commands`: operations as they stand in a command's envelope.
    @Base64 package var operations: [UInt8]

    package struct Reply: Codable, Sendable {
        package var code: UInt32
        @Base64 package var body: [UInt8]

        package func decoded() throws -> WorkflowAnswer { try WorkflowAnswer(Answer(code: code, body: body)) }
    }

    package init(_ operations: [Operation], to group: GroupID) {
        self.group = group
        var writer = ProtobufWriter()
        for operation in operations {
            writer.message(1) { writer in
                writer.varint(1, UInt64(operation.type))
                writer.varint(2, UInt64(operation.version))
                writer.bytes(3, operation.body)
            }
        }
        self.operations = writer.bytes
    }

    package func perform(on node: AnsweringNode) async throws -> Reply {
        let answer = try await replica(on: node).propose(try decodedOperations(), ownerEpoch: 0)
        return Reply(code: answer.code, body: answer.body)
    }

    fileprivate func replica(on node: AnsweringNode) throws -> RaftGroup {
        guard let hosted = node.core.hosted[group], hosted.identity.kind == .workflow else {
            throw WorkflowError(.unavailable, "\(node.core.node) has no replica of \(group)")
        }
        return hosted
    }

    fileprivate func decodedOperations() throws -> [Operation] {
        var decoded: [Operation] = []
        var reader = ProtobufReader(operations)
        while let field = try reader.next() {
            guard field == 1 else { throw reader.unknownField(in: "operations") }
            var inner = try reader.message()
            var operation = Operation(type: 0, version: 0, body: [])
            while let field = try inner.next() {
                switch field {
                case 1: operation.type = try inner.uint32()
                case 2: operation.version = try inner.uint32()
                case 3: operation.body = try inner.bytes()
                default: throw inner.unknownField(in: "an operation")
                }
            }
            // Nothing gets into a log that this node could not apply.
            _ = try WorkflowOperation(operation)
            decoded.append(operation)
        }
        return decoded
    }
}

/// As `ProposeToGroup`, with one command per operation.
package struct ProposeEachToGroup: NodeLevelRequest {
    package typealias Reply = [ProposeToGroup.Reply]
    package static let name = "proposeEach"
    package var commands: ProposeToGroup

    package func perform(on node: AnsweringNode) async throws -> Reply {
        let answers = try await commands.replica(on: node).proposeEach(try commands.decodedOperations())
        return answers.map { ProposeToGroup.Reply(code: $0.code, body: $0.body) }
    }
}

extension RaftGroup {
    /// Submits all commands before it waits, so that they share log writes and messages.
    fileprivate nonisolated func proposeEach(_ operations: [Operation]) async throws -> [Answer] {
        let pending = operations.map { operation in
            let answer = Waitable<Answer>()
            propose([operation], ownerEpoch: 0) { result in
                switch result {
                case .success(let value): answer.succeed(value)
                case .failure(let error): answer.fail(error)
                }
            }
            return answer
        }
        var answers: [Answer] = []
        for answer in pending { answers.append(try await answer.value()) }
        return answers
    }
}
