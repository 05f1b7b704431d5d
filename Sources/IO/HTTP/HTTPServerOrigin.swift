/// The connection that a request came on, for handlers that wait.
package struct HTTPOrigin: Sendable {
    package enum Interruption: Sendable {
        /// The client, or something between it and the server, has closed the connection.
        case clientLeft
        case serverStops
    }

    let connection: HTTPConnection
    /// Tells the request from later ones on the same connection.
    let request: UInt64

    /// Calls `handler` at most once, on the loop, if the request is interrupted before it is answered.
    package func onInterruption(_ handler: @escaping @Sendable (Interruption) -> Void) {
        connection.loop.execute { connection.watch(request, handler) }
    }
}
