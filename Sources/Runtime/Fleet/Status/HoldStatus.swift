/// Whether a fleet is on hold, and which nodes may still be running something.
public struct HoldStatus: Codable, Hashable, Sendable {
    /// Whether the fleet is on hold.
    public var isHeld: Bool
    /// The nodes that are still finishing steps or stopping services.
    public var busyNodes: [UInt64] = []
    /// The nodes that did not answer. They stop as soon as they learn of the hold.
    public var unreachableNodes: [UInt64] = []
    /// Up to 100 runs whose steps the hold has cut off, or whose tasks or steps continue despite it.
    /// Nil if there are none. A step that was cut off runs again after the resume.
    public var interruptedRuns: [String]?
    /// True if `interruptedRuns` has reached its limit, so that other runs may be affected too. Otherwise nil.
    public var omitsRuns: Bool?

    package init(isHeld: Bool) { self.isHeld = isHeld }
}
