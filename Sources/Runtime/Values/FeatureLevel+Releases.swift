package import FlotillaActors

// Each release adds one feature level, and the first release has level 1. A fleet moves directly to the highest level
// that all of its nodes support, so the levels between these never occur.

extension FeatureLevel {
    /// The second release, which also reports version 0.1.0. It enables:
    /// - a distinct time for each record of a run, recorded errors of steps, and limits of awakeables;
    /// - access tokens, queue limits and services in the management state;
    /// - audit events of runs;
    /// - workflow functions on workers;
    /// - starts that leave the choice of the version to the group.
    package static let release2: UInt32 = 6

    /// Version 0.2.0. It enables:
    /// - `SemanticsVersion.v2` for new executions, and a grace period for running steps on a pause;
    /// - dormant runs, and a number of clusters that follows the number of nodes;
    /// - backups, holds, queues, start options, clock corrections and remembered IDs;
    /// - the current rules of service rollouts.
    package static let release3: UInt32 = 9

    /// Version 0.3.0. It enables:
    /// - schedules that keep overdue firings across a pause;
    /// - pauses for differences between code and history, and their acceptance;
    /// - concurrent calls on one stream, checkpoint or mailbox;
    /// - fingerprints of calls, cleanup at `continueAsNew`, successors, and forks that keep children;
    /// - check values of payload keys;
    /// - holds that stop queues and timeouts, retries of timed-out runs, reuse of an ID in one command, and `requeue`;
    /// - votes that leave lost, draining and diskless nodes, drains that move runs, and a record of removed nodes;
    /// - inputs and messages that are recorded as they were written, and a short memory for the IDs of client libraries.
    package static let release4: UInt32 = 10
}
