package import FlotillaAPI
package import FlotillaValues

// A list that lacks clusters keeps its shape, and names them in the member "unavailable".

extension JSONValue {
    package static func object(_ members: [String: JSONValue], unavailable: [String]) -> JSONValue {
        var members = members
        if !unavailable.isEmpty { members["unavailable"] = .array(unavailable.map(JSONValue.string)) }
        return .object(members)
    }

    /// What a response lacks.
    package var unavailableParts: [String] { (self["unavailable"]?.elements ?? []).map(\.cell) }
}

extension CommandError {
    /// Lets a command fail after it has printed an incomplete result.
    package static func requireComplete(_ unavailable: [String]) throws(CommandError) {
        guard !unavailable.isEmpty else { return }
        throw CommandError("the result is incomplete: no response from \(unavailable.joined(separator: ", "))")
    }
}
