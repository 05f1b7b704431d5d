package import FlotillaRuns
package import FlotillaValues

/// Counts the runs in a shard that they no longer belong to. Without `--previous`, a repeated creation would run them again,
/// also those that have finished.
package struct ShardMoves {
    package struct Move: Hashable, Sendable {
        package var from: String
        package var to: String
        /// Of unfinished runs.
        package var count = 0
        package var finished = 0
    }

    private let map: ShardMap
    /// Those in which things began.
    private let former: [String]

    /// - Parameter description: what a proxy answers at /shards.
    /// - Throws: `ProxyError` where it is none.
    package init(_ description: JSONValue) throws(ProxyError) {
        func members(_ name: String) -> [ShardMap.Member] {
            (description[name]?.elements ?? []).compactMap { shard in
                guard let name = shard["name"]?.text, case .integer(let weight)? = shard["weight"] else { return nil }
                return (name, Int(weight))
            }
        }
        guard let rule = description["by"]?.text.flatMap(ShardMap.Rule.init) else {
            throw ProxyError("--http must be the address of a proxy")
        }
        guard description["previous"] != nil else {
            throw ProxyError("the proxy was started without --previous, so it knows no previous shards")
        }
        map = try ShardMap(members("shards"), by: rule)
        former = members("previous").map(\.name)
    }

    /// - Parameter page: a page of the runs of a shard that have a status, behind `after`.
    package func count(
        _ page: (_ shard: String, _ status: WorkflowStatus, _ after: String?) throws -> JSONValue
    ) throws -> [Move] {
        var moves: [Move] = []
        for shard in former {
            var counts: [String: Move] = [:]
            for status in WorkflowStatus.allCases {
                let counter: WritableKeyPath<Move, Int> = status.isFinished ? \.finished : \.count
                var after: String?
                repeat {
                    let answer = try page(shard, status, after)
                    guard answer["unavailable"] == nil else {
                        throw ProxyError(
                            "some clusters of shard \(shard) do not respond, so their runs cannot be counted: try "
                                + "again later"
                        )
                    }
                    // Children are where their parents are, and what a shard has named itself is found in any.
                    for run in answer["workflows"]?.elements ?? [] where run["parent"] == nil {
                        guard let id = run["id"]?.text, GeneratedID(id) == nil else { continue }
                        let name = InternalID.givenName(of: id)
                        let target = map.home(of: ProxyRoute.schedule(of: name) ?? name)
                        guard target != shard else { continue }
                        counts[target, default: Move(from: shard, to: target)][keyPath: counter] += 1
                    }
                    after = answer["next"]?.text
                } while after != nil
            }
            moves += counts.sorted { $0.key < $1.key }.map(\.value)
        }
        return moves
    }
}
