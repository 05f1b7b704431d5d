/// The permission to read the streams of one run, and nothing else, for a limited time.
public struct StreamToken: Hashable, Codable, Sendable {
    /// The lifetime of a token for which none is given.
    public static let standardLifetime: Duration = .seconds(15 * 60)

    /// The path at which any node or proxy serves the streams. It contains the secret.
    public var path: String
    /// The time of expiry, in nanoseconds since 1970.
    public var expiresAt: Int64

    package init(path: String, expiresAt: Int64) { (self.path, self.expiresAt) = (path, expiresAt) }
}
