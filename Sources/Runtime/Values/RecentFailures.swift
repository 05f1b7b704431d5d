/// The runs of one workflow type that failed on one node within the last `minutes`.
package struct RecentFailures: Codable, Hashable, Sendable {
    package static let minutes = 10

    package var type: String
    package var count: Int
    /// The workflow ID of the latest failure, and its age.
    package var latest: String
    package var secondsAgo: Int

    package init(type: String, count: Int, latest: String, secondsAgo: Int) {
        (self.type, self.count, self.latest, self.secondsAgo) = (type, count, latest, secondsAgo)
    }
}
