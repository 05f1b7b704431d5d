/// A command did not do what it was asked for.
package struct CommandError: Error, CustomStringConvertible {
    package var description: String
    /// The HTTP status, if a node answered with an error.
    package var status: Int?
    package init(_ description: String) { self.description = description }
}
