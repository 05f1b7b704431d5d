package import FlotillaFleet
import FlotillaRaft
package import FlotillaValues

/// A blueprint as people write it. It is read whole or not at all, and all its faults are told together.
///
/// ```json
/// {"services": {"mailer": {"version": 2, "instances": 3, "spread": "zone"}, "poller": {}}}
/// ```
package struct BlueprintFile: Hashable, Sendable {
    /// Its revision is the one that it replaces; nil where the file names none.
    package var revision: UInt64?
    package var name: String
    package var services: [ServiceSpec]
    /// Where a new version of one comes to nothing, all go back.
    package var isAtomic: Bool

    /// - Throws: `WorkflowError` with `invalidInput` and a line for each fault, with its place; or with `inputTooLarge`.
    package init(parsing bytes: [UInt8]) throws(WorkflowError) {
        guard JSONSize.values(in: bytes) <= JSONSize.valuesMax else {
            throw WorkflowError(.inputTooLarge, "the blueprint has more than \(JSONSize.valuesMax) values; split it")
        }
        let document: BlueprintDocument
        do throws(JSONError) {
            var parser = JSONParser<BlueprintDocument>(bytes: bytes)
            document = try parser.document()
        } catch {
            throw WorkflowError(.invalidInput, "the blueprint is not JSON: \(error.message)")
        }
        var reader = BlueprintReader()
        let members = reader.members(
            of: document, at: "the blueprint", allowing: ["name", "revision", "atomic", "services"])
        name = reader.read(members["name"], "name", "a text", \.text) ?? Blueprint.defaultName
        revision = reader.read(members["revision"], "revision", "a non-negative integer") { value in
            if case .integer(let number) = value.scalar, number >= 0 { UInt64(number) } else { nil }
        }
        isAtomic =
            reader.read(members["atomic"], "atomic", "true or false") { value in
                if case .bool(let flag) = value.scalar { flag } else { nil }
            } ?? false
        if members["services"] == nil { reader.faults.append(#"services: there are none; an empty list is {}"#) }
        services = reader.members(of: members["services"] ?? .object([]), at: "services")
            .sorted { $0.key < $1.key }.map { reader.service($0.key, $0.value) }
        reader.faults += blueprint.problems.map { StoredWording.services.display($0.description) }
        guard reader.faults.isEmpty else {
            throw WorkflowError(
                .invalidInput, "the blueprint cannot be used:\n" + reader.faults.joined(separator: "\n"))
        }
    }

    /// With the revision that it replaces.
    package var blueprint: Blueprint {
        var blueprint = Blueprint(name: name, revision: revision ?? 0, services: services)
        blueprint.isAtomic = isAtomic
        return blueprint
    }
}

/// JSON that keeps keys which stand twice: they are faults like others.
enum BlueprintDocument: JSONOutput {
    case scalar(JSONValue)
    case array([BlueprintDocument])
    case object([(key: String, value: BlueprintDocument)])

    init(_ scalar: JSONValue, digits: String?) { self = .scalar(scalar) }
    init(elements: [BlueprintDocument]) { self = .array(elements) }
    init(members: [(key: String, value: BlueprintDocument)]) { self = .object(members) }

    var scalar: JSONValue? {
        if case .scalar(let value) = self { value } else { nil }
    }
    var text: String? { scalar?.text }
}
