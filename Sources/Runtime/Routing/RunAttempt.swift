import FlotillaActors
package import FlotillaRaft
package import FlotillaRuns
import FlotillaValues
package import FlotillaWorkflows

/// What came of asking one group about a run.
package enum RunAttempt<Reply: Sendable>: Sendable {
    case value(Reply)
    /// The group has the last word, and this is it.
    case failed(any Error)
    /// The run is in another group, or on its way there, and may be neither here nor there for a moment.
    case elsewhere(GroupID, isMoving: Bool)
    /// The group knows nothing of the run, and would not have to.
    case unknown(String)
    /// The group does not take it, for a reason that another one may not have.
    case refused(WorkflowRefusal, String)
    /// Nobody answered who could.
    case notHere(String)
    /// Nobody answered in time, and it may have been done.
    case unknownOutcome(String)
}

extension RunAttempt where Reply == AnyReply {
    /// The same with the type that replies to such requests have.
    package func typed<Request: RunRequest>(as _: Request.Type) -> RunAttempt<Request.Reply> { map(Request.typed) }
}

extension RunAttempt {
    func map<Other>(_ transform: (Reply) -> Other) -> RunAttempt<Other> {
        switch self {
        case .value(let reply): .value(transform(reply))
        case .failed(let error): .failed(error)
        case .elsewhere(let group, let isMoving): .elsewhere(group, isMoving: isMoving)
        case .unknown(let reason): .unknown(reason)
        case .refused(let code, let reason): .refused(code, reason)
        case .notHere(let reason): .notHere(reason)
        case .unknownOutcome(let reason): .unknownOutcome(reason)
        }
    }
}

extension WorkflowEngine {
    /// Asks the group's replica on this node.
    /// - Parameter wasHere: whether the run was found here, and what the request names of it was not.
    package func attempt(_ request: any RunRequest, wasHere: Bool = false) async throws -> RunAttempt<AnyReply> {
        let subject = request.subject
        do {
            return .value(try await request.perform(on: self))
        } catch let error as WorkflowError where error.code == .notFound && subject != nil {
            switch try await location(of: subject ?? "") {
            // It came, or came back, in between; where it did not, asking again would have no end.
            case .here where type(of: request).namesPart:
                return wasHere ? .failed(error) : try await attempt(request, wasHere: true)
            case .here: return .notHere(error.message)
            case .elsewhere(let group): return .elsewhere(group, isMoving: false)
            case .moving(let group): return .elsewhere(group, isMoving: true)
            case .unknown(let isHome): return isHome ? .failed(error) : .unknown(error.message)
            }
        } catch let error as WorkflowError where error.code == .stopped {
            return .notHere(error.message)
        } catch let refused as Refused {
            guard refused.code == .moved, let subject else { return .refused(refused.code, refused.message) }
            switch try await location(of: subject) {
            case .elsewhere(let group): return .elsewhere(group, isMoving: false)
            case .moving(let group): return .elsewhere(group, isMoving: true)
            case .here, .unknown: return .refused(refused.code, refused.message)
            }
        } catch is CancellationError {
            throw CancellationError()
        } catch {
            return .failed(error)
        }
    }
}
