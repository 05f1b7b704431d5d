extension HTTPServerCore.Work {
    /// Sends a response of unknown length, no faster than the client reads it, and closes the connection.
    func sendInParts(_ given: HTTPResponse) async {
        let (response, loop) = (HTTPResponseWriter.checked(given), connection.loop)
        guard let nextPart = response.nextPart else { return loop.execute { connection.respond(response) } }
        let sending = Task {
            let isChunked = request.acceptsChunks
            try await send(
                HTTPResponseWriter.head(of: response, keepAlive: false, isChunked: isChunked, time: loop.wallNow))
            guard request.method != "HEAD" else { return }
            var part: [UInt8]? = response.body
            while let bytes = part {
                // An empty chunk would end the body.
                if !bytes.isEmpty { try await send(isChunked ? Self.chunk(bytes) : bytes) }
                try Task.checkCancellation()
                part = try await nextPart()
            }
            if isChunked { try await send(Self.chunk([])) }
        }
        request.origin?.onInterruption { _ in sending.cancel() }
        _ = await withTaskCancellationHandler {
            await sending.result
        } onCancel: {
            sending.cancel()
        }
        loop.execute { connection.endParts() }
    }

    private static func chunk(_ bytes: [UInt8]) -> [UInt8] {
        Array("\(String(bytes.count, radix: 16))\r\n".utf8) + bytes + Array("\r\n".utf8)
    }

    private func send(_ bytes: [UInt8]) async throws {
        let isWritable = Promise<Void>()
        connection.loop.execute { connection.writePart(bytes, isWritable) }
        try await isWritable.wait()
    }
}
