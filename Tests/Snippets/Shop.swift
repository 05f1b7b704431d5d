import Flotilla

// The names that the manual's snippets take for granted. `make docs` checks their types; nothing here runs.

func given<Value>() -> Value { fatalError("snippets are compiled, not run") }

struct Order: Codable { var id: String, items: [String], quantity: Int }
struct Charge: Codable { var id: String }
struct Receipt: Codable { var order: String, charge: String }
struct Approval: Codable { var by: String }
struct Progress: Codable { var done: Int, of: Int }
struct Payment: Codable {}
struct Image: Codable {}
struct CardRefused: Error {}
struct Request { var headers: [String: String] }

protocol Partner: Sendable {
    func charge(_ order: Order, key: String) async throws -> Charge
    func refund(_ order: Order, key: String) async throws
    func send(_ order: Order, _ charge: Charge) async throws
    func ship(_ order: Order, key: String) async throws
    func pay(_ person: String, _ amount: Int, key: String) async throws
    func release(_ order: Order) async throws
    func wrap(_ order: Order) async throws
    func state(of parcel: String) async throws -> String
}

let payments: any Partner = given()
let (mail, warehouse, carrier, north, south, west) = (payments, payments, payments, payments, payments, payments)
let (bank, owed) = (payments, [String: Int]())
let (order, input): (Order, Order) = given()
let (photo, photos): (Image, [Image]) = given()
let (parcel, token, header, blocks) = ("", "", "", 0)
let (key, oldKey): ([UInt8], [UInt8]) = given()
let queue: AsyncStream<String> = given()

let node: Node = given()
let context: WorkflowContext = given()
let step: StepContext = given()
let mailer: FleetService = given()
let (orderProcessing, shipOrder): (Workflow<Order, Receipt>, Workflow<Order, String>) = given()
let (approval, reserved, deposit): (WorkflowSignal<Approval>, WorkflowSignal<[String]>, WorkflowSignal<Int>) = given()
nonisolated(unsafe) var configuration: NodeConfiguration = given()
nonisolated(unsafe) var patience: RetryPolicy = given()
nonisolated(unsafe) var request: Request = given()

func send(_ mail: String) async throws {}
func copy(_ block: Int) async throws {}
func resize(_ photo: Image) async throws -> Image { photo }
func ask(_ partner: any Partner) async throws -> Int { 0 }
func render(_ order: Order) -> [UInt8] { [] }
func publish(_ video: [UInt8]) async throws {}
func show(_ progress: Progress) {}

/// Members of the lower layers' types need no import but Flotilla's.
func members(_ id: NodeID, _ time: WallTime) -> Any {
    (id.rawValue, time.nanoseconds, configuration.groups.tickInterval)
}
