import FlotillaIO
import FlotillaRaft

// Nodes compare their wall clocks in hellos and heartbeats. Each clock is kept as an offset to this node's monotonic
// clock, and the fleet's time is their median.

/// Returns the median of clock offsets.
/// - Parameter previous: breaks a tie in favor of the clocks that have not jumped. Without it the earlier clock wins,
///   because a group's time can catch up but not go back.
func medianOffset(of offsets: [Int64], previous: Int64?) -> Int64 {
    let sorted = offsets.sorted()
    let (low, high) = (sorted[(sorted.count - 1) / 2], sorted[sorted.count / 2])
    guard let previous else { return low }
    return (high &- previous).magnitude < (low &- previous).magnitude ? high : low
}

extension Transport {
    private func offset(of time: Int64) -> Int64 { time &- Int64(clamping: loop.now.nanoseconds) }

    /// - Parameter time: 0 from a version that does not send it.
    func noteClock(of node: NodeID, _ time: Int64) {
        guard time != 0, let peer = peers[node] else { return }
        let offset = offset(of: time)
        if let known = peer.clockOffset, known &- offset > AgreedClock.tolerance {
            // Heartbeats that were held up look like a clock that is behind, but they arrive in a burst.
            let since = peer.clockBehindSince ?? loop.now
            peers[node]?.clockBehindSince = since
            guard since.duration(to: loop.now) >= .seconds(1) else { return }
        }
        peers[node]?.clockOffset = offset
        peers[node]?.clockBehindSince = nil
    }

    func compareClocks() {
        let own = offset(of: loop.machineTime.nanoseconds)
        // An unreachable peer counts for the time that was agreed last.
        let others = peers.values.compactMap { peer in
            peer.isAlive ? peer.clockOffset : peer.clockOffset.flatMap { _ in agreedOffset }
        }
        if others.isEmpty {
            // A member of a larger fleet has no reason yet to trust its own clock.
            agreedOffset = registeredInstances.count == 1 ? own : nil
        } else {
            agreedOffset = medianOffset(of: others + [own], previous: agreedOffset)
        }
        (loop as? any NodeLoop)?.agreedClock.set(offset: others.isEmpty ? nil : agreedOffset)
        let skew = own &- (agreedOffset ?? own)
        let isSkewed = skew.magnitude > AgreedClock.tolerance
        guard (exchange(&clockSkew, with: skew).magnitude > AgreedClock.tolerance) != isSkewed else { return }
        guard isSkewed else { return logger.info("this node's clock agrees with the other nodes again") }
        logger.warning(
            "this node's clock differs from the other nodes; it uses their time until the clock is corrected",
            ["seconds": "\(skew / 1_000_000_000)"])
    }
}

extension NodeCore {
    /// How far this node's clock is ahead of the fleet's time, in nanoseconds. Loop only.
    package var clockSkew: Int64 { transport.assumeOnLoop { $0.clockSkew } }
}
