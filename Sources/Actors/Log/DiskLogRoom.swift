import FlotillaIO

// A disk that is nearly full. The last of it is kept for commands that give room back, which take a little themselves.

extension DiskLog {
    /// Looks at the disk behind each piece of a segment, and gives back what the log can do without where little is left.
    /// - Throws: as `write`.
    func lookAtRoom() throws(LogError) {
        guard shortage != nil || unmeasuredBytes >= growth else { return }
        // All of it may end up in a state.
        try note(files.room(at: directory), keeping: snapshotBytes.map { $0 + unmeasuredBytes })
    }

    /// Updates `shortage`. Only a snapshot frees space, so the next ones must fit as well as the reserve.
    func note(_ room: DiskRoom?, keeping snapshotBytes: UInt64?) throws(LogError) {
        (unmeasuredBytes, self.snapshotBytes) = (0, snapshotBytes)
        if let room {
            // Each member proposes, and a command takes space in the log and in the next snapshot.
            let spare = room.left - min(room.left, (snapshotBytes ?? 0) + room.kept)
            burstBytes = Int(clamping: max(spare / 8, room.kept / 16))
        }
        shortage = measuredShortage(room)
        guard shortage != nil else { return }
        do throws(LogError) {
            try giveBackWhatIsDead()
        } catch {
            guard error.code == .diskFull else { throw error }
        }
        shortage = measuredShortage(files.room(at: directory))
    }

    /// A shortage ends at twice the reserve.
    private func measuredShortage(_ room: DiskRoom?) -> LogError? {
        guard let room else { return nil }
        guard room.left < (snapshotBytes ?? 0) + (shortage == nil ? room.kept : 2 * room.kept) else { return nil }
        let needed = ((snapshotBytes ?? 0) + 2 * room.kept) >> 20 + 1
        return LogError(
            .diskFull,
            "the disk of \(directory) has only \(room.left >> 20) MiB left, which are reserved for a snapshot and for "
                + "commands that free space: prune finished workflows, terminate others, or free disk space, "
                + "until \(needed) MiB are left")
    }

    /// Without a shortage dead entries go with their segment, once all of it is dead.
    private func giveBackWhatIsDead() throws(LogError) {
        try removeSpares()
        let taken = segments.reduce(0) { $0 + $1.fileBytes }
        guard taken > UInt64(table.liveBytes) + 8 * growth else { return }
        if segments[segments.count - 1].end > preludeEnd + 4 * growth { try startSegment() }
        while segments.count > 1, UInt64(table.usage[segments[0].number]?.bytes ?? 0) <= 2 * growth {
            try emptyOldestSegment()
        }
        try removeSpares()
    }

    private func removeSpares() throws(LogError) {
        while let spare = spares.last {
            try io { () throws(FileError) in try files.remove("\(logDirectory)/\(spare.name)") }
            spares.removeLast()
        }
    }
}
