/// An error that prevents a node from starting, running or serving a request.
public struct NodeError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The kind of a node error.
    public enum Code: String, Sendable {
        /// The configuration is inconsistent, or does not fit the machine.
        case invalidConfiguration
        /// The data directory cannot be used.
        case dataUnusable
        /// No seed node answered, or the fleet rejected this node.
        case joinRefused
        /// The node cannot listen on an address, for example because the address is in use.
        case listenFailed
        /// `Node.run` was already called. A node can run only once.
        case alreadyRunning
        /// The fleet has no node with this ID.
        case unknownNode
        /// This node has no replica of the group.
        case unknownGroup
        /// No cluster has this ID, or the ID prefix is ambiguous.
        case unknownCluster
        /// The management group rejected the request. Nothing was changed.
        case refused
        /// The node has stopped or is stopping.
        case stopped
    }
    /// The machine-readable error code.
    public var code: Code
    /// A human-readable description of the error and its remedy.
    public var message: String
    /// The node has ended only to start again on the same data.
    package var needsRestart = false
    /// Creates an error from a code and a message.
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }
    public var description: String { message }
}
