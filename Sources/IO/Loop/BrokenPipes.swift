import FlotillaPOSIX

/// From the first call on, writing to a connection whose peer is gone is an error, not the end of the process.
package func ignoreBrokenPipes() { _ = brokenPipesAreIgnored }

private let brokenPipesAreIgnored: Bool = {
    // In a host, this library's threads block the signal instead.
    if !Embedding.isEmbedded { signal(SIGPIPE, SIG_IGN) }
    return true
}()
