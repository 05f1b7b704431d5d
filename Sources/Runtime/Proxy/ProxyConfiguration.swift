package import FlotillaAPI
package import FlotillaIO

/// What a proxy stands in front of, and how it is reached.
package struct ProxyConfiguration: Sendable {
    /// "host:port"; port 0 takes a free one.
    package var listen: String
    package var shards: [Shard]
    /// The routes of the shards' nodes.
    package var table: RouteTable
    package var browsers = BrowserGuard()
    package var rule = ShardMap.Rule.ring
    /// The shards that took new ids before, and their weights then; nil where nothing has changed.
    package var former: [ShardMap.Member]?
    /// Creates a thing in the next shard while its own cannot be reached, also where the client has named it. It is
    /// then created twice if the client had asked for it before and its own shard had taken it.
    package var movesNamed = false
    /// Between two questions to each node whether it is ready.
    package var probeInterval: Duration = .seconds(5)
    /// The path of the authorities' certificates that those of the shards must come from; nil for the system's.
    package var authorities: String?
    /// The paths of the proxy's own certificate and its key; nil for plain HTTP.
    package var certificate: (path: String, key: String)?
    package var logger = FlotillaLogger.silent

    package init(listen: String, shards: [Shard], table: RouteTable) {
        (self.listen, self.shards, self.table) = (listen, shards, table)
    }

    /// - Throws: what keeps the shards from being used together.
    package func check() throws(ProxyError) { _ = try maps() }

    /// Where ids belong now, and where they did before.
    func maps() throws(ProxyError) -> (now: ShardMap, former: ShardMap?) {
        let now = try ShardMap(shards.map { ($0.name, $0.weight) }, by: rule)
        guard let former else { return (now, nil) }
        if let gone = former.first(where: { member in !shards.contains { $0.name == member.name } }) {
            throw ProxyError(
                "the previous shard \(gone.name) has no addresses: list it as a shard too, as \(gone.name):0 if it "
                    + "must not take new IDs")
        }
        return (now, try ShardMap(former, by: rule))
    }
}
