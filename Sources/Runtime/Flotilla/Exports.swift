// What users touch of the modules below is theirs by `import Flotilla`.
@_exported public import FlotillaAPI
@_exported public import FlotillaClients
@_exported public import FlotillaCommands
@_exported public import FlotillaFeatures
@_exported public import FlotillaFleet
@_exported public import FlotillaJobs
@_exported public import FlotillaNode
@_exported public import FlotillaRuns
@_exported public import FlotillaServices
@_exported public import FlotillaTasks
@_exported public import FlotillaValues
@_exported public import FlotillaWorkflows

// One type of each lower layer makes the members of that layer's types visible under `MemberImportVisibility`, and
// brings none of its other names.
@_exported public import struct FlotillaActors.GroupSettings
@_exported public import struct FlotillaIO.WallTime
@_exported public import struct FlotillaRaft.NodeID
