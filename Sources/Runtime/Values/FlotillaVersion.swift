/// The version of this release.
public enum FlotillaVersion {
    /// The version number, as in the release tag.
    public static let current = "0.3.0"
}
