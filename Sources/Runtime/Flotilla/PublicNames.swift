public import FlotillaActors
public import FlotillaIO
public import FlotillaRaft

// The few types of the layers below that users name. The layers themselves are not re-exported: their names
// (`Network`, `Operation`, `Entry`) would get in the way of others.

/// The ID of a node in the fleet. The operator assigns it, starting at 1.
public typealias NodeID = FlotillaRaft.NodeID
/// The timeouts and size limits of Raft groups. See `NodeConfiguration.groups`.
public typealias GroupSettings = FlotillaActors.GroupSettings
/// A destination for log lines, with the same levels as swift-log. See `NodeConfiguration.logger`.
public typealias FlotillaLogger = FlotillaIO.FlotillaLogger
/// The leader of a group, as seen by one node.
public typealias LeaderChange = FlotillaActors.LeaderChange
