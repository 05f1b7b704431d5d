import Foundation
import Testing

@testable import FlotillaValues

@Suite struct OrderedEncodingTests {
    private struct Point: Codable, Hashable { var x: Int }

    private struct Order: Codable, Equatable {
        var tags: Set<String>?
        var groups: [Set<Int>] = []
        var byPoint: [Point: Set<Int>] = [:]
        var byName = ["b": 1.5, "a": 2]
        var date = Date(timeIntervalSince1970: 5)
        var data = Data([1, 2])
        var price = Decimal(string: "12345678901234567.89")
        var address = URL(string: "https://example.com/a")
        var large: Int128 = 1 << 100
    }

    @Test("equal sets and dictionaries have equal bytes at any depth, and decode to the same value")
    func equalValues() throws {
        let orders = (0..<10).map { capacity in
            var numbers = Set<Int>(minimumCapacity: capacity * 20)
            numbers.formUnion(0..<20)
            let byPoint = Dictionary(uniqueKeysWithValues: numbers.map { (Point(x: $0), numbers) })
            return Order(tags: Set(numbers.map { "\($0)" }), groups: [numbers], byPoint: byPoint)
        }
        let encodings = Set(try orders.map(JSONCoding.encodeOrdered))
        #expect(encodings.count == 1)
        #expect(try JSONCoding.decode(Order.self, from: try #require(encodings.first)) == orders[0])
    }

    @Test("a value without sets has the bytes that JSONEncoder gives it")
    func unchanged() throws {
        #expect(try JSONCoding.encodeOrdered(Order()) == JSONCoding.encode(Order()))
    }
}
