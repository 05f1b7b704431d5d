import FlotillaAPI
import FlotillaIO
import FlotillaValues

// What a proxy says of itself and its shards.

extension ShardProxy {
    /// Ready as long as one shard can be asked: what belongs to the others fails wherever it is asked.
    func ready() throws(Problem) -> HTTPResponse {
        let down = shards.filter { !$0.figures.isUp }.map(\.shard.name)
        guard down.count < shards.count else {
            throw .allShardsFailed("all of \(down.joined(separator: ", ")) are down")
        }
        return .json(.object(["status": "ready", "down": .array(down.map(JSONValue.string))]))
    }

    /// The shards as they were configured, and how they are.
    var description: JSONValue {
        var object: [String: JSONValue] = [
            "by": .string(map.rule.rawValue),
            "shards": .array(
                shards.map { client in
                    let figures = client.figures
                    return .object([
                        "name": .string(client.shard.name), "weight": .integer(Int64(client.shard.weight)),
                        "up": .bool(figures.isUp),
                        "nodes": .array(
                            zip(client.shard.nodes, figures.nodesUp).map { node, isUp in
                                .object(["url": .string(node), "up": .bool(isUp)])
                            }),
                    ])
                }),
        ]
        if let formerMap {
            object["previous"] = .array(
                formerMap.members.map { .object(["name": .string($0.name), "weight": .integer(Int64($0.weight))]) })
        }
        return .object(object)
    }

    var metrics: String {
        var page = MetricsPage()
        let figures = shards.map { (labels: ["shard": $0.shard.name] as MetricsPage.Labels, figures: $0.figures) }
        page.gauges(
            "flotilla_proxy_shard_up", "1 if a node of the shard is available, by shard.",
            figures.map { ($0.labels, $0.figures.isUp ? 1 : 0) })
        page.gauges(
            "flotilla_proxy_nodes_up", "Ready nodes, by shard.",
            figures.map { ($0.labels, UInt64($0.figures.nodesUp.count { $0 })) })
        page.family(
            "flotilla_proxy_requests_total", .counter, "Requests to shards, by shard and outcome.",
            figures.flatMap { labels, figures -> [MetricsPage.Sample] in
                let name = labels[0].value
                return [
                    .init(labels: ["shard": name, "outcome": "answered"], value: "\(figures.answered)"),
                    .init(labels: ["shard": name, "outcome": "failed"], value: "\(figures.failed)"),
                ]
            })
        let counts = counts.withLock { $0 }
        page.counter(
            "flotilla_proxy_moved_creations_total",
            "Creations that failed over to another shard.",
            counts.movedCreations)
        page.counter(
            "flotilla_proxy_partial_answers_total", "List and count responses that omitted a shard.",
            counts.partialAnswers)
        return page.text
    }
}
