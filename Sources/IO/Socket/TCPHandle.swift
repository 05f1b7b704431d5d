import CLibuv

/// libuv's view of a TCP handle as a stream: a `uv_tcp_t` begins with a `uv_stream_t`.
func asStream<R>(
    _ handle: UnsafeMutablePointer<uv_tcp_t>, _ body: (UnsafeMutablePointer<uv_stream_t>) -> R
) -> R {
    UnsafeMutableRawPointer(handle).withMemoryRebound(to: uv_stream_t.self, capacity: 1, body)
}

/// - Parameter done: frees the handle.
func closeTCP(_ handle: UnsafeMutablePointer<uv_tcp_t>, _ done: uv_close_cb) {
    closeInForks(handle, false)
    asHandle(handle) { uv_close($0, done) }
}

func closeInForks(_ handle: UnsafeMutablePointer<uv_tcp_t>, _ closes: Bool) {
    var descriptor: CInt = -1
    _ = asHandle(handle) { uv_fileno($0, &descriptor) }
    Embedding.closeInForks(descriptor, closes)
}

/// The same for calls about handles of any kind.
func asHandle<R>(_ handle: UnsafeMutablePointer<uv_tcp_t>, _ body: (UnsafeMutablePointer<uv_handle_t>) -> R) -> R {
    UnsafeMutableRawPointer(handle).withMemoryRebound(to: uv_handle_t.self, capacity: 1, body)
}
