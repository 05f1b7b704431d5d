public import FlotillaValues

extension TaskGraph {
    /// On which tasks each one depends: those whose results it takes, and those that it comes after.
    var dependencies: [String: Set<String>] {
        tasks.mapValues { task in
            Set(task.after).union(task.references(at: "").map(\.reference.source).filter { tasks[$0] != nil })
        }
    }

    /// On which no other depends.
    var last: [String] { Set(tasks.keys).subtracting(dependencies.values.joined()).sorted() }

    /// Checks the graph without running it.
    /// - Parameter input: the graph's input. Nil skips the checks that need it.
    /// - Throws: `WorkflowError` with `invalidInput` and a line for each mistake, with its place.
    public func validate(input: JSONValue? = nil) throws(WorkflowError) {
        let input = input.map { GraphValue($0) }
        try Self.refuse(faults(input: input) + valueFaults(input: input))
    }

    static func refuse(_ faults: [String]) throws(WorkflowError) {
        guard !faults.isEmpty else { return }
        throw WorkflowError(.invalidInput, "the graph cannot run:\n" + faults.joined(separator: "\n"))
    }

    /// The mistakes that every version has refused.
    func faults(input: GraphValue?) -> [String] {
        var faults: [String] = []
        if tasks.isEmpty { faults.append("tasks: at least one task is required") }
        if tenant.utf8.count > TaskOffer.nameBytesMax {
            faults.append("tenant: the name exceeds \(TaskOffer.nameBytesMax) bytes")
        }
        if tasks.count > Self.tasksMax {
            faults.append("tasks: there are \(tasks.count); the limit is \(Self.tasksMax)")
        }
        for (name, task) in tasks.sorted(by: { $0.key < $1.key }) {
            let place = "tasks.\(name)"
            if !Self.isName(name) { faults.append("\(place): a name must have up to 64 letters, digits, '-' and '_'") }
            if [Self.inputName, Self.itemName].contains(name) {
                faults.append("\(place): the name is reserved")
            }
            faults += task.faults(named: name, at: place)
            for after in task.after where tasks[after] == nil {
                faults.append("\(place).after: there is no task '\(after)'")
            }
            for (place, reference) in task.references(at: place) {
                fault(reference, input, isItemKnown: task.each != nil && place != "tasks.\(name).each")
                    .map { faults.append("\(place): \($0)") }
            }
        }
        for (place, reference) in output?.references(at: "output") ?? [] {
            fault(reference, input, isItemKnown: false).map { faults.append("\(place): \($0)") }
        }
        if let cycle { faults.append("tasks: \(cycle.joined(separator: " -> ")) form a dependency cycle") }
        return faults
    }

    private static func isName(_ text: String) -> Bool {
        (1...64).contains(text.utf8.count)
            && text.utf8.allSatisfy { byte in
                let letter = byte | 0x20
                return (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(letter)
                    || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) || byte == UInt8(ascii: "-")
                    || byte == UInt8(ascii: "_")
            }
    }

    private func fault(_ reference: GraphReference, _ input: GraphValue?, isItemKnown: Bool) -> String? {
        switch reference.source {
        case Self.inputName:
            guard let input, reference.fallback == nil, input.part(at: reference.path) == nil else { return nil }
            return "the graph's input has no '\(reference.path.joined(separator: "."))'"
        case Self.itemName: return isItemKnown ? nil : "'item' is only available in a task with 'each'"
        default: return tasks[reference.source] == nil ? "there is no task '\(reference.source)'" : nil
        }
    }

    /// Some tasks that wait for each other, the first one at the end again; nil where there are none.
    private var cycle: [String]? {
        var open = dependencies.mapValues { $0.filter { tasks[$0] != nil } }
        var users: [String: [String]] = [:]
        for (name, sources) in open { for source in sources { users[source, default: []].append(name) } }
        var ready = open.filter { $0.value.isEmpty }.map(\.key)
        while let name = ready.popLast() {
            open[name] = nil
            for user in users[name] ?? [] {
                open[user]?.remove(name)
                if open[user]?.isEmpty == true { ready.append(user) }
            }
        }
        // Each of what is left waits for another one of them.
        guard var name = open.keys.min() else { return nil }
        var path: [String] = []
        while !path.contains(name) {
            path.append(name)
            guard let next = open[name]?.min() else { return nil }
            name = next
        }
        return Array(path.drop { $0 != name }) + [name]
    }
}

extension GraphTask {
    func references(at place: String) -> [(place: String, reference: GraphReference)] {
        input.references(at: "\(place).input") + (condition?.references(at: "\(place).if") ?? [])
            + (each?.references(at: "\(place).each") ?? [])
    }

    fileprivate func faults(named name: String, at place: String) -> [String] {
        var faults: [String] = []
        var offer = TaskOffer(task ?? name, queue: queue)
        (offer.needs, offer.priority, offer.timeouts) = (needs, priority, timeouts)
        do throws(WorkflowError) {
            try offer.check()
        } catch {
            faults.append("\(place): \(error.message)")
        }
        if !(1...1_000).contains(attempts) {
            faults.append("\(place).attempts: must be from 1 to 1000, got \(attempts)")
        }
        if isPartial, each == nil { faults.append("\(place).partial: only a task with 'each' has partial results") }
        return faults
    }
}
