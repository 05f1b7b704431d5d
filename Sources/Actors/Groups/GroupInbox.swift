import FlotillaIO

/// What tasks ask of a group, on its way to the loop: a lock, an append, and one wake-up however many ask.
struct GroupInbox: Sendable {
    enum Request: Sendable {
        case propose(Proposal)
        /// Wait until everything that was committed before is applied here.
        case barrier(Completion<Void>)
        /// Run on the loop, in the group.
        case perform(@Sendable (isolated RaftGroup) -> Void)
    }

    struct Proposal: Sendable {
        var operations: [Operation]
        var ownerEpoch: UInt64
        /// In whose name it is asked for.
        var principal = ""
        var resetsTime = false
        var completion: Completion<Answer>
    }

    /// Requests that have been dealt with. Those who ask free them, and not the loop: the C library would give the loop this
    /// memory for parts of the state, which then lie far apart, each in a page that nobody else needs.
    struct Spent: Sendable {
        /// Larger commands are freed at once, in bytes.
        static let commandBytesMax = 4 << 10

        var requests: [Request] = []
        var completions: [Completion<Answer>] = []
        var isEmpty: Bool { requests.isEmpty && completions.isEmpty }
    }

    /// Requests that may wait for the loop; more are refused as `overloaded`.
    static let limit = 65_536

    private struct State {
        var requests: [Request] = []
        /// For the next who asks.
        var spent = Spent()
        /// Why commands and reads are refused.
        var refusal: GroupError?
        /// Nobody drains it any more.
        var isClosed = false
    }

    private let state = Lock(State())

    /// - Returns: whether it was empty, so that the loop has to be made to call `drain()`.
    func submit(_ request: Request) throws(GroupError) -> Bool {
        var spent = Spent()
        let outcome: Result<Bool, GroupError> = state.withLock { state in
            if !state.spent.isEmpty { swap(&spent, &state.spent) }
            if let refusal = state.refusal {
                // A group that stopped can still be looked at, while its node runs.
                guard case .perform = request, !state.isClosed else { return .failure(refusal) }
            }
            guard state.requests.count < Self.limit else {
                return .failure(
                    GroupError(.overloaded, "\(Self.limit) requests are already waiting for the group; try again later")
                )
            }
            state.requests.append(request)
            return .success(state.requests.count == 1)
        }
        return try outcome.get()
    }

    /// - Parameter spent: what was drained and answered before; it is left to the next who asks.
    func drain(leaving spent: inout Spent) -> [Request] {
        let taken = state.withLock { state in
            var taken: [Request] = []
            swap(&taken, &state.requests)
            if state.spent.isEmpty { swap(&spent, &state.spent) }
            return taken
        }
        spent = Spent()
        return taken
    }

    /// For a group that nobody asks any more.
    func freeSpent() {
        var spent = Spent()
        state.withLock { swap(&spent, &$0.spent) }
    }

    /// Refuses commands and reads from now on, the first time with this reason for good; what waited is returned.
    func refuse(_ reason: GroupError) -> [Request] { end { $0.refusal = $0.refusal ?? reason } }

    /// Refuses everything from now on; what waited is returned.
    func close(_ reason: GroupError) -> [Request] {
        end { state in
            state.refusal = state.refusal ?? reason
            state.isClosed = true
        }
    }

    private func end(_ change: (inout State) -> Void) -> [Request] {
        state.withLock { state in
            change(&state)
            var taken: [Request] = []
            swap(&taken, &state.requests)
            return taken
        }
    }
}
