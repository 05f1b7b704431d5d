import FlotillaFleet
import FlotillaRuns
import FlotillaValues

extension Schema {
    private static let failure: Schema = ["type": .text, "message": .text, "cause?": ["type": .text, "value": .any]]
    private static let status = Schema.choice(WorkflowStatus.allCases.map(\.description))

    package static let run = Schema.named(
        "Run",
        [
            "id": .text, "run": .text, "type": .text, "version": .whole, "execution": .whole, "status": status,
            "startedAt": .moment, "finishedAt?": .moment, "owner?": .whole, "worker?": .text, "build?": .text,
            "parent?": .text,
            "parkedReason?": .text,
            "reason?": .text, "attributes?": .map(.text), "cancelRequestedAt?": .moment, "timeoutAt?": .moment,
            "queue?": ["name?": .text, "key?": .text, "priority?": .number, "reason?": .text],
        ])

    static let runDescription = Schema.named(
        "RunDescription",
        run.with([
            "epoch": .whole, "input": .any, "output?": .any, "failure?": failure, "forkedFrom?": .text,
            "traceparent?": .text, "earlierSteps": .whole, "warnings?": .list(.text),
            "waits": .list([
                "reason": .text, "name": .text, "occurrence": .whole, "description": .text, "since?": .moment,
                "until?": .moment, "attempts?": .whole, "failure?": failure, "queue?": .text,
            ]),
            "steps": .list([
                "name": .text, "occurrence": .whole, "epoch": .whole, "recordedAt": .moment, "owner": .whole,
                "attempt": .whole, "durationNanoseconds": .whole, "bytes": .whole, "value?": .any,
            ]),
            "failedSteps": .list([
                "name": .text, "occurrence": .whole, "attempts": .whole, "failedAt": .moment, "nextAt?": .moment,
                "failure": failure, "redoneByRetry?": .flag,
            ]),
            "progress": .list([
                "name": .text, "occurrence": .whole, "attempt": .whole, "owner": .whole, "recordedAt": .moment,
                "value": .any,
            ]),
            "timers": .list(["name": .text, "occurrence": .whole, "deadline": .moment, "fired": .flag]),
            "checkpoints": .list(["key": .text, "count": .whole, "recordedAt": .moment, "value": .any]),
        ]))

    private static let event: Schema = [
        "kind": .text, "name": .text, "occurrence": .whole, "time": .moment, "owner?": .whole, "epoch?": .whole,
        "attempt?": .whole, "durationNanoseconds?": .whole, "deadline?": .moment, "firedAt?": .moment,
        "timeNanoseconds?": .whole, "firedAtNanoseconds?": .whole,
        "sender?": .text, "principal?": .text, "message?": .whole, "bytes?": .whole, "value?": .any,
        "failure?": failure, "fingerprint?": .text, "headers?": .map(.text),
        "source?": ["step": .text, "occurrence": .whole, "first": .whole], "retraction?": .flag, "errors?": .list(.any),
    ]

    static let cluster = Schema.named(
        "Cluster",
        [
            "id": .text, "group": .whole, "incarnation": .whole, "phase": .text, "successor?": .text,
            "spansFleet": .flag,
            "members": .list(["node": .whole, "role": .text]), "activeWorkflows": .map(.whole), "createdAt": .moment,
            "idleSince?": .orNull(.moment), "pinnedType?": .text, "slots": .whole, "outgoing": .whole,
            "leader?": .whole,
            "voters": .list(.whole), "learners": .list(.whole), "workflows": .whole, "problem?": .text,
            "waitsFor": .list(.text),
        ])

    static let node = Schema.named(
        "Node",
        [
            "id": .whole, "address": .text, "http": .text, "role": .text, "wantedRole?": .text, "isDraining": .flag,
            "labels": .map(.text), "clusters": .whole, "load": .number, "silentFor?": .number, "waitsFor": .list(.text),
        ])

    private static let machine: Schema = [
        "node": .whole, "load": .number, "diskSize?": .whole, "diskLeft?": .whole, "certificateSeconds?": .number,
        "checkpoints": .whole, "quorumRounds": .whole, "quorumSeconds": .number, "warnings": .list(.text),
        "isReady?": .flag, "clockSkewSeconds?": .number, "timeAheadSeconds?": .number, "cappedIDs?": .whole,
        "recentFailures?": .list(["type": .text, "count": .whole, "latest": .text, "secondsAgo": .whole]),
    ]

    /// The code is no choice, because later versions add codes.
    private static let fleetProblem: Schema = [
        "code": .text, "severity": .choice(FleetProblem.Severity.allCases.map(\.rawValue)), "subject": .text,
        "message": .text, "remedy": .text, "runbook": .text,
    ]

    static let nodeStatus = Schema.named(
        "NodeStatus",
        [
            "node": .whole, "cluster": .text, "boot": .whole, "version": .text, "featureLevel": .whole, "ready": .flag,
            "nodes": .list(["id": .whole, "address": .text, "http": .text]),
            "groups": .list([
                "group": .whole, "kind": .text, "replica": .whole, "role": .text, "term": .whole, "leader?": .whole,
                "commitIndex": .whole, "appliedIndex": .whole, "lastIndex": .whole, "quiet": .flag,
                "voters": .list(.whole),
                "outgoingVoters": .list(.whole), "learners": .list(.whole), "stateHash?": .text,
            ]),
            "workflows": .map(.whole), "warnings": .list(.text),
            "fleet?": [
                "mode": .text, "leader?": .whole, "nodes": .list(.node), "clusters": .list(.cluster),
                "machines": .list(machine), "workflows": .whole, "utilisation": .number, "imbalance": .number,
                "problem?": .text, "problems": .list(fleetProblem),
            ],
        ])

    static let problem = Schema.named(
        "Problem",
        ["type": .text, "title": .text, "status": .whole, "detail": .text, "code?": .text, "failure?": failure])

    static let runPage = Schema.named(
        "RunPage",
        ["workflows": .list(.run), "next": .orNull(.text), "asOf": .moment, "unavailable?": .list(.text)])

    static let runResult = Schema.named(
        "RunResult",
        [
            "id": .text, "status": status, "parkedReason?": .text, "reason?": .text, "output?": .any,
            "failure?": failure,
        ])

    static let history = Schema.named(
        "History",
        [
            "workflow": run.with([
                "inputBytes": .whole, "outputBytes?": .whole, "semantics?": .whole, "headers?": .map(.text),
                "startedCalls?": .list([
                    "kind": .text, "name": .text, "occurrence": .whole, "time": .moment, "timeNanoseconds": .whole,
                    "fingerprint?": .text,
                ]),
                "deeds?": .list(["kind": .text, "principal": .text, "time": .moment]), "input?": .any, "output?": .any,
                "failure?": failure,
            ]),
            "events": .list(event), "next": .orNull(.text),
        ])

    static let recoveryPlan = Schema.named(
        "RecoveryPlan",
        [
            "cluster": .text, "incarnation": .whole, "survivor": .whole,
            "candidates": .list([
                "node": .whole, "incarnation": .whole, "lastTerm": .whole, "lastIndex": .whole, "commitIndex": .whole,
                "isDamaged": .flag,
            ]),
            "givenUp": .list(.whole), "lost": .list(.whole), "members": .list(.whole), "unconfirmedEntries": .whole,
            "slots": .whole, "isCarriedOut": .flag, "consequences": .list(.text),
        ])
}
