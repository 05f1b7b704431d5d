import FlotillaWorkflows

/// The open calls and scopes of a hosted function. Swift has task trees for this, but cannot cancel one child of a group.
struct CallTree {
    struct Call {
        /// The scope that the call was made in, or the nearest one around it that is still open.
        var scope: UInt32
        var task: Task<Void, Never>
        var isCancelled = false
        /// The error that the host threw out of the scope that this call opened.
        var thrown: (any Error)?
    }

    /// A part of the function that runs inside an engine call, such as a timeout or a branch of a map.
    struct Scope {
        /// The call that opened it.
        let owner: UInt32
        let branch: BranchScope
        let compensation: CompensationScope?
        let exit: UnsafeContinuation<Exit, Never>
        var calls: Set<UInt32> = []
        var isCancelled = false
    }

    /// Not a `Result`: a generic throw puts the error into a new box, and the engine tells equal errors apart by their boxes.
    enum Exit {
        case returned(Frame)
        case threw(any Error)
    }

    static let root: UInt32 = 0

    var calls: [UInt32: Call] = [:]
    var scopes: [UInt32: Scope] = [:]
    /// Waits for the last call, after the function has returned.
    var finishing: UnsafeContinuation<Void, Never>?

    /// - Returns: the tasks to cancel, in the order of their calls.
    mutating func cancel(_ numbers: some Sequence<UInt32>) -> [Task<Void, Never>] {
        numbers.sorted().compactMap { number in
            guard calls[number]?.isCancelled == false else { return nil }
            calls[number]?.isCancelled = true
            return calls[number]?.task
        }
    }

    /// Closes a scope. Its open calls belong to the scope around it from now on, as their branches do.
    /// - Returns: also the tasks to cancel because that one is cancelled.
    mutating func close(_ number: UInt32) -> (scope: Scope, cancelled: [Task<Void, Never>])? {
        guard let scope = scopes.removeValue(forKey: number) else { return nil }
        guard !scope.calls.isEmpty, let outer = calls[scope.owner]?.scope else { return (scope, []) }
        for call in scope.calls { calls[call]?.scope = outer }
        scopes[outer]?.calls.formUnion(scope.calls)
        return (scope, scopes[outer]?.isCancelled == true ? cancel(scope.calls) : [])
    }

    /// Keeps the cancellation of its scope from an open call. The host can still cancel it.
    mutating func detach(_ number: UInt32) {
        if let scope = calls[number]?.scope { scopes[scope]?.calls.remove(number) }
    }

    mutating func remove(_ number: UInt32) -> Call? {
        guard let call = calls.removeValue(forKey: number) else { return nil }
        scopes[call.scope]?.calls.remove(number)
        return call
    }
}
