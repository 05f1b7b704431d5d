import FlotillaPOSIX

/// Ends this process with an exit status.
package func exitProcess(_ status: Int32) -> Never { exit(status) }
