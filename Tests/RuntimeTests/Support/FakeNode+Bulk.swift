@testable import FlotillaFeatures
@testable import FlotillaRuns
@testable import FlotillaValues

extension FakeNode: BulkCalls {
    private var operation: BulkOperation { BulkOperation(Self.run().info) }

    func count(_ request: BulkRequest) -> WorkflowCount { WorkflowCount(byStatus: [.running: 3], asOf: 1_000_000) }
    func start(_ request: BulkRequest, id: String?) -> (operation: BulkOperation, isNew: Bool) { (operation, true) }
    func operation(_ id: String, wait: Duration?) -> BulkOperation { operation }
    func operations(after: String?, limit: Int) -> BulkPage { BulkPage(operations: [operation], unavailable: []) }
    func control(_ id: String, _ action: WorkflowAction) -> BulkOperation { operation }
}
