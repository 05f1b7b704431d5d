public import FlotillaFeatures

extension WorkflowClient {
    /// Creates a schedule, which starts a workflow exactly once per firing.
    ///
    /// The workflow ID of each run is the schedule's name, "@" and the firing time.
    /// - Parameter name: the schedule's name, 1 to 200 bytes.
    /// - Throws: `WorkflowError` with `invalidInput` if the schedule is invalid, or with `conflict` if the name is
    ///   taken.
    @discardableResult
    public func createSchedule(
        _ name: String, _ schedule: Schedule, isPaused: Bool = false
    ) async throws -> ScheduleDescription {
        try await perform(Requests.CreateSchedule(name: name, schedule: schedule, isPaused: isPaused))
    }

    /// Returns a schedule and its status.
    /// - Throws: `WorkflowError` with `notFound`.
    public func schedule(_ name: String) async throws -> ScheduleDescription {
        try await perform(Requests.DescribeSchedule(name: name))
    }

    /// Returns all schedules and their status, sorted by name.
    public func schedules() async throws -> [ScheduleDescription] { try await perform(Requests.ListSchedules()) }

    /// Pauses, resumes, replaces, triggers or backfills a schedule.
    ///
    /// The change has been applied when this method returns. Queued firings start their workflows later.
    /// - Throws: `WorkflowError` with `notFound`, or with `rejected` and the reason.
    @discardableResult
    public func changeSchedule(_ name: String, _ command: ScheduleCommand) async throws -> ScheduleDescription {
        try await perform(Requests.ChangeSchedule(name: name, command: command))
    }

    /// Deletes a schedule. Runs that it has already started continue.
    /// - Throws: `WorkflowError` with `notFound`.
    public func deleteSchedule(_ name: String) async throws {
        _ = try await perform(Requests.DeleteSchedule(name: name))
    }
}
