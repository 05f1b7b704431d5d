public import FlotillaIO
public import FlotillaValues

// Streams that a run emits to while it goes on, and that anyone can follow from any node. What is emitted is kept as the
// history of a checkpoint is: in order, outside of memory.

extension WorkflowContext {
    /// Appends a value to one of the run's streams, which clients read with `Node.stream`. The value is recorded once.
    ///
    /// The call may return before the value is committed, as `checkpoint(_:_:)` does.
    /// - Parameter stream: the stream's name. Branches may emit to one stream at the same time.
    /// - Throws: the errors of `checkpoint(_:_:)`.
    public func emit<Value: Codable & Sendable>(_ value: Value, to stream: String = WorkflowStreams.standard)
        async throws
    {
        try await execution.emit(value, to: stream)
    }

    /// Appends a value to a stream, and drops all but the stream's last `keepLast` values.
    ///
    /// A reader that falls further behind gets `invalidPage`.
    /// - Throws: the errors of `checkpoint(_:_:keepLast:)`.
    public func emit<Value: Codable & Sendable>(
        _ value: Value, to stream: String = WorkflowStreams.standard, keepLast: Int
    ) async throws {
        try await execution.emit(value, to: stream, keepLast: keepLast)
    }

    /// Ends a stream for its readers, while the run continues. A later `emit` opens it again.
    /// - Throws: the errors of `checkpoint(_:_:)`; `WorkflowError` with `wrongState` inside a step.
    public func closeStream(_ stream: String = WorkflowStreams.standard) async throws {
        try await execution.closeStream(stream)
    }
}

/// Names of streams.
public enum WorkflowStreams {
    /// The name of the default stream.
    public static let standard = "progress"
}

/// A page of the values that a run has emitted.
public struct WorkflowStreamPage: Hashable, Codable, Sendable {
    /// A value that was emitted.
    public struct Event: Hashable, Codable, Sendable {
        /// The value's position in the stream. Pass it as `after` to resume after this value.
        public var position: String
        /// The time of recording by the group's clock, in nanoseconds since 1970.
        public var recordedAt: Int64
        /// The value, as JSON.
        @Base64 public var value: [UInt8]
        /// The step that has emitted the value, such as "model#0". Nil for the workflow function.
        public var step: String?
        /// Identifies the attempt at that step within this stream. See `StreamRetraction`.
        public var attemptID: String?
    }

    /// The values, in the order in which they were emitted.
    public var events: [Event]
    /// The cursor to pass as `after` for the next page. Nil if nothing has been emitted yet.
    public var next: String?
    /// Whether this page is the last, because the run has finished or has closed the stream.
    public var hasEnded: Bool
    /// The retraction that follows the events, if there is one.
    public var retraction: StreamRetraction?
}

/// Withdraws the values of an attempt that has ended without a result, because of an error or a crash.
///
/// A step that has saved its progress with a heartbeat is not retracted, because its next attempt continues from there.
public struct StreamRetraction: Hashable, Codable, Sendable {
    /// The retraction's own position in the stream.
    public var position: String
    /// The step, such as "model#0".
    public var step: String
    /// The `attemptID` of the withdrawn values.
    public var attemptID: String
}

/// A place in a stream: the execution of the run, and a number that counts what it emitted, from 0.
package struct StreamPosition: Hashable, Sendable {
    package var execution: UInt64
    package var number: UInt64

    /// After a position, or alone: the reader accepts that it misses dropped values.
    package static let skipMark = "~"

    package var text: String { "\(execution).\(number)" }

    package init(execution: UInt64, number: UInt64) { (self.execution, self.number) = (execution, number) }

    /// - Returns: nil for what no page has named.
    package init?(_ text: String) {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, let execution = UInt64(parts[0]), let number = UInt64(parts[1]), execution > 0,
            number < .max
        else { return nil }
        self.init(execution: execution, number: number)
    }
}

/// The values of a stream, in order and without duplicates. The sequence ends when the run finishes or closes it.
public struct WorkflowStream<Value: Decodable & Sendable>: AsyncSequence, Sendable {
    /// A value and its position in the stream.
    public struct Element: Sendable {
        /// The emitted value.
        public var value: Value
        /// The value's position in the stream. Pass it as `after` to resume after this value.
        public var position: String
        /// The time of recording, by the group's clock.
        public var recordedAt: WallTime
        /// The step that has emitted the value, such as "model#0". Nil for the workflow function.
        public var step: String?
        /// Identifies the attempt at that step within this stream. See `StreamRetraction`.
        public var attemptID: String?
    }

    package let after: String?
    package let page: @Sendable (_ after: String?) async throws -> WorkflowStreamPage

    public struct AsyncIterator: AsyncIteratorProtocol {
        package let page: @Sendable (_ after: String?) async throws -> WorkflowStreamPage
        package var after: String?
        package var waiting: ArraySlice<WorkflowStreamPage.Event> = []
        package var hasEnded = false
        var retraction: StreamRetraction?

        /// Waits for the next value, or returns nil at the end of the stream.
        /// - Throws: the errors that `Node.stream` lists.
        public mutating func next() async throws -> Element? {
            while let change = try await nextChange() {
                if case .value(let element) = change { return element }
            }
            return nil
        }

        fileprivate mutating func nextChange() async throws -> Changes.Element? {
            while waiting.isEmpty {
                if let retraction = retraction.take() { return .retraction(retraction) }
                guard !hasEnded else { return nil }
                let page = try await page(after)
                (waiting, hasEnded, retraction) = (page.events[...], page.hasEnded, page.retraction)
                after = page.next ?? after
            }
            let event = waiting.removeFirst()
            do {
                let element = Element(
                    value: try JSONCoding.decode(Value.self, from: event.value), position: event.position,
                    recordedAt: WallTime(nanoseconds: event.recordedAt), step: event.step, attemptID: event.attemptID)
                return .value(element)
            } catch {
                throw WorkflowError(
                    .undecodableResult, "the event at \(event.position) is not a \(Value.self): \(error)")
            }
        }
    }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(page: page, after: after) }

    package init(after: String?, page: @escaping @Sendable (_ after: String?) async throws -> WorkflowStreamPage) {
        self.after = after
        self.page = page
    }
}

extension WorkflowStream {
    /// The same stream with its retractions.
    public var withRetractions: Changes { Changes(stream: self) }

    /// The values and the retractions of a stream, in order.
    public struct Changes: AsyncSequence, Sendable {
        /// A value, or the retraction of earlier ones.
        public enum Element: Sendable {
            /// The run has emitted a value.
            case value(WorkflowStream<Value>.Element)
            /// An attempt that had emitted values has ended without a result.
            case retraction(StreamRetraction)
        }

        fileprivate let stream: WorkflowStream<Value>

        public struct AsyncIterator: AsyncIteratorProtocol {
            fileprivate var base: WorkflowStream<Value>.AsyncIterator

            /// Waits for the next change, or returns nil at the end of the stream.
            public mutating func next() async throws -> Changes.Element? { try await base.nextChange() }
        }

        public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(base: stream.makeAsyncIterator()) }
    }
}
