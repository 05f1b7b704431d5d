import FlotillaIO
import FlotillaSimulation
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Documents that keep all they say") struct JSONTextTests {
    @Test("a list of digits is read in a few times its size")
    func memory() async {
        await #expect(processExitsWith: .success) {
            func peak() throws -> Int {
                let status = String(decoding: try InputFile.read("/proc/self/status"), as: UTF8.self)
                let line = status.split(separator: "\n").first { $0.hasPrefix("VmHWM") } ?? ""
                return (Int(line.filter(\.isNumber)) ?? 0) << 10
            }
            // Sanitizers keep freed memory.
            guard dlsym(nil, "__sanitizer_print_stack_trace") == nil else { return }
            let bytes = Array(("[" + String(repeating: "0,", count: 1_000_000) + "0]").utf8)
            let before = try peak()
            let sizes = try [JSONText(verbatim: bytes).bytes.count, JSONText(parsing: bytes).bytes.count]
            let growth = try peak() - before
            #expect(sizes == [bytes.count, bytes.count] && growth < 12 * bytes.count)
        }
    }

    @Test("the lowest exponent does not trap")
    func lowestExponent() throws {
        #expect(try JSONText(parsing: Array("1e\(Int.min)".utf8)) == .integer(0))
    }

    @Test("a number, a flag or a text alone has the bytes that it has in a list")
    func plainValues() throws {
        func check(_ value: some Encodable) throws {
            #expect(try JSONCoding.encode(value) == Array(JSONCoding.encode([value]).dropFirst().dropLast()))
        }
        for number in [0, -1, Int.min, Int.max] { try check(number) }
        for flag in [true, false] { try check(flag) }
        for text in ["", "e\u{301}", "\u{2028}", "\u{FEFF}", "🚢"] + (0...255).map({ "a\(Unicode.Scalar(UInt8($0)))b" })
        {
            try check(text)
            #expect(try JSONValue(parsing: JSONCoding.encode(text)) == .string(text))
        }
    }

    @Test(
        "a number keeps its digits, and is the same however it is written",
        arguments: [
            ("1.234567890123456789", "1.234567890123456789"), ("12345678901234567.890", "12345678901234567.89"),
            ("1234567890123456789e-21", "0.001234567890123456789"),
            ("-0.1234567890123456789", "-0.1234567890123456789"),
            ("0.1000000000000000055e-30", "1.000000000000000055e-31"),
            ("0.99999999999999999999", "0.99999999999999999999"),
            ("1.234567890123456789e45", "1.234567890123456789e45"), ("0.1", "0.1"), ("1e2", "100"), ("-0.0", "0"),
            ("1.50", "1.5"),
        ])
    func digits(text: String, canonical: String) throws {
        let document = try JSONText(parsing: Array(text.utf8))
        #expect(String(decoding: document.bytes, as: UTF8.self) == canonical)
        #expect(try JSONText(parsing: document.bytes) == document)
        #expect(try JSONCoding.decode(Decimal.self, from: document.bytes) == Decimal(string: text))
    }

    @Test("an output is shown over HTTP with all its digits")
    func shown() throws {
        var run = FakeNode.run()
        run.output = Array("[0.1234567890123456789012345678]".utf8)
        let shown = String(decoding: WorkflowJSON.result(run).bytes, as: UTF8.self)
        #expect(shown.contains("\"output\":[0.1234567890123456789012345678]"), "\(shown)")
        #expect(WorkflowJSON.result(run).members["output"]?.elements.count == 1)
    }

    @Test("keys are told apart by their bytes, and stand in the order of these")
    func keys() throws {
        let document = try JSONText(parsing: Array("{\"z\":1,\"\u{E9}\":2,\"e\u{301}\":3}".utf8))
        #expect(document.bytes == Array("{\"e\u{301}\":3,\"z\":1,\"\u{E9}\":2}".utf8))
        let error = #expect(throws: JSONError.self) { try JSONText(parsing: Array(#"{"a":1,"\u0061":2}"#.utf8)) }
        #expect(error?.code == .duplicateKey)
    }

    @Test("what keeps numbers as a Double refuses one that would lose digits")
    func value() throws {
        #expect(try JSONText(parsing: Array("[0.5]".utf8)).value == [0.5])
        let error = #expect(throws: JSONError.self) {
            try JSONText(parsing: Array("[0.12345678901234567890]".utf8)).value
        }
        #expect(error?.code == .numberOutOfRange)
    }

    @Test("other documents are the same as the values that they say")
    func same() throws {
        let seed = Simulation.seeds(1)[0]
        var generator = SeededGenerator(seed: seed)
        for _ in 0..<2_000 {
            let value = Self.random(depth: 4, &generator)
            #expect(try JSONText(parsing: value.canonicalBytes).bytes == value.canonicalBytes, "seed \(seed)")
        }
    }

    private static func random(depth: Int, _ generator: inout SeededGenerator) -> JSONValue {
        switch Int.random(in: 0..<(depth == 0 ? 5 : 7), using: &generator) {
        case 0: return .null
        case 1: return .bool(.random(using: &generator))
        case 2: return .integer(.random(in: .min ... .max, using: &generator))
        case 3: return JSONValue(floatLiteral: .random(in: -1e9...1e9, using: &generator))
        case 4: return .string(String(Int.random(in: 0..<1_000, using: &generator)) + "\n\"")
        case 5: return .array((0..<3).map { _ in random(depth: depth - 1, &generator) })
        default:
            return .object(
                Dictionary((0..<3).map { ("k\($0)", random(depth: depth - 1, &generator)) }) { first, _ in first })
        }
    }

    private static let price = Workflow("price", version: 1) {
        (price: Decimal, context: WorkflowContext) async throws -> [Decimal] in
        let signal = try await context.receive(WorkflowSignal<Decimal>("more"))
        let request = try await context.receive(WorkflowUpdate<Decimal, Decimal>("add"))
        try await request.reply(request.input + signal)
        return [price, signal, request.input]
    }

    @Test("a decimal number is exact as input, signal and update, and as an answer")
    func decimals() async throws {
        let prices = ["1.234567890123456789", "12345678901234567.89", "0.1234567890123456789"].compactMap {
            Decimal(string: $0)
        }
        try await withSimulation(seed: 1, workflows: [Self.price]) { simulation in
            let run = try await simulation.submit(Self.price, id: "p", input: prices[0])
            try await simulation.signal("p", WorkflowSignal<Decimal>("more"), prices[1], from: ("me", 1))
            let sum = try await simulation.update(
                "p", WorkflowUpdate<Decimal, Decimal>("add"), prices[2], updateID: "u")
            #expect(sum == prices[1] + prices[2])
            #expect(try await run.result() == prices)
        }
    }

    @Test("a verbatim document keeps its order and its digits, also in its parts, and has no duplicate key")
    func verbatim() throws {
        let text = try JSONText(verbatim: Array(#"{"z": [100.00, 1e2], "a": {"y": 1, "b": 2}}"#.utf8))
        #expect(text.bytes == Array(#"{"z":[100.00,1e2],"a":{"y":1,"b":2}}"#.utf8))
        #expect(text.members["z"]?.elements.first?.bytes == Array("100.00".utf8))
        #expect(text.canonical.bytes == Array(#"{"a":{"b":2,"y":1},"z":[100,100]}"#.utf8))
        #expect(throws: JSONError.self) { try JSONText(verbatim: Array(#"[{"a":1,"b":2,"a":3}]"#.utf8)) }
    }
}
