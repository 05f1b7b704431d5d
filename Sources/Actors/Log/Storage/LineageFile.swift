package import FlotillaIO

/// A node's `Lineage`, and its file in the data directory.
///
/// The file only adds protection, so a node runs even if the file cannot be read or written.
package final class LineageFile: Sendable {
    static let name = "lineage"

    private let state: Lock<(current: Lineage, saved: Lineage)>
    private let place: (directory: String, files: any FileSystem)?
    private let worker: (any Worker)?
    private let logger: FlotillaLogger

    /// For a node without a data directory.
    package init() {
        (state, place, worker, logger) = (Lock((Lineage(), Lineage())), nil, nil, .silent)
    }

    /// Reads the file, and records the start of a node whose store is open. Blocks.
    /// - Parameter worker: makes all later writes.
    package init(
        in directory: String, files: any FileSystem, bootCounter: UInt64, life: UInt64, lastWrite: UInt64,
        worker: any Worker, logger: FlotillaLogger
    ) {
        var known = Lineage()
        let path = "\(directory)/\(Self.name)"
        do {
            if files.exists(path) { known = try Lineage(decoding: try SealedFile.lineage.read(path, files: files)) }
        } catch {
            logger.warning("\(path) cannot be read, and is replaced", ["error": "\(error)"])
        }
        var current = known
        let start = Lineage.Start(boot: bootCounter &+ known.bootOffset, life: life, lastWrite: lastWrite)
        current.starts = known.starts.filter { $0.boot < start.boot }.suffix(Lineage.startsMax - 1) + [start]
        (state, place, self.worker, self.logger) = (Lock((current, known)), (directory, files), worker, logger)
        save()
    }

    var value: Lineage { state.withLock { $0.current } }

    /// The boot number of this start; nil without a directory.
    package var boot: UInt64? { value.starts.last?.boot }

    package var steadyTime: Int64 {
        get { value.steadyTime }
        set { update { $0.steadyTime = newValue } }
    }

    func update(_ change: (inout Lineage) -> Void) { state.withLock { change(&$0.current) } }

    /// Has the worker write the file, if it has changed.
    package func saveSoon(on loop: any Loop) {
        guard state.withLock({ $0.current != $0.saved }) else { return }
        worker?.submit({ self.save() }, then: {}, on: loop)
    }

    /// Writes the file, if it has changed. Blocks; only on the worker.
    package func save() {
        let (current, saved) = state.withLock { $0 }
        guard let place, current != saved else { return }
        do {
            try SealedFile.lineage.write(current.encoded, to: Self.name, in: place.directory, files: place.files)
            state.withLock { $0.saved = current }
        } catch {
            logger.debug("the lineage cannot be written", ["error": "\(error)"])
        }
    }
}
