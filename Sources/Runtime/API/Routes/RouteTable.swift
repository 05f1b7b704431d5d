import FlotillaIO
import FlotillaValues

/// All routes of a node.
package struct RouteTable: Sendable {
    package let routes: [Route]
    /// Indexes into `routes`, by the number of path segments.
    private let byLength: [Int: [Int]]
    private let byName: [String: Int]

    /// - Parameter features: the routes beside those of workflows, the fleet and the node.
    package init(features: [Route] = []) {
        let routes =
            WorkflowRoutes.all + MessageRoutes.all + StreamRoutes.all + FleetRoutes.all + TokenRoutes.all
            + RecoveryRoutes.all
            + NodeRoutes.all + features
        self.routes = routes
        byLength = Dictionary(grouping: routes.indices) { routes[$0].parts.count }
        byName = Dictionary(zip(routes.map(\.name), routes.indices)) { first, _ in first }
    }

    /// A request of the binary client has the name of the route whose rules it follows.
    package func route(named name: String) -> Route? { byName[name].map { routes[$0] } }

    /// - Throws: 404 if no route has the path; 405 if none of them has the method.
    package func route(_ method: String, _ segments: [String]) throws(Problem) -> Route {
        let wanted = method == "HEAD" ? "GET" : method
        var allowed: [String] = []
        for index in byLength[segments.count] ?? []
        where zip(routes[index].parts, segments).allSatisfy({ $0 == $1 || $0.utf8.first == UInt8(ascii: "{") }) {
            if routes[index].method == wanted { return routes[index] }
            allowed.append(routes[index].method)
        }
        guard allowed.isEmpty else { throw .methodNotAllowed(method, allowed: allowed) }
        throw .notFound(
            "no route matches /\(segments.joined(separator: "/")); workflows are at /v1/workflows, schedules at "
                + "/v1/schedules, jobs at /v1/jobs, the node's state at /v1/status, the fleet at /v1/nodes, "
                + "/v1/clusters and /v1/policy")
    }

    /// For docs/reference/http-roles.md: a row for each path.
    package var markdown: String {
        var seen: Set<String> = []
        let rows = routes.map(\.path).filter { seen.insert($0).inserted }.map { path in
            let needs = routes.filter { $0.path == path }.map { "\($0.method) \($0.need)" }
            return "| `\(path)` | \(needs.joined(separator: ", ")) |\n"
        }
        return "| path | who may |\n| --- | --- |\n" + rows.joined()
    }
}

extension Route {
    /// Schedules and jobs are runs, and their own routes have their own roles.
    /// - Parameter subject: the first parameter of the path.
    /// - Throws: 403 for a message to such a run.
    func checkSubject(_ subject: String) throws(Problem) {
        guard shard == .run, need == .writer, InternalID.isInternal(subject) else { return }
        throw .forbidden("\(subject) is an internal workflow: use /v1/schedules or /v1/jobs")
    }
}
