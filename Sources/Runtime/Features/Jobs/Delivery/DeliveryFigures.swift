package import FlotillaAPI

/// What a node has counted of its deliveries since it started, and how many wait now.
package struct DeliveryFigures: Hashable, Sendable {
    /// How many took how long.
    package struct Histogram: Hashable, Sendable {
        /// In seconds.
        package let bounds: [Double]
        private var counts: [UInt64]
        private var sum = 0.0

        package init(_ bounds: [Double]) {
            self.bounds = bounds
            counts = Array(repeating: 0, count: bounds.count + 1)
        }

        package mutating func add(_ duration: Duration) {
            let seconds = max(0, duration / .seconds(1))
            counts[bounds.firstIndex { seconds <= $0 } ?? bounds.count] += 1
            sum += seconds
        }

        package var count: UInt64 { counts.reduce(0, +) }

        /// Each bucket holds those before it as well, as Prometheus wants it.
        package var samples: [MetricsPage.Sample] {
            var total: UInt64 = 0
            var samples: [MetricsPage.Sample] = []
            for (bound, count) in zip(bounds.map { "\($0)" } + ["+Inf"], counts) {
                total += count
                samples.append(.init(suffix: "_bucket", labels: ["le": bound], value: "\(total)"))
            }
            return samples + [.init(suffix: "_sum", value: "\(sum)"), .init(suffix: "_count", value: "\(total)")]
        }
    }

    /// From when a job was due to its first request.
    package var lateness = Histogram([0.01, 0.05, 0.1, 0.5, 1, 5, 10, 60, 600, 3_600])
    /// Of the requests.
    package var duration = Histogram([0.005, 0.01, 0.05, 0.1, 0.5, 1, 2.5, 5, 10, 30])
    package var delivered: UInt64 = 0
    /// Requests that will be followed by others.
    package var retried: UInt64 = 0
    package var dead: UInt64 = 0
    /// For lack of room, or of an answer of their destination.
    package var putOff: UInt64 = 0

    package var waiting = 0
    package var running = 0
    package var destinationsDown = 0
    /// For how long the first of those has been due that wait.
    package var oldest: Duration = .zero

    package init() {}

    package func add(to page: inout MetricsPage) {
        page.family(
            "flotilla_job_lateness_seconds", .histogram, "Delay between a job's due time and its first request.",
            lateness.samples)
        page.family("flotilla_job_request_seconds", .histogram, "Duration of job requests.", duration.samples)
        page.family(
            "flotilla_job_requests_total", .counter, "Job requests by outcome.",
            [("delivered", delivered), ("retried", retried), ("dead", dead)].map {
                .init(labels: ["outcome": $0.0], value: "\($0.1)")
            })
        page.counter(
            "flotilla_jobs_put_off_total", "Jobs that were requeued after waiting too long for a delivery slot.", putOff
        )
        page.gauge("flotilla_jobs_waiting", "Due jobs that wait for a delivery slot on this node.", UInt64(waiting))
        page.gauge("flotilla_jobs_under_way", "Job requests in flight.", UInt64(running))
        page.family(
            "flotilla_jobs_oldest_seconds", .gauge, "How long the oldest waiting job has been due.",
            [.init(value: "\(oldest / .seconds(1))")])
        page.gauge(
            "flotilla_job_destinations_down", "Destinations whose circuit breaker is open.",
            UInt64(destinationsDown))
    }
}
