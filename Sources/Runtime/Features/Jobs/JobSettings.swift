import FlotillaAPI
package import FlotillaIO

/// The job delivery settings of a node. Each node applies its limits independently.
public struct JobSettings: Hashable, Sendable {
    /// The node that sends a job's requests.
    public enum Sender: String, Sendable {
        /// The job's owner, so that all members of a cluster share the work.
        case members
        /// The leader of the job's cluster, whose limits then apply to the whole cluster.
        case leader
    }

    /// The node that sends the requests of the jobs that this node owns.
    public var sender = Sender.members
    /// The maximum number of concurrent requests.
    public var atOnce = 100
    /// The maximum number of concurrent requests to one destination (scheme, host and port).
    public var atOnceEach = 20
    /// The rate limit for one destination, in requests per second, or nil for no limit.
    public var perSecondEach: Double?
    /// The private networks that jobs may reach, such as 10.0.0.0/8. By default, only public addresses are allowed, to
    /// prevent SSRF.
    public var allowed: [String] = []
    /// The path of a PEM file with certificate authorities that jobs trust in addition to the system's.
    public var authoritiesFile: String?
    /// The URL of an egress proxy, such as http://user:password@proxy.example:3128, or nil to connect directly.
    ///
    /// The node resolves each receiver's name, checks the address against `allowed`, and asks the proxy for a tunnel to it.
    public var proxy: String?
    /// Whether the proxy gets host names instead of addresses. The proxy must then block private addresses itself.
    public var proxyResolvesNames = false
    /// The domains and address ranges that jobs reach without the proxy. `allowed` still applies to them.
    public var proxyBypass: [String] = []
    /// The maximum number of unfinished jobs in a cluster. At the limit, a job that arrives through this node is
    /// rejected.
    public var openMax = 1_000_000

    /// Creates the default settings.
    public init() {}

    /// What is wrong with it; nil where nothing is.
    package var problem: String? {
        for (name, number) in [("atOnce", atOnce), ("atOnceEach", atOnceEach), ("openMax", openMax)] where number < 1 {
            return "jobs.\(name) is \(number); it must be at least 1"
        }
        if let rate = perSecondEach, !(0.001...100_000).contains(rate) {
            return "jobs.perSecondEach is \(rate); it must be from 0.001 to 100000"
        }
        do throws(NetworkError) {
            _ = try AllowedAddresses(allowed)
        } catch {
            return "jobs.allowed: \(error.message)"
        }
        return (proxyProblem.map { "jobs.proxy: \($0)" }) ?? authoritiesProblem.map { "jobs.authoritiesFile: \($0)" }
    }

    var proxyProblem: String? {
        guard proxy != nil || !proxyResolvesNames && proxyBypass.isEmpty else {
            return "it is missing, but other settings of the proxy are given"
        }
        do throws(NetworkError) {
            _ = try route
            return nil
        } catch {
            return error.message
        }
    }

    /// libcurl would notice only at the first job.
    var authoritiesProblem: String? {
        guard let authoritiesFile else { return nil }
        do throws(CommandError) {
            let text = String(decoding: try InputFile.read(authoritiesFile), as: UTF8.self)
            return text.contains("CERTIFICATE-----") ? nil : "\(authoritiesFile) contains no PEM certificate"
        } catch {
            return error.description
        }
    }

    package var route: OutgoingRoute {
        get throws(NetworkError) {
            var route = OutgoingRoute(to: try AllowedAddresses(allowed))
            route.extraAuthorities = authoritiesFile
            if let proxy {
                route.proxy = try OutgoingProxy(proxy, resolvesNames: proxyResolvesNames, bypassing: proxyBypass)
            }
            return route
        }
    }

    package var limits: DeliveryGate.Limits {
        var limits = DeliveryGate.Limits()
        (limits.atOnce, limits.atOnceEach, limits.perSecondEach) = (atOnce, atOnceEach, perSecondEach)
        return limits
    }
}
