/// The metadata of a backup, stored in its first record.
public struct BackupManifest: Codable, Hashable, Sendable {
    /// The version of Flotilla that made the backup.
    public var version: String
    /// The instant whose state the backup holds, in RFC 3339 format.
    public var createdAt: String
    /// The cluster ID, in hexadecimal. A restored fleet keeps it, so its certificates stay valid.
    public var cluster: String
    /// The number of nodes that the fleet had.
    public var nodeCount: Int
    /// The number of runs. Runs that were moving between clusters can make it slightly too low.
    public var runCount: Int
    /// The items that a restored fleet needs but the backup omits, such as keys.
    public var lacks: [String]
    package var featureLevel: UInt32
    package var tokenOffset: UInt64
    package var managementFormat: UInt32
    package var workflowFormat: UInt32

    package init(
        version: String, createdAt: String, cluster: String, nodeCount: Int, runCount: Int, lacks: [String],
        featureLevel: UInt32, tokenOffset: UInt64, managementFormat: UInt32, workflowFormat: UInt32
    ) {
        (self.version, self.createdAt, self.cluster) = (version, createdAt, cluster)
        (self.nodeCount, self.runCount, self.lacks) = (nodeCount, runCount, lacks)
        (self.featureLevel, self.tokenOffset) = (featureLevel, tokenOffset)
        (self.managementFormat, self.workflowFormat) = (managementFormat, workflowFormat)
    }
}
