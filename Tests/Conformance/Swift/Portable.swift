import Flotilla
import FoundationEssentials

/// The table of docs/reference/values.md.
struct Portable: Codable, Equatable {
    var duration = 90.5
    var time = "2030-01-02T03:04:05.123456Z"
    var date = "2030-01-02"
    var decimal = "12345678901234567.800"
    var bytes = Data([0, 251, 255])
    var integer = Int64.max
    var list: [String] = []
    var map: [String: Int] = [:]
    var nothing: String?
}

/// Fails unless its input equals this language's table. Returns that table.
let portableSwift = Workflow("portable_swift", version: 1) { (given: Portable, _: WorkflowContext) -> Portable in
    guard given == Portable() else { throw Declined(reason: "\(given)") }
    return Portable()
}

/// Sends the table to a child of the given type, and returns whether the child's equals it.
let sendPortableSwift = Workflow("send_portable_swift", version: 1) {
    (type: String, context: WorkflowContext) -> Bool in
    let declaration = Workflow(type, version: 1) { (given: Portable, _: WorkflowContext) in given }
    return try await context.child(declaration, input: Portable()).result() == Portable()
}
