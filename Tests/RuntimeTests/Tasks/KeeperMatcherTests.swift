import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaFeatures
@testable import FlotillaTasks
@testable import FlotillaValues

@Suite("Which worker gets which task") struct KeeperMatcherTests {
    private func offer(
        _ number: UInt64, _ task: String = "resize", priority: Int = 0, tenant: String = ""
    ) -> TaskOffer {
        var offer = TaskOffer(task, queue: "media", number: number)
        (offer.priority, offer.tenant) = (priority, tenant)
        return offer
    }

    /// Adds a task, and gives it to the worker that is found for it.
    private func match(_ offer: TaskOffer, on board: inout KeeperMatcher) -> KeeperMatcher.Match? {
        board.add(offer, of: NodeID(1))
        let match = board.match(in: "media")
        if let match { board.give(match.waiting) }
        return match
    }

    private func worker(_ id: String, slots: Int = 1, running: Int = 0) -> TaskWorker {
        var worker = TaskWorker(id: id, queue: "media", tasks: ["resize", "fetch"], slots: slots)
        worker.running = running
        return worker
    }

    @Test("tasks go by priority, then as they came, and no more than the worker takes")
    func order() {
        var board = KeeperMatcher()
        for (number, priority) in [(1, 0), (2, 3), (3, 0), (4, 1)] {
            board.add(offer(UInt64(number), priority: priority), of: NodeID(1))
        }
        // Offered again, it keeps its place.
        board.add(offer(1), of: NodeID(1))
        #expect(board.count(of: NodeID(1)) == .init(waiting: 4) && board.lengths == ["media": 4])
        #expect(board.take(for: worker("a", slots: 3)).map(\.offer.number) == [2, 4, 1])
        board.remove(3, of: NodeID(1))
        #expect(board.take(for: worker("a")).isEmpty && board.lengths.isEmpty)
    }

    @Test("of those that wait, the one that does least is chosen, unless another one has just done such a task")
    func choice() throws {
        var board = KeeperMatcher()
        let busy = board.ask(worker("busy", running: 3))
        let idle = board.ask(worker("idle"))
        let matchOne = match(offer(1), on: &board)
        let first = try #require(matchOne)
        #expect(first.question == idle && first.reason == .leastLoaded)
        let matchTwo = match(offer(2), on: &board)
        let second = try #require(matchTwo)
        #expect(second.question == busy && second.reason == .onlyOneThatFits)
        #expect(match(offer(3), on: &board) == nil)
        #expect(board.take(for: worker("idle")).map(\.offer.number) == [3])
        _ = board.ask(worker("new"))
        let known = board.ask(worker("idle"))
        let matchThree = match(offer(4), on: &board)
        let third = try #require(matchThree)
        #expect(third.question == known && third.reason == .hasRunThisBefore)
    }

    @Test("a task waits for a worker with its labels and enough of what it takes")
    func needs() {
        var board = KeeperMatcher()
        var render = offer(1)
        render.needs = TaskNeeds(labels: ["zone": "b"], resources: ["gpu": 1])
        var second = render
        second.number = 2
        board.add(render, of: NodeID(1))
        board.add(second, of: NodeID(2))
        #expect(board.take(for: worker("plain", slots: 5)).isEmpty)
        var fitting = worker("gpu", slots: 5)
        (fitting.labels, fitting.resources) = (["zone": "b", "kind": "x"], ["gpu": 1])
        // The second one would need another.
        #expect(board.take(for: fitting).map(\.offer.number) == [1])
        #expect(board.take(for: fitting).map(\.offer.number) == [2])
        var stranger = fitting
        stranger.tasks = ["fetch"]
        board.add(render, of: NodeID(1))
        #expect(board.take(for: stranger).isEmpty)
    }

    @Test("what a node no longer offers is forgotten, and so are workers that wait no more")
    func forgetting() {
        var board = KeeperMatcher()
        board.add(offer(1), of: NodeID(1))
        board.add(offer(1), of: NodeID(2))
        board.removeAll(of: NodeID(1))
        #expect(board.count(of: NodeID(1)) == .init() && board.count(of: NodeID(2)) == .init(waiting: 1))
        board.remove(1, of: NodeID(2))
        let question = board.ask(worker("a"))
        #expect(board.idleWorkers.map(\.id) == ["a"])
        board.withdraw(question, from: "media")
        #expect(board.idleWorkers.isEmpty && match(offer(5), on: &board) == nil)
    }

    @Test("a tenant with much to do holds up nobody, and its own tasks go by priority")
    func tenants() {
        var board = KeeperMatcher()
        for number in 1...1_000 {
            board.add(offer(UInt64(number), priority: number % 4, tenant: "many"), of: NodeID(1))
        }
        for number in 1_001...1_003 { board.add(offer(UInt64(number), tenant: "few"), of: NodeID(2)) }
        // Another kind of task gives nobody another turn.
        board.add(offer(2_000, "fetch", tenant: "many"), of: NodeID(1))
        let taken = board.take(for: worker("a", slots: 7)).map(\.offer)
        #expect(taken.map(\.tenant) == ["many", "few", "many", "few", "many", "few", "many"])
        #expect(taken.filter { $0.tenant == "many" }.allSatisfy { $0.priority == 3 })
        // Who had its turn before comes after who had none, also where it had nothing to do meanwhile.
        board.add(offer(1_004, tenant: "few"), of: NodeID(2))
        board.add(offer(1_005, tenant: "new"), of: NodeID(2))
        #expect(board.take(for: worker("a", slots: 3)).map(\.offer.tenant) == ["new", "few", "many"])
    }

    @Test("a queue with a limit gives out no more until a worker has one less, whichever node says so")
    func concurrency() throws {
        var board = KeeperMatcher()
        let two = KeeperMatcher.Allowance(concurrency: 2)
        // One that a worker had before this queue was kept here.
        var given = offer(9)
        given.isGiven = true
        board.add(given, of: NodeID(2))
        for number in 1...3 { board.add(offer(UInt64(number)), of: NodeID(1)) }
        #expect(board.take(for: worker("a", slots: 5), within: two).map(\.offer.number) == [1])
        #expect(board.lengths == ["media": 2] && board.count(of: NodeID(1)) == .init(waiting: 2, given: 1))
        _ = board.ask(worker("a", slots: 4))
        #expect(board.match(in: "media", within: two) == nil && board.hasBoth("media"))
        #expect(board.remove(9, of: NodeID(2)) == "media")
        #expect(board.match(in: "media", within: .init(concurrency: 2, starts: 0)) == nil)
        let found = board.match(in: "media", within: two)
        let match = try #require(found)
        board.give(match.waiting, within: two)
        #expect(match.waiting.offer.number == 2 && board.lengths == ["media": 1])
        board.removeAll(of: NodeID(1))
        #expect(board.count(of: NodeID(1)) == .init())
    }

    @Test("a token says where its run is, and others are none")
    func tokens() throws {
        let token = TaskToken(workflowID: "photos/ä 1", node: NodeID(3), secret: Array(0..<16))
        #expect(TaskToken(token.text) == token)
        #expect(token.text.utf8.allSatisfy { $0 > 32 && $0 < 127 && $0 != UInt8(ascii: "/") })
        #expect(token.digest != token.secret && token.digest.count == 32)
        for text in ["", "tsk_", "tsk_AAAA", "awk_" + token.text.dropFirst(4), String(token.text.dropLast(4))] {
            #expect(TaskToken(text) == nil, "\(text)")
        }
    }
}
