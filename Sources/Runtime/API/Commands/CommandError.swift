/// A command did not do what it was asked for.
package struct CommandError: Error, CustomStringConvertible {
    package var description: String
    package var exitStatus: Int32
    /// The HTTP status, if a node answered with an error.
    package var status: Int?

    package init(_ description: String, exitStatus: Int32 = 1) {
        (self.description, self.exitStatus) = (description, exitStatus)
    }
}
