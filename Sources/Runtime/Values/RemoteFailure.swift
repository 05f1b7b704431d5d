import FlotillaActors
package import FlotillaIO

/// An error of another node, as much of it as travels.
package struct RemoteFailure: Hashable {
    package enum Kind: UInt64 {
        case workflow = 1
        case node = 2
    }
    package var kind: Kind
    package var code: String
    package var message: String
    package var failure: WorkflowFailure?

    /// What a request failed with. Errors that are none of the public ones are this node's fault.
    package init(_ error: any Error) {
        switch error {
        case let error as WorkflowError:
            (kind, code, message, failure) = (.workflow, error.code.rawValue, error.message, error.failure)
        case let error as NodeError:
            (kind, code, message) = (.node, "\(error.code)", error.message)
        case let error as GroupError:
            let code: WorkflowError.Code =
                switch error.code {
                case .overloaded: .overloaded
                case .diskFull: .diskFull
                case .tooLarge: .inputTooLarge
                case .timedOut: .unavailable
                case .stopped, .unknownGroup: .stopped
                }
            (kind, self.code, message) = (.workflow, code.rawValue, error.message)
        case is CancellationError:
            (kind, code, message) = (.workflow, WorkflowError.Code.stopped.rawValue, "the node is shutting down")
        default:
            (kind, code) = (.workflow, WorkflowError.Code.unexpectedAnswer.rawValue)
            message = "\(error)"
        }
    }

    package var error: any Error {
        switch kind {
        case .workflow:
            let code = WorkflowError.Code(rawValue: code) ?? .unexpectedAnswer
            return WorkflowError(code, message, failure: failure)
        case .node: return NodeError(NodeError.Code(rawValue: code) ?? .stopped, message)
        }
    }

    package func write(to writer: inout ProtobufWriter) {
        writer.varint(1, kind.rawValue)
        writer.string(2, code)
        writer.string(3, message)
        if let failure { writer.message(4) { failure.write(to: &$0) } }
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        (kind, code, message) = (.workflow, "", "")
        while let field = try reader.next() {
            switch field {
            case 1: kind = Kind(rawValue: try reader.varint()) ?? .workflow
            case 2: code = try reader.string()
            case 3: message = try reader.string()
            case 4:
                var inner = try reader.message()
                var known = WorkflowFailure(type: "", message: "")
                while let field = try inner.next() {
                    switch field {
                    case 1: known.type = try inner.string()
                    case 2: known.message = try inner.string()
                    case 3: known.cause = WorkflowFailure.Cause(type: try inner.string(), value: [])
                    case 4:
                        let value = try inner.bytes()
                        known.cause?.value = value
                    default: try inner.skip()
                    }
                }
                failure = known
            default: try reader.skip()
            }
        }
    }
}
