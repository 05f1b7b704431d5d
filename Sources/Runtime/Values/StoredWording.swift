/// Translates messages that are part of the replicated state into the words that users see.
///
/// A state machine writes these messages when it applies a command, and snapshots keep them. Replicas of different
/// versions must hold the same bytes, so their source must never be reworded: add a phrase here instead.
package struct StoredWording: Sendable {
    let phrases: KeyValuePairs<String, String>

    package func display(_ stored: String) -> String {
        stored.isEmpty ? stored : phrases.reduce(stored) { $0.replacing($1.key, with: $1.value) }
    }

    /// Refusals of workflow commands, which client sessions keep.
    package static let refusals = StoredWording(phrases: [
        "' is not for those": "' is not allowed in that state",
        "it hears nothing any more": "it no longer accepts messages",
        "it waits for nothing any more": "it no longer waits for awakeables",
        "was completed otherwise before": "was already completed with a different outcome",
        "the time of the awakeable": "the timeout of the awakeable",
        "' was over at ": "' expired at ",
        "only what has ended is removed": "only finished workflows can be removed",
        "still has to tell others of its end; remove it in a moment":
            "is still reporting its outcome; try again shortly",
        "had heard by then that it is to end": "had already received its cancellation by then",
        "has gone on meanwhile": "has advanced in the meantime",
        "' has told '": "' already sent '",
        "something else under that id": "a different message with that ID",
        "have not ended, and there may be": "are unfinished, and the limit is",
        "try again when some have": "try again when some have finished",
        "start a node that has it": "start a node or a worker that has it",
    ])

    /// `RunTraps.reason`, which a run that was paused for crashing keeps.
    package static let traps = StoredWording(phrases: [
        "once its code is mended": "after you have fixed its code",
        "was at work": "was executing",
        "was asked something": "was serving a query",
        "ended without a word": "died",
        "its code has ended": "its code has crashed",
    ])

    /// Refusals of management commands, and the validation errors that they quote.
    package static let management = StoredWording(phrases: [
        "the fleet has nodes that do not know": "some nodes do not support",
        "is no member": "is not a member",
        "runs everything that this fleet has": "is this fleet's only cluster",
        "is the home of workflow ids": "owns slots of workflow IDs",
        "is to leave; it takes no more clusters": "is draining, and joins no more clusters",
        " for good": " permanently",
        "somebody has founded it anew already; look at it": "it was already recovered; inspect it",
        "a cluster needs a node to be on": "a cluster needs at least one node",
        "shows those that there are": "lists them",
        "is no name for a token: write": "is not a valid token name: use",
        "a worker's token names the queues whose tasks it may take": "a worker's token must list its queues",
        "queues have limits; take some back": "queues have limits, which is the maximum; remove some",
        "no time is below zero": "durations must not be negative",
        "loads are looked at once a second at most, not every": "the rebalance period must be at least a second, not",
        "a cluster runs at least one workflow": "a cluster's limit must be at least one workflow",
        "an odd number of nodes votes": "the number of voters must be odd",
        "a fleet has no ": "a fleet cannot have ",
        "nothing is known that": "there is no version that",
    ])

    /// The problems of blueprints, and the reasons that instances and rollouts of services keep.
    package static let services = StoredWording(phrases: [
        "it is there twice": "it appears twice",
        "is no name: write": "is not a valid name: use",
        "is no name of a variable": "is not a valid variable name",
        "is no path: it begins with /": "is not a path that begins with /",
        "is no range up to": "is not a range up to",
        "is to be near as well": "is also listed under near",
        "of one instance none is left while it is replaced": "a single instance is unavailable while it is replaced",
        "between nothing and a day": "between 0 and a day",
        "between nothing and all": "between 0 and 1",
        "nothing starts in no time": "it must be greater than 0",
        "no program can be given a zero byte": "it must not contain a zero byte",
        "the program is not told of its port: write": "the program is not given its port: put",
        "to be even": "to balance the nodes",
        "was taken back": "was rolled back",
        "things that its instances did failed": "operations of its instances failed",
        "green for blue": "blue-green rollout",
        "only one is to run": "only one instance may run",
        "lacks labels that it is to have": "lacks required labels",
        "what it is to be near is not there any more": "a service that it must be near has left the node",
        "what it is to be apart from is there": "a service that it must be apart from runs on the node",
    ])
}
