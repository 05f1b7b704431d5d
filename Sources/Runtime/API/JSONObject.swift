import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

/// The members of a request's JSON object.
package struct JSONObject: Sendable {
    package let documents: [String: JSONText]
    /// The size above which `value` refuses a member without parsing it.
    var valueBytesMax = Int.max

    package var values: [String: JSONValue] { documents.compactMapValues { try? JSONValue(parsing: $0.bytes) } }

    package subscript(name: String) -> JSONValue? { documents[name].flatMap { try? JSONValue(parsing: $0.bytes) } }

    /// A member with all its digits; null if it is missing.
    package func document(_ name: String) -> JSONText { documents[name] ?? .null }

    /// Which of some alternatives are given. Generated clients send null for the others, so null counts only if
    /// there is nothing else, and only for the first.
    package func given(of names: String...) -> [String] {
        let given = names.filter { document($0) != .null }
        return given.isEmpty ? names.prefix(1).filter { documents[$0] != nil } : given
    }

    /// A list of strings; nil if the member is missing. An error never quotes it, since it may be a secret.
    package func list(_ name: String) throws(Problem) -> [String]? {
        guard let value = self[name] else { return nil }
        let texts = value.elements.compactMap(\.text)
        guard case .array(let elements) = value, texts.count == elements.count else {
            throw .badRequest("\(name) is not a list of strings")
        }
        return texts
    }

    /// A member for code that keeps numbers as a `Double`.
    /// - Throws: 400 where that would change one; 413 above the node's input limit, or above `bytesMax`.
    package func value(_ name: String, bytesMax: Int? = nil) throws(Problem) -> JSONValue {
        let (size, limit) = (document(name).bytes.count, bytesMax ?? valueBytesMax)
        guard size <= limit else {
            var problem = Problem.tooLarge("the \(name) takes \(size) bytes, the limit is \(limit)")
            problem.code = WorkflowError.Code.inputTooLarge.rawValue
            throw problem
        }
        do throws(JSONError) {
            return try (documents[name] ?? .null).value
        } catch {
            throw .badRequest("\(name): \(error.message)")
        }
    }

    package func string(_ name: String) throws(Problem) -> String? {
        switch self[name] {
        case nil, .null?: return nil
        case .string(let text)?: return text
        case _?: throw .badRequest("\(name) is not a string")
        }
    }

    /// - Returns: false if the member is missing.
    package func flag(_ name: String) throws(Problem) -> Bool {
        switch self[name] {
        case nil, .null?: return false
        case .bool(let value)?: return value
        case _?: throw .badRequest("\(name) is neither true nor false")
        }
    }

    /// An object of strings; nil where the member is missing.
    package func texts(_ name: String) throws(Problem) -> [String: String]? {
        let value = try self.value(name)
        guard value != .null else { return nil }
        guard case .object(let object) = value else {
            throw .badRequest("\(name) is not an object of strings, such as {\"customer\": \"acme\"}")
        }
        var texts: [String: String] = [:]
        for (key, value) in object {
            guard case .string(let text) = value else { throw .badRequest("\(key) in \(name) is not a string") }
            texts[key] = text
        }
        return texts
    }

    /// Nodes by their numbers; nil where the member is missing.
    package func nodes(_ name: String) throws(Problem) -> [NodeID]? {
        guard let value = self[name] else { return nil }
        guard case .array(let elements) = value else {
            throw .badRequest("\(name) is not a list of node IDs, such as [1, 2, 3]")
        }
        var nodes: [NodeID] = []
        for element in elements {
            guard case .integer(let number) = element, number > 0 else {
                throw .badRequest("\(name) contains \(element.cell), which is not a node ID; IDs are positive integers")
            }
            nodes.append(NodeID(UInt64(number)))
        }
        return nodes
    }

    /// - Throws: 400 also for what is not a whole number from 1 on.
    package func number(_ name: String) throws(Problem) -> UInt64? {
        switch self[name] {
        case nil: return nil
        case .integer(let number)? where number >= 1: return UInt64(number)
        case _?: throw .badRequest("\(name) must be a positive integer")
        }
    }

    /// - Throws: 400 also for what is not a number from 1 to the type's largest.
    package func version(_ name: String) throws(Problem) -> UInt32? {
        switch self[name] {
        case nil: return nil
        case .integer(let number)? where number >= 1 && number <= Int64(UInt32.max):
            return UInt32(number)
        case _?: throw .badRequest("\(name) must be an integer from 1 to \(UInt32.max)")
        }
    }
}

extension JSONObject {
    /// How moments may be written, for messages.
    package static let momentForms = "2026-11-22T08:00:00Z, 2026-11-22T09:00+01:00 or 2026-11-22"

    /// - Throws: 400 unless the member is a moment.
    package func moment(_ name: String) throws(Problem) -> Int64 {
        guard let text = try string(name), let time = WallTime(rfc3339: text) else {
            throw .badRequest("\(name) is not a timestamp; use \(Self.momentForms)")
        }
        return time.nanoseconds
    }
}
