import FlotillaRaft
package import FlotillaValues

/// One field of `ExecutionClusterPolicy` as operators write it: a member in JSON, an option of commands.
package struct PolicyField: Sendable {
    /// In JSON.
    package let name: String
    /// Of commands, without the dashes.
    package let option: String
    package let placeholder: String
    package let help: String
    package let value: @Sendable (ExecutionClusterPolicy) -> JSONValue
    /// - Returns: false where the value is of another kind.
    package let set: @Sendable (JSONValue, inout ExecutionClusterPolicy) -> Bool
    /// What an option's text says in JSON.
    package var parse: @Sendable (String) -> JSONValue = { .string($0) }

    /// - Throws: the field whose value does not fit, and what would.
    package static func apply(
        _ members: [String: JSONValue], to policy: inout ExecutionClusterPolicy
    ) throws(PolicyFieldError) {
        for field in all {
            guard let value = members[field.name] else { continue }
            guard field.set(value, &policy) else {
                throw PolicyFieldError(
                    field: field, message: "\(value.cell.isEmpty ? "null" : value.cell) is not \(field.placeholder)")
            }
        }
    }

    package static func value(of policy: ExecutionClusterPolicy) -> JSONValue {
        .object(Dictionary(uniqueKeysWithValues: all.map { ($0.name, $0.value(policy)) }))
    }

    package static let all: [PolicyField] = [
        count(
            "maximumWorkflowsPerCluster", "max-workflows",
            "unfinished runs at which a cluster is full; 0: no limit, and clusters follow the nodes",
            \.maximumWorkflowsPerCluster),
        count("targetClusterSize", "cluster-size", "target number of members per cluster", \.targetClusterSize),
        PolicyField(
            name: "strategy", option: "strategy", placeholder: Strategy.allCases.map(\.name).joined(separator: "|"),
            help: "how a new run's cluster is chosen",
            value: { .string($0.strategy.name) },
            set: { value, policy in
                guard let strategy = Strategy.allCases.first(where: { $0.name == value.text }) else { return false }
                policy.strategy = strategy
                return true
            }),
        share(
            "rebalanceThreshold", "rebalance-threshold",
            "fraction by which the busiest node may exceed the mean load before runs move", \.rebalanceThreshold),
        share("loadLimit", "load-limit", "load above which the fleet stops rebalancing", \.loadLimit),
        duration(
            "rebalancePeriod", "rebalance-period", "interval between load checks; other events are handled immediately",
            \.rebalancePeriod),
        duration("idleTimeToLive", "idle-ttl", "how long an empty cluster is kept", \.idleTimeToLive),
        count("readyClusters", "ready-clusters", "number of empty clusters to keep ready", \.readyClusters),
        count(
            "singleClusterBelow", "single-below", "a fleet with fewer nodes runs everything in one cluster",
            \.singleClusterBelow
        ),
        duration(
            "memberFailureTimeout", "member-timeout", "replace a cluster member that is unreachable for this long",
            \.memberFailureTimeout),
        duration(
            "voterFailureTimeout", "voter-timeout", "replace a management voter that is unreachable for this long",
            \.voterFailureTimeout),
        PolicyField(
            name: "targetVoterCount", option: "voters", placeholder: "N|automatic",
            help: "odd number of voters in the management group; automatic means 3, or 5 with 20 or more nodes",
            value: { $0.targetVoterCount.map { .integer(Int64($0)) } ?? .string("automatic") },
            set: { value, policy in
                switch value {
                case .string("automatic"): policy.targetVoterCount = nil
                case .integer(let count): policy.targetVoterCount = Int(clamping: count)
                default: return false
                }
                return true
            }, parse: number),
        PolicyField(
            name: "voterSelection", option: "voter-selection", placeholder: "automatic|N,N,...|KEY=VALUE",
            help: "which nodes may be management voters: any node, the listed nodes, or those with a label",
            value: { .string($0.voterSelection.text) },
            set: { value, policy in
                guard let selection = value.text.flatMap(ExecutionClusterPolicy.VoterSelection.init) else {
                    return false
                }
                policy.voterSelection = selection
                return true
            }),
        PolicyField(
            name: "spreadLabel", option: "spread-label", placeholder: "KEY",
            help: "spread a cluster's members across the values of this label",
            value: { .string($0.spreadLabel) },
            set: { value, policy in
                guard let text = value.text else { return false }
                policy.spreadLabel = text
                return true
            }),
        PolicyField(
            name: "pinnedTypes", option: "pinned-types", placeholder: "TYPE,...",
            help: "workflow types that run in dedicated clusters; empty for none",
            value: { .array($0.pinnedTypes.sorted().map(JSONValue.string)) },
            set: { value, policy in
                guard case .array(let elements) = value else { return false }
                let types = elements.compactMap(\.text)
                guard types.count == elements.count else { return false }
                policy.pinnedTypes = Set(types)
                return true
            }, parse: { .array($0.split(separator: ",").map { .string(String($0)) }) }),
    ]

    private typealias Strategy = ExecutionClusterPolicy.SelectionStrategy

    @Sendable private static func number(_ text: String) -> JSONValue {
        Int64(text).map(JSONValue.integer) ?? Double(text).map(JSONValue.number) ?? .string(text)
    }

    private static func count(
        _ name: String, _ option: String, _ help: String,
        _ path: any WritableKeyPath<ExecutionClusterPolicy, Int> & Sendable
    ) -> PolicyField {
        PolicyField(
            name: name, option: option, placeholder: "N", help: help,
            value: { .integer(Int64($0[keyPath: path])) },
            set: { value, policy in
                guard case .integer(let count) = value else { return false }
                policy[keyPath: path] = Int(clamping: count)
                return true
            }, parse: number)
    }

    private static func share(
        _ name: String, _ option: String, _ help: String,
        _ path: any WritableKeyPath<ExecutionClusterPolicy, Double> & Sendable
    ) -> PolicyField {
        PolicyField(
            name: name, option: option, placeholder: "SHARE", help: help + ", such as 0.3",
            value: { JSONValue(floatLiteral: $0[keyPath: path]) },
            set: { value, policy in
                switch value {
                case .integer(let number): policy[keyPath: path] = Double(number)
                case .number(let number): policy[keyPath: path] = number
                default: return false
                }
                return true
            }, parse: number)
    }

    private static func duration(
        _ name: String, _ option: String, _ help: String,
        _ path: any WritableKeyPath<ExecutionClusterPolicy, Duration> & Sendable
    ) -> PolicyField {
        PolicyField(
            name: name, option: option, placeholder: "DURATION", help: help + ", such as 30s or 5m",
            value: { .string(DurationText.text($0[keyPath: path])) },
            set: { value, policy in
                guard let duration = value.text.flatMap({ DurationText.parse($0, limit: DurationText.ageLimit) }) else {
                    return false
                }
                policy[keyPath: path] = duration
                return true
            })
    }
}

package struct PolicyFieldError: Error {
    package var field: PolicyField
    package var message: String
}

extension ExecutionClusterPolicy.SelectionStrategy {
    package var name: String {
        switch self {
        case .roundRobin: "roundRobin"
        case .leastLoaded: "leastLoaded"
        case .localityAware: "localityAware"
        case .typeAffinity: "typeAffinity"
        }
    }
}

extension ExecutionClusterPolicy.VoterSelection {
    /// "automatic", "1,2,3" or "key=value".
    package var text: String {
        switch self {
        case .automatic: "automatic"
        case .fixed(let nodes): nodes.map { "\($0.rawValue)" }.joined(separator: ",")
        case .labelled(let label): label.description
        }
    }

    package init?(_ text: String) {
        if text == "automatic" {
            self = .automatic
        } else if let label = NodeLabel(text) {
            self = .labelled(label)
        } else {
            let parts = text.split(separator: ",", omittingEmptySubsequences: false)
            let nodes = parts.compactMap { UInt64($0) }.filter { $0 > 0 }
            guard nodes.count == parts.count, Set(nodes).count == nodes.count else { return nil }
            self = .fixed(nodes.map(NodeID.init))
        }
    }
}

extension NodeLabel {
    /// "key=value"; nil where there is no key.
    package init?(_ text: String) {
        let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2, !parts[0].isEmpty else { return nil }
        self.init(parts[0], parts[1])
    }
}
