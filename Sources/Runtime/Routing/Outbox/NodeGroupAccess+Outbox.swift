import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaValues
package import FlotillaWorkflows

extension NodeGroupAccess: OutboxAccess {
    /// How a child ended is told up to so many bytes: with what encoding adds it fits into a request and a command.
    private static var endBytesMax: Int { 5_600_000 }

    package func deliver(_ delivery: OutboxDelivery) async throws -> DeliveryOutcome {
        let (retrying, id) = (router.engines.tools.get(RetryingRuns.self), delivery.from.workflowID.text)
        func call() -> String { "the request to '\(delivery.message.workflowID)'" }
        do {
            let outcome = try await finalOutcome(of: delivery)
            retrying?.forget(id, call: call())
            return outcome
        } catch let error as WorkflowError {
            retrying?.note(id, type: delivery.type, call: call(), error: "\(error)", interval: .seconds(30))
            throw error
        }
    }

    private func finalOutcome(of delivery: OutboxDelivery) async throws -> DeliveryOutcome {
        do {
            return try await tell(delivery)
        } catch let error as WorkflowError where error.code.isFinal {
            return DeliveryOutcome(error)
        } catch let error as WorkflowError
            where [.tooManyWorkflows, .overloaded].contains(error.code) && delivery.type == scheduleTypeName
            && core.featureLevel.agreed >= FeatureLevel.release4
        {
            // A schedule retries by itself, so that a pause or a deletion also stops this firing.
            guard case .startChild = delivery.message.content else { throw error }
            return DeliveryOutcome(WorkflowError(.tooManyWorkflows, error.message))
        }
    }

    private func tell(_ delivery: OutboxDelivery) async throws -> DeliveryOutcome {
        let id = delivery.message.workflowID
        switch delivery.message.content {
        case .signal(let name, let value):
            let sender = "\(RunMessages.Sender.singlePrefix)run/\(delivery.runID)/\(delivery.number)"
            _ = try await router.perform(
                SendSignal(
                    id: id, signal: name, value: value, sender: sender, number: 1, headers: delivery.message.headers),
                on: id)
        case .startChild(let type, let input, let attributes):
            guard let parent = delivery.childsParent else { return DeliveryOutcome() }
            var start = WorkflowStart(
                type.name, version: type.version, input: input, attributes: attributes.texts, parent: parent,
                trace: delivery.trace)
            (start.options, start.headers) = (delivery.message.options, delivery.message.headers)
            let started = try await router.start(start, id: id)
            return DeliveryOutcome(runID: started.runID)
        case .closeChild where delivery.message.cancelsChild:
            let mayBeRetried = delivery.message.step.map(ChildKey.isCancelWithCaller) == true
            _ = try await router.perform(
                CancelChild(id: id, parent: delivery.runID, mayBeRetried: mayBeRetried), on: id)
        case .closeChild(let policy):
            let isUpgraded = core.featureLevel.agreed >= FeatureLevel.release4
            let request = CloseChild(
                id: id, parent: delivery.runID, policy: policy, sparesSlot: delivery.sparesSlot ? true : nil,
                hasTimedOut: delivery.hasTimedOut ? true : nil,
                sparesCleanup: delivery.sparesCleanup && isUpgraded ? true : nil,
                mayBeRetried: delivery.mayBeRetried && isUpgraded ? true : nil,
                cancelsChildrenFrom: delivery.cancelsChildrenFrom)
            guard try await router.perform(request, on: id).isSpared != true else {
                throw WorkflowError(.unavailable, "the child keeps its slot until its queued siblings have ended")
            }
        case .retryChild:
            guard var parent = delivery.childsParent else { return DeliveryOutcome() }
            parent.retry = delivery.number
            let isWithdrawn = delivery.isWithdrawn && core.featureLevel.agreed >= FeatureLevel.release4
            try await retry(child: id, of: parent, isWithdrawn: isWithdrawn)
        case .reportEnd:
            // A run that was tried again has not ended any more.
            guard let parent = delivery.parent, let end = delivery.end else { return DeliveryOutcome() }
            let report = ReportChildEnd(parent: parent, child: delivery.runID, outcome: try Self.encoded(end))
            _ = try await router.perform(report, on: id)
        }
        return DeliveryOutcome()
    }

    private func retry(child id: String, of parent: RunRelations.Parent, isWithdrawn: Bool) async throws {
        do {
            _ = try await router.perform(
                RetryChild(id: id, parent: parent, isWithdrawn: isWithdrawn ? true : nil), on: id)
        } catch let error as WorkflowError where error.code == .notFound {
            // Otherwise the parent would wait forever.
            let gone = WorkflowError(
                .notFound, "child '\(id)' was pruned and cannot be retried; fork its parent instead")
            let report = ReportChildEnd(
                parent: parent, child: parent.runID, outcome: try Self.encoded(.failed(WorkflowFailure(gone))))
            _ = try await router.perform(report, on: parent.workflowID)
        }
    }

    private static func encoded(_ end: WorkflowOutcome) throws -> [UInt8] {
        let bytes = try JSONCoding.encode(end)
        guard bytes.count > endBytesMax else { return bytes }
        let error = WorkflowError(
            .resultTooLarge,
            "the child's result has \(bytes.count) bytes encoded, too many to deliver to its parent; read it from the "
                + "child")
        return try JSONCoding.encode(WorkflowOutcome.failed(WorkflowFailure(error)))
    }
}

extension WorkflowError.Code {
    /// Whether the same request would come to the same however often it is made.
    fileprivate var isFinal: Bool {
        switch self {
        case .notFound, .wrongState, .conflict, .unknownWorkflow, .invalidName, .invalidInput, .inputTooLarge,
            .invalidAttribute:
            true
        case .duplicateStep, .resultTooLarge, .unencodable, .undecodableInput, .undecodableResult, .contextEnded,
            .stepFailed, .stepTimedOut, .outcomeUnknown, .cancelled, .outboxFull, .compensationFailed, .rejected,
            .mailboxFull,
            .messageOutOfOrder, .unknownQuery, .alreadyCompleted, .invalidPage, .diskFull, .failed, .terminated,
            .timedOut, .overloaded, .unavailable, .stopped, .duplicateWorkflow, .unexpectedAnswer,
            .unknownPayloadKey, .damagedPayload, .payloadUnavailable, .tooManyWorkflows, .unknownMethod:
            false
        }
    }
}
