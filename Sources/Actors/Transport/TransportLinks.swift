import FlotillaIO
import FlotillaRaft

/// Greeting, and what arrives once it is done.
extension Transport {
    func linkDidOpen(_ id: LinkID) {
        metrics.connectionsOpened += 1
        sendHello(id)
    }

    func sendHello(_ id: LinkID) {
        guard let link = links[id] else { return }
        var hello = me
        hello.purpose = link.purpose
        hello.wallTime = loop.machineTime.nanoseconds
        transmit(.hello(hello), over: id)
    }

    /// - Returns: false if too much waits already.
    @discardableResult
    func transmit(_ item: PeerFrameItem, over id: LinkID) -> Bool {
        guard let link = links[id] else { return true }
        var writer = PeerFrameWriter(reservingCapacity: item.sizeHint)
        writer.add(item)
        let payload = writer.payload
        guard link.connection.send(payload) else { return false }
        metrics.framesOut += 1
        metrics.bytesOut += UInt64(payload.count)
        switch item {
        case .heartbeat: metrics.heartbeatsOut += 1
        case .request, .answer: metrics.requestsOut += 1
        default: break
        }
        return true
    }

    func link(_ id: LinkID, didReceive payload: [UInt8]) {
        guard let link = links[id] else { return }
        metrics.framesIn += 1
        metrics.bytesIn += UInt64(payload.count)
        links[id]!.lastFrame = loop.now
        if case .ready(let node) = link.state, let peer = peers[node] {
            peers[node]!.lastHeard = loop.now
            // Known before what the frame holds: a group that goes quiet by it trusts a node that is watched.
            if !peer.isAlive { heard(node, boot: peer.boot, epoch: peer.livenessEpoch) }
        }
        do throws(WireError) {
            try PeerFrameReader.read(payload) { item in take(item, from: id) }
        } catch {
            metrics.framesUnreadable += 1
            logger.warning(
                "received an invalid frame; closing the connection",
                ["from": link.connection.remoteAddress, "error": error.description])
            link.connection.close()
        }
    }

    private func take(_ item: PeerFrameItem, from id: LinkID) {
        guard let link = links[id] else { return }
        switch link.state {
        case .greeting:
            switch item {
            case .hello(let hello): greet(id, hello)
            case .refusal(let refusal): refused(id, refusal)
            default: break
            }
        case .joining:
            takeWhileJoining(item, from: id)
        case .refused:
            if case .refusal = item { link.connection.close() }
        case .ready(let node):
            guard let scheduler else { return }
            switch item {
            case .heartbeat(let beat):
                // Large frames delay the heartbeats of a bulk connection.
                if link.purpose == .consensus { noteClock(of: node, beat.wallTime) }
                heard(
                    node, boot: beat.boot, epoch: beat.livenessEpoch, lastWrite: beat.lastWrite,
                    isDistant: beat.isDistant)
                scheduler.context.setShort(node, beat.isShortOfRoom)
            case .message(let message):
                // A connection on which nothing ever comes back would be taken for dead.
                if link.purpose == .bulk { transmit(heartbeat(to: node), over: id) }
                scheduler.assumeOnLoop { $0.receive(message, from: node) }
            case .unknownGroup(let unknown): scheduler.assumeOnLoop { $0.receive(unknown, from: node) }
            case .snapshotRequest(let request): scheduler.assumeOnLoop { $0.receive(request, from: node) }
            case .snapshotChunk(let chunk): scheduler.assumeOnLoop { $0.receive(chunk, from: node) }
            case .companionRequest(let request): scheduler.assumeOnLoop { $0.receive(request, from: node) }
            case .companionAnswer(let answer): scheduler.assumeOnLoop { $0.receive(answer, from: node) }
            case .request(let request): receive(request, from: node)
            case .answer(let answer): receive(answer, from: node)
            case .refusal(let refusal):
                if refusal.code == .rolledBack { rollBack(refusal) }
                if refusal.code == .removed { removal.fulfill(refusal.message) }
                // Certificates give a second fleet the ID of the first, so only this refusal tells them apart.
                if refusal.code == .duplicateNode, registeredInstances == [me.node: me.instance], let peer = peers[node]
                {
                    strangerCalled(node, of: me.cluster, at: peer.address)
                }
                refused(id, refusal)
            case .hello, .joinRequest, .joinResponse: break
            }
        }
    }

    private func takeWhileJoining(_ item: PeerFrameItem, from id: LinkID) {
        switch item {
        case .joinRequest(let request):
            guard let joinHandler else {
                transmit(
                    .joinResponse(
                        JoinResponse(
                            cluster: me.cluster,
                            refusal: Refusal(code: .notReady, message: "this node is not ready yet"))), over: id)
                return
            }
            joinHandler(request) { response in
                self.loop.execute {
                    self.assumeOnLoop { transport in
                        var response = response
                        response.generation = transport.generation
                        transport.transmit(.joinResponse(response), over: id)
                    }
                }
            }
        case .joinResponse(let response):
            if response.refusal == nil, me.cluster == 0 { generation = response.generation }
            answerJoin(.success(response))
            links[id]?.connection.close()
        case .refusal(let refusal): refused(id, refusal)
        default: break
        }
    }

    private func refused(_ id: LinkID, _ refusal: Refusal) {
        if refusal.code.isWorthALine {
            metrics.connectionsRefused += 1
            // Said once, though it is tried again and again.
            if lastRefusal != refusal.message {
                // A node that leaves expects to be removed.
                logger.log(
                    refusal.code == .removed ? .info : .error, "a peer refused this node", ["reason": refusal.message])
            }
            lastRefusal = refusal.message
            // It has greeted already, so there is no backoff: it would be asked again at once, for ever.
            for node in peers.keys where peers[node]!.link == id || peers[node]!.dialing == id {
                peers[node]!.refusedUntil = loop.now.advanced(by: Self.refusalPause)
            }
        }
        if let link = links[id], link.isInitiator, link.purpose == .join {
            answerJoin(.success(JoinResponse(cluster: 0, refusal: refusal)))
        }
        links[id]?.connection.close()
    }

    func refuse(_ id: LinkID, _ refusal: Refusal) {
        metrics.connectionsRefused += 1
        if refusal.code.isWorthALine {
            logger.warning(
                "a connection is refused",
                ["from": links[id]?.connection.remoteAddress ?? "", "reason": refusal.message])
        }
        transmit(.refusal(refusal), over: id)
        links[id]?.state = .refused(since: loop.now)
    }

    // MARK: Hello

    private func greet(_ id: LinkID, _ hello: Hello) {
        guard let link = links[id] else { return }
        if let objection = objection(to: hello, over: link) { return refuse(id, objection) }
        if !link.isInitiator { links[id]!.purpose = hello.purpose }
        switch links[id]!.purpose {
        case .join:
            links[id]!.state = .joining(since: loop.now)
            if let probe = probes.removeValue(forKey: id) {
                probe(hello.cluster == 0 ? nil : hello.cluster)
                return link.connection.close()
            }
            if link.isInitiator { sendJoinRequest(id) }
        case .bulk:
            links[id]!.state = .ready(hello.node)
            bulkDidOpen(id, hello.node)
        case .consensus:
            adopt(id, hello)
        }
    }

    private func objection(to hello: Hello, over link: Link) -> Refusal? {
        if hello.protocolMin > Hello.currentProtocol || hello.protocolMax < Hello.currentProtocol {
            return Refusal(
                code: .protocolMismatch,
                message: "this node speaks protocol \(Hello.currentProtocol), the other "
                    + "\(hello.protocolMin) to \(hello.protocolMax): upgrade the older one")
        }
        if let certificate = link.connection.peerCertificate, let objection = objection(to: hello, by: certificate) {
            return objection
        }
        let isJoining = link.isInitiator ? link.purpose == .join : hello.purpose == .join
        if isJoining { return nil }
        // Members dial a new node as soon as it is registered, which can be before it has read the reply to its join.
        if me.cluster == 0 || hello.cluster == 0 {
            if hello.cluster != 0 { earlyCaller = (hello.node, hello.address) }
            let newcomer = me.cluster == 0 ? me.node : hello.node
            return Refusal(code: .notReady, message: "\(newcomer) has not joined a fleet yet")
        }
        if hello.cluster != me.cluster, hello.certifiedCluster == me.certifiedCluster {
            return Refusal(
                code: .wrongCluster,
                message: "\(hello.node) belongs to fleet \(String(hello.cluster, radix: 16)), and \(me.node) to fleet "
                    + "\(String(me.cluster, radix: 16)): a restore or a rescue has separated them. To move a node to "
                    + "the other fleet, empty its data directory and start it with --join")
        }
        if hello.cluster != me.cluster {
            if !link.isInitiator { strangerCalled(hello.node, of: hello.cluster, at: hello.address) }
            return Refusal(
                code: .wrongCluster,
                message: "\(hello.node) belongs to cluster \(String(hello.cluster, radix: 16)), "
                    + "\(me.node) to cluster \(String(me.cluster, radix: 16))")
        }
        if hello.node == me.node {
            return Refusal(
                code: .duplicateNode, message: "\(hello.node) is the ID of this node; give each node a unique ID")
        }
        if let refusal = refusal(ifRemoved: hello.node, instance: hello.instance) { return refusal }
        guard isWelcome(hello.node) else {
            return Refusal(
                code: .notMember,
                message: "\(hello.node) is not a member of this fleet: it was removed, or has not joined yet")
        }
        if let registered = registeredInstance(of: hello.node), registered != hello.instance {
            return Refusal(
                code: .duplicateNode,
                message: "\(hello.node) is a member with another data directory; remove it first (flotilla node remove "
                    + "\(hello.node.rawValue)) or choose another ID")
        }
        return objection(toDataOf: hello)
    }

    /// A node is who its certificate says, of the cluster that it says.
    private func objection(to hello: Hello, by certificate: PeerCertificate) -> Refusal? {
        let shown = certificate.uris.first ?? certificate.commonName ?? "nobody"
        guard let identity = CertificateIdentity(uris: certificate.uris), case .node(let id) = identity.subject else {
            return Refusal(
                code: .notMember,
                message:
                    "the certificate of \(hello.node) is for \(shown), which is not a node: create one with 'flotilla "
                    + "certs create-node \(hello.node.rawValue)'")
        }
        guard id == hello.node.rawValue else {
            return Refusal(
                code: .notMember, message: "\(hello.node) presented the certificate of node \(id): give it its own")
        }
        let clusters = [hello.certifiedCluster, me.certifiedCluster].filter { $0 != 0 && $0 != identity.cluster }
        guard let other = clusters.first else { return nil }
        return Refusal(
            code: .wrongCluster,
            message: "the certificate of \(hello.node) is for cluster \(ClusterName.text(identity.cluster)), not for "
                + "\(ClusterName.text(other)): sign all certificates of a fleet with one CA")
    }

    /// Makes this connection the one with its peer, or refuses it where another one is to stay: the one that the lower
    /// node id opened, so that both sides decide alike, unless the peer has restarted since. Of two that the same node
    /// opened the later one stays: it has given up the other one, or would not have opened this.
    private func adopt(_ id: LinkID, _ hello: Hello) {
        let now = loop.now
        var peer =
            peers[hello.node]
            ?? Peer(node: hello.node, address: hello.address, backoff: Backoff(), nextDial: now, lastHeard: now)
        if let current = peer.link, let currentLink = links[current], peer.boot == hello.boot {
            let initiator = links[id]!.isInitiator ? me.node : hello.node
            let currentInitiator = currentLink.isInitiator ? me.node : hello.node
            guard initiator <= currentInitiator else {
                return refuse(id, Refusal(code: .replaced, message: "there is a connection already"))
            }
        }
        let previous = peer.link
        if peer.dialing == id { peer.dialing = nil }
        links[id]!.state = .ready(hello.node)
        peer.link = id
        if !hello.address.isEmpty { peer.address = hello.address }
        peer.lastWrite = max(peer.instance == hello.instance ? peer.lastWrite : 0, hello.lastWrite)
        let isNewLife = peer.life != hello.life || peer.instance != hello.instance
        peer.instance = hello.instance
        peer.life = hello.life
        peer.featureLevel = hello.featureLevel
        peer.backoff = Backoff()
        peer.clockOffset = nil
        // The epoch comes with the first heartbeat.
        peers[hello.node] = peer
        if let previous { links[previous]?.connection.close() }
        transmit(heartbeat(to: hello.node), over: id)
        noteClock(of: hello.node, hello.wallTime)
        heard(hello.node, boot: hello.boot, epoch: peer.boot == hello.boot ? peer.livenessEpoch : 0)
        compareClocks()
        if isNewLife {
            noteSightings()
            lineage.saveSoon(on: loop)
        }
        scheduler?.assumeOnLoop { $0.peerDidChange(hello.node, .newEpoch) }
        logger.debug("connected to \(hello.node)", ["address": peer.address])
    }

    func linkDidClose(_ id: LinkID, _ error: NetworkError?) {
        guard let link = links.removeValue(forKey: id) else { return }
        metrics.connectionsClosed += 1
        // Said once, though it is tried again and again, each time from another port.
        if let error, error.isOfTLS, !error.message.hasSuffix(lastRefusal) || lastRefusal.isEmpty {
            logger.warning("a connection between nodes is not trusted", ["reason": error.message])
            lastRefusal = error.message.split(separator: " ", maxSplits: 1).last.map(String.init) ?? ""
        }
        if let probe = probes.removeValue(forKey: id) {
            probe(nil)
        } else if link.isInitiator, link.purpose == .join {
            answerJoin(
                .failure(
                    error
                        ?? NetworkError(
                            .connectionLost,
                            "the node closed the connection without an answer; its log may have the reason")))
        }
        for node in peers.keys.sorted() {
            if peers[node]!.dialing == id { peers[node]!.dialing = nil }
            bulkDidClose(id, node)
            guard peers[node]!.link == id else { continue }
            peers[node]!.link = nil
            failRequests { $0.node == node }
            logger.debug("lost the connection to \(node)", ["error": error?.description ?? "closed"])
            scheduler?.assumeOnLoop { $0.peerDidChange(node, .disconnected) }
            peers[node]!.nextDial = max(loop.now, peers[node]!.refusedUntil ?? loop.now)
            dialIfNeeded(node)
        }
    }

    // MARK: Joining

    /// Asks the node at `address` to make this one a member. The answer goes to `completion`, once.
    func join(
        at address: String, httpAddress: String,
        completion: @escaping @Sendable (Result<JoinResponse, NetworkError>) -> Void
    ) {
        joinAnswer = completion
        joinHTTPAddress = httpAddress
        _ = dial(address, purpose: .join)
    }

    func answerJoin(_ answer: Result<JoinResponse, NetworkError>) {
        let waiter = joinAnswer
        joinAnswer = nil
        waiter?(answer)
    }

    /// The node does not want to join any more: whoever waits for the answer is told.
    func abandonJoin() {
        for id in links.keys.sorted() where links[id]!.isInitiator && links[id]!.purpose == .join {
            links[id]!.connection.close()
        }
    }

    /// Asks who is at `address`.
    func probe(_ address: String, completion: @escaping @Sendable (UInt64?) -> Void) {
        probes[dial(address, purpose: .join)] = completion
    }

    private func sendJoinRequest(_ id: LinkID) {
        transmit(
            .joinRequest(
                JoinRequest(
                    node: me.node, instance: me.instance, address: me.address, httpAddress: joinHTTPAddress,
                    featureLevel: me.featureLevel)), over: id)
    }

    // MARK: Bulk

    /// Sends over the second connection to a node; opens it where there is none.
    /// - Returns: false if too much waits for that connection already; `GroupScheduler.bulkIsWritable` follows.
    func sendBulk(_ item: PeerFrameItem, to node: NodeID) -> Bool {
        guard let peer = peers[node] else { return true }
        switch peer.bulk {
        case .open(let id): return transmit(item, over: id)
        case .dialing(let id, var waiting):
            guard waiting.count < Peer.bulkQueueLimit else { return true }
            waiting.append(item)
            peers[node]!.bulk = .dialing(id, waiting: waiting)
        case .none:
            guard !peer.address.isEmpty else { return true }
            peers[node]!.bulk = .dialing(dial(peer.address, purpose: .bulk), waiting: [item])
        }
        return true
    }

    func linkIsWritable(_ id: LinkID) {
        guard let link = links[id], link.purpose == .bulk, case .ready(let node) = link.state else { return }
        scheduler?.assumeOnLoop { $0.bulkIsWritable(node) }
    }

    private func bulkDidOpen(_ id: LinkID, _ node: NodeID) {
        guard let peer = peers[node] else { return }
        if case .dialing(let mine, let waiting) = peer.bulk, mine == id {
            for item in waiting { transmit(item, over: id) }
            peers[node]!.bulk = .open(id)
        } else if case .none = peer.bulk {
            // The peer opened it to fetch from us; answers go back the same way.
            peers[node]!.bulk = .open(id)
        } else if case .open = peer.bulk {
            peers[node]!.bulk = .open(id)
        }
    }

    private func bulkDidClose(_ id: LinkID, _ node: NodeID) {
        switch peers[node]!.bulk {
        case .open(let mine) where mine == id: break
        case .dialing(let mine, _) where mine == id: break
        case .none, .open, .dialing: return
        }
        peers[node]!.bulk = .none
        scheduler?.assumeOnLoop { $0.bulkDidClose(node) }
    }
}
