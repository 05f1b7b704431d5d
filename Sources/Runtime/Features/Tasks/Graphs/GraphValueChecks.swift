import FlotillaValues

extension TaskGraph {
    /// The mistakes in references, `if` and `each`. Runs of earlier versions may have started with them.
    func valueFaults(input: GraphValue?) -> [String] {
        var faults: [String] = []
        for (name, task) in tasks.sorted(by: { $0.key < $1.key }) {
            let place = "tasks.\(name)"
            faults += task.input.malformedReferences(at: "\(place).input")
            if let condition = task.condition {
                faults += condition.malformedReferences(at: "\(place).if")
                if GraphReference(condition)?.source == Self.itemName, task.each != nil {
                    faults.append("\(place).if: the condition applies to the whole task, so it cannot use 'item'")
                } else if knownValues(of: condition, input).contains(where: { !$0.isFlag }) {
                    faults.append("\(place).if: expected true or false")
                }
            }
            guard let each = task.each else { continue }
            faults += each.malformedReferences(at: "\(place).each")
            for list in knownValues(of: each, input) {
                guard case .array(let items) = list else {
                    faults.append("\(place).each: expected a list")
                    continue
                }
                if items.count > Self.tasksMax {
                    faults.append("\(place).each: there are \(items.count) elements; the limit is \(Self.tasksMax)")
                }
                // The elements of a literal list may be references themselves.
                guard GraphReference(each) != nil || each.references(at: "").isEmpty else { continue }
                for (place, reference) in task.input.references(at: "\(place).input")
                where reference.source == Self.itemName && reference.fallback == nil {
                    guard let index = items.firstIndex(where: { $0.part(at: reference.path) == nil }) else { continue }
                    faults.append(
                        "\(place): element \(index) of 'each' has no '\(reference.path.joined(separator: "."))'")
                }
            }
        }
        return faults + (output?.malformedReferences(at: "output") ?? [])
    }

    /// The values that a template can take and that are known before any task has run.
    private func knownValues(of template: JSONValue, _ input: GraphValue?) -> [GraphValue] {
        guard let reference = GraphReference(template) else {
            return template[GraphReference.member] == nil ? [GraphValue(template)] : []
        }
        if reference.source == Self.inputName, let value = input?.part(at: reference.path) { return [value] }
        return reference.fallback.map { [GraphValue($0)] } ?? []
    }
}

extension GraphValue {
    fileprivate var isFlag: Bool { self == .scalar(.bool(true)) || self == .scalar(.bool(false)) }
}

extension JSONValue {
    /// Finds objects that were meant as references, but would reach a worker as they are.
    fileprivate func malformedReferences(at place: String) -> [String] {
        if let reference = GraphReference(self) {
            guard reference.fallback?.references(at: "").isEmpty == false else { return [] }
            return ["\(place).default: a default cannot contain references"]
        }
        switch self {
        case .array(let elements):
            return elements.enumerated().flatMap { $1.malformedReferences(at: "\(place)[\($0)]") }
        case .object(let members) where members[GraphReference.member] != nil:
            return [
                "\(place): a reference has a path in '$from', such as \"fetch.url\", and no other member but 'default'"
            ]
        case .object(let members):
            return members.sorted { $0.key < $1.key }.flatMap { $1.malformedReferences(at: "\(place).\($0)") }
        default: return []
        }
    }
}
