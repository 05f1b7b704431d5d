import FlotillaAPI
import FlotillaFleet
import FlotillaIO

// The routes of services: who may ask, what they take, and what they answer.

extension ServiceRoutes {
    static let access: [AccessRule] =
        [
            AccessRule("GET", "/v1/services", .reader).says(
                "listServices", "Lists blueprints and their services.",
                ["blueprints": .list(blueprint), "services": .list(service)]),
            // Whoever writes a blueprint may name programs.
            AccessRule("PUT", "/v1/services", .admin).says(
                "applyBlueprint", "Applies a blueprint.", body: file, blueprint),
            AccessRule("POST", "/v1/services/plan", .reader).says(
                "planBlueprint", "Returns what applying a blueprint would change.", body: file, ["steps": .list(.text)]),
            AccessRule("GET", "/v1/services/{name}/endpoints", .reader).says(
                "listEndpoints", "Returns the addresses of a service's instances.",
                [
                    "endpoints": .list([
                        "instance": .whole, "node": .whole, "address": .text, "target?": .text, "port?": .whole,
                    ])
                ]),
        ]
        + ServiceAction.allCases.map { action in
            AccessRule("POST", "/v1/services/{name}/\(action)", .operator).says(
                "\(action)Service", summary(of: action), body: ["reason?": .text], answers: [204: .nothing])
        }

    private static func summary(of action: ServiceAction) -> String {
        switch action {
        case .pause: "Pauses a service's rollout."
        case .resume: "Resumes a paused rollout."
        case .undo: "Rolls a service back to its previous version."
        }
    }

    private static let blueprint = Schema.named(
        "Blueprint", ["name": .text, "revision": .whole, "changedAt?": .moment])

    private static let service = Schema.named(
        "Service",
        [
            "name": .text, "blueprint": .text, "version": .whole, "wanted": .whole, "ready": .whole, "paused": .flag,
            "instances": .list([
                "number": .whole, "node": .whole, "phase": .text, "since": .moment, "starts": .whole, "reason": .text,
                "version?": .whole, "address?": .text, "trouble?": .text,
            ]),
            "note?": .text, "problem?": .text,
        ])

    /// What a blueprint is written as.
    private static let file: [String: Schema] = [
        "name?": .text, "revision?": .whole, "atomic?": .flag,
        "services": .map([
            "version?": .whole, "instances?": .any, "labels?": .map(.text), "spread?": .text, "near?": .any,
            "apart?": .any, "processors?": .number, "memory?": .whole, "after?": .any, "command?": .list(.text),
            "variables?": .map(.text), "health?": .any, "timeouts?": ["start?": .duration, "stop?": .duration],
            "release?": [
                "strategy?": .choice(["rolling", "canary", "blueGreen"]), "minAvailable?": .whole, "watch?": .duration,
                "failuresMax?": .number,
            ], "reconciling?": .choice(["conservative", "aggressive"]),
        ]),
    ]
}
