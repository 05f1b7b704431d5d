import FlotillaAPI
import FlotillaIO

/// A proxy that answers.
package struct RunningProxy: Sendable {
    /// With the port that was chosen.
    package let address: String
    private let configuration: ProxyConfiguration
    private let tls: TLSSettings?
    /// Whoever renews certificates need not tell this proxy.
    fileprivate static let renewalInterval: Duration = .seconds(3_600)

    fileprivate init(address: String, _ configuration: ProxyConfiguration, _ tls: TLSSettings?) {
        (self.address, self.configuration, self.tls) = (address, configuration, tls)
    }

    /// Reads its own certificate again, for new connections. One that cannot be used is refused, and the old one
    /// stays.
    package func renewCertificate() {
        guard let tls else { return }
        do throws(ProxyError) {
            guard let credentials = try configuration.credentials() else { return }
            tls.replace(with: credentials)
            configuration.logger.info("reloaded the proxy's certificate")
        } catch {
            configuration.logger.error(
                "the new certificate cannot be used; keeping the old one", ["reason": error.message])
        }
    }
}

/// Runs a proxy for as long as `body` does. It has ended, with everything that it started, when this returns: what it
/// was asked by then is answered.
/// - Throws: what `body` throws; `ProxyError` or `NodeError` where the proxy cannot start.
package func withProxy<Result: Sendable>(
    _ configuration: ProxyConfiguration, _ body: @escaping @Sendable (RunningProxy) async throws -> Result
) async throws -> Result {
    let tls = try configuration.credentials().map { TLSSettings($0, options: .http) }
    let loop = EventLoop(name: "flotilla-proxy")
    try loop.start()
    return try await ending(loop.shutdown) {
        let certificates = configuration.authorities.map { HTTPClient.Certificates(authorities: $0) }
        // The operator has named them all.
        let sender = try CurlSender.start(to: .all, certificates: certificates)
        return try await ending(sender.shutdown) {
            let proxy = try ShardProxy(configuration, loop: loop, sender: sender)
            var limits = HTTPServerLimits()
            // Many of them wait for something to happen.
            limits.connectionsMax = 10_000
            let front = try await HTTPFront.start(
                on: configuration.listen, loop: loop, tls: tls, limits: limits, name: "this proxy",
                respond: { await proxy.respond(to: $0) })
            front.open()
            return try await ending(front.stop) {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for shard in proxy.shards {
                        group.addTask {
                            while true {
                                await shard.probe()
                                try await loop.sleep(for: shard.isInDoubt ? .zero : configuration.probeInterval)
                            }
                        }
                    }
                    let running = RunningProxy(address: front.address, configuration, tls)
                    group.addTask {
                        while true {
                            try await loop.sleep(for: RunningProxy.renewalInterval)
                            running.renewCertificate()
                        }
                    }
                    defer { group.cancelAll() }
                    return try await ending(front.leave) {
                        try await body(running)
                    }
                }
            }
        }
    }
}

/// Runs `end` behind `body`, whatever becomes of it, and also where the task is cancelled.
private func ending<Result: Sendable>(
    _ end: @escaping @Sendable () async -> Void, _ body: () async throws -> Result
) async throws -> Result {
    let outcome: Swift.Result<Result, any Error>
    do { outcome = .success(try await body()) } catch { outcome = .failure(error) }
    await Task { await end() }.value
    return try outcome.get()
}

extension ProxyConfiguration {
    fileprivate func credentials() throws(ProxyError) -> TLSCredentials? {
        guard let certificate else { return nil }
        do throws(TLSCredentialsError) {
            // Nobody is asked for a certificate, so that the authorities do not matter.
            return try TLSCredentials(
                certificate: certificate.path, key: certificate.key, authorities: authorities ?? certificate.path)
        } catch {
            throw ProxyError(error.message)
        }
    }
}
