import FlotillaFeatures
package import FlotillaIO
package import FlotillaWorkflows

/// What `flotilla node run` says of jobs.
extension JobSettings: FeatureSetting {
    package static let options: [CommandDescription.Option] = [
        .value("jobs-concurrency", "N", "maximum concurrent job requests from this node (default: 100)").alias(
            "jobs-at-once"),
        .value(
            "jobs-concurrency-per-destination", "N", "maximum concurrent job requests to one destination (default: 20)"
        ).alias("jobs-at-once-each"),
        .value(
            "jobs-rate-per-destination", "N",
            "rate limit in requests per second to one destination, such as 5 or 0.5 (default: no limit)"
        ).alias("jobs-per-second-each"),
        .value(
            "jobs-allow", "NETWORK,...",
            "private networks that jobs may call, such as 10.0.0.0/8 (default: only public addresses)"),
        .value("jobs-ca-file", "FILE", "PEM certificate authorities that jobs trust in addition to the system's"),
        .value("jobs-proxy", "URL", "egress proxy for jobs, such as http://proxy.example:3128 (default: none)"),
        .flag("jobs-proxy-resolves", "give the proxy host names; it must then block private addresses itself"),
        .value("jobs-no-proxy", "DOMAIN|NETWORK,...", "receivers that jobs reach without the proxy"),
        .value("jobs-by", "members|leader", "which nodes of a cluster send its jobs (default: members)"),
        .value("max-jobs", "N", "reject new jobs while this many are unfinished (default: 1000000)"),
    ].under("Webhook jobs")

    package func limit(_ admission: inout AdmissionLimits) { admission.workflowsByType[JobWorkflow.typeName] = openMax }

    package mutating func apply(_ options: ParsedOptions) throws(UsageError) {
        atOnce = try options.number("jobs-concurrency", in: 1...100_000) ?? atOnce
        atOnceEach =
            try options.number("jobs-concurrency-per-destination", in: 1...100_000) ?? atOnceEach
        openMax = try options.number("max-jobs", in: 1...Int.max) ?? openMax
        if let text = options.string("jobs-rate-per-destination") {
            guard let rate = Double(text), (0.001...100_000).contains(rate) else {
                throw options.fail("--jobs-rate-per-destination \(text): not a number from 0.001 to 100000")
            }
            perSecondEach = rate
        }
        if let text = options.string("jobs-by") {
            guard let sender = JobSettings.Sender(rawValue: text) else {
                throw options.fail("--jobs-by \(text): expected members or leader")
            }
            self.sender = sender
        }
        allowed = (options.string("jobs-allow") ?? "").split(separator: ",").map(String.init)
        do throws(NetworkError) {
            _ = try AllowedAddresses(allowed)
        } catch {
            throw options.fail("--jobs-allow: \(error.message)")
        }
        authoritiesFile = options.string("jobs-ca-file") ?? authoritiesFile
        if let problem = authoritiesProblem { throw options.fail("--jobs-ca-file: \(problem)") }
        proxy = options.string("jobs-proxy") ?? proxy
        if let proxy, proxy.contains("@") { ProcessArguments.hide(proxy) }
        proxyResolvesNames = proxyResolvesNames || options.has("jobs-proxy-resolves")
        proxyBypass = options.string("jobs-no-proxy")?.split(separator: ",").map(String.init) ?? proxyBypass
        if let problem = proxyProblem { throw options.fail("--jobs-proxy: \(problem)") }
    }
}
