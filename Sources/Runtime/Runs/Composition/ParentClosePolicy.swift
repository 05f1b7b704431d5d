/// What happens to an open child workflow when its parent's execution ends.
public enum ParentClosePolicy: UInt8, Codable, Sendable, CaseIterable {
    /// The child is terminated.
    case terminate = 1
    /// The child is cancelled.
    case cancel = 2
    /// The child keeps running.
    case abandon = 3
}
