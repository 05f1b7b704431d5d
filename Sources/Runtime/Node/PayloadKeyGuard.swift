import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRouting
import FlotillaValues

// A node with a wrong key under a right ID would write payloads that no other key file can read. So the fleet remembers a
// check value of each key that has encrypted, and a node with a different key stops.

extension ManagementState {
    /// - Throws: `NodeError` if the fleet knows one of the codec's key IDs with another key.
    func checkPayloadKeys(of codec: PayloadCoding) throws(NodeError) {
        for (id, checks) in codec.keyChecks.sorted(by: { $0.key < $1.key }) {
            guard let known = payloadKeys[ByteText(id)], !checks.contains(known) else { continue }
            throw NodeError(
                .invalidConfiguration,
                "the payload key '\(id.printable)' is not the key that this fleet uses under that ID; give the node "
                    + "the fleet's keys, and give a new key a new ID")
        }
    }
}

extension NodeServices {
    private static let payloadKeyInterval: Duration = .seconds(1)

    /// Registers the key that encrypts, and checks the others as the fleet learns of them.
    func guardPayloadKeys() async throws {
        let codec = configuration.codec
        guard let (id, check) = codec.encryptingKey else { return }
        while true {
            let state = directory.state
            try state.checkPayloadKeys(of: codec)
            if codec.keyChecks.keys.allSatisfy({ state.payloadKeys[ByteText($0)] != nil }) { return }
            if state.payloadKeys[ByteText(id)] == nil, state.featureLevel >= FeatureLevel.release4 {
                do {
                    _ = try await manage([.bindPayloadKey(id, check: check)])
                    if directory.read({ $0.payloadKeys[ByteText(id)] != nil }) { continue }
                } catch {
                    logger.log(.debug, "the payload key's registration will be retried: \(error)")
                }
            }
            do { try await core.loop.sleep(for: Self.payloadKeyInterval) } catch { return }
        }
    }
}
