import FlotillaIO
import FlotillaRaft

// What can be done to the network, the machines and the disks. The defaults of all conditions are harmless ones.

extension SimulatedCluster {
    // MARK: Network

    /// The default delay, loss, duplication and reordering of links that have no conditions of their own.
    public var conditions: LinkConditions {
        get { world.links.conditions }
        set { world.links.conditions = newValue }
    }

    /// Overrides the conditions for frames from one node to another. Nil removes the override.
    public func setConditions(_ conditions: LinkConditions?, from: Int, to: Int) {
        guard areNodes([from, to]) else { return }
        world.links.setConditions(conditions, from: id(from), to: id(to))
    }

    /// Partitions two sets of nodes from each other, in both directions. Nodes in neither set can reach both.
    public func partition(_ side: [Int], from other: [Int]) {
        guard areApart(side, other) else { return }
        note("partition of \(side) from \(other)", node: nil)
        cutAll(from: side, to: other)
        cutAll(from: other, to: side)
    }

    /// Creates a one-way partition: frames from `senders` do not reach `receivers`. The opposite direction still works.
    public func cut(from senders: [Int], to receivers: [Int]) {
        guard areApart(senders, receivers) else { return }
        note("cut from \(senders) to \(receivers)", node: nil)
        cutAll(from: senders, to: receivers)
    }

    /// Partitions the nodes into a chain, in which each node reaches only its neighbors in the given order.
    ///
    /// In a chain of five, no node reaches all others, and each inner node reaches a bare majority, including itself.
    public func partitionIntoChain(_ chain: [Int]) {
        guard areNodes(chain) else { return }
        guard Set(chain).count == chain.count else { return fail("a node stands twice in the chain \(chain)") }
        note("partition into the chain \(chain)", node: nil)
        for (place, from) in chain.enumerated() {
            for (otherPlace, to) in chain.enumerated() where abs(place - otherPlace) > 1 {
                world.links.cut(from: id(from), to: id(to))
            }
        }
    }

    /// Removes all cuts and partitions. Link conditions are unchanged.
    public func heal() {
        note("network healed", node: nil)
        world.links.healAll()
    }

    /// Closes the connections between two nodes. The nodes can reconnect under the same link conditions.
    public func resetConnections(between a: Int, and b: Int) {
        guard areApart([a], [b]) else { return }
        note("connections between \(a) and \(b) are reset", node: nil)
        world.links.reset(id(a), id(b))
    }

    // MARK: Machines

    /// Freezes a node's event loop, as memory pressure can on a real machine.
    ///
    /// The node's disk finishes its pending work. Workflow code continues until it needs the node.
    public func pause(_ number: Int) {
        guard let process = process(number) else { return }
        note("paused", node: number)
        process.pause()
    }

    /// Resumes a paused node.
    public func resume(_ number: Int) {
        guard let process = process(number) else { return }
        note("goes on", node: number)
        process.resume()
    }

    /// Permanently shifts a node's wall clock. Its monotonic clock is unaffected.
    public func jumpWallClock(of number: Int, by offset: Duration) {
        guard areNodes([number]) else { return }
        note("wall clock jumps by \(offset)", node: number)
        world.jumpWallClock(of: id(number), by: offset)
    }

    /// Makes a node's clocks drift: from now on, they advance `rate` seconds per second of virtual time. A rate of 1
    /// means no drift.
    public func setClockRate(of number: Int, to rate: Double) {
        guard areNodes([number]) else { return }
        note("clocks run at \(rate) times their speed", node: number)
        world.setClockRate(of: id(number), to: rate)
    }

    // MARK: Disks

    /// Returns a node's disk, which persists across restarts.
    ///
    /// You can make the disk slow, full or faulty, corrupt it, or restore an old copy of it.
    /// - Throws: `SimulationError` (`misuse`) if no node has that number.
    public func disk(_ number: Int) throws -> SimulatedDisk {
        guard nodes.contains(number) else { throw misuse(unknown(number)) }
        return world.disk(of: id(number))
    }

    // MARK: Below

    private func id(_ number: Int) -> NodeID { NodeID(UInt64(number)) }

    private func cutAll(from senders: [Int], to receivers: [Int]) {
        for from in senders { for to in receivers { world.links.cut(from: id(from), to: id(to)) } }
    }

    private func areApart(_ side: [Int], _ other: [Int]) -> Bool {
        guard areNodes(side + other) else { return false }
        guard let both = side.first(where: other.contains) else { return true }
        fail("node \(both) cannot be cut off from itself: \(side) and \(other)")
        return false
    }
}
