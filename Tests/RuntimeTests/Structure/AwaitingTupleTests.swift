import Foundation
import Testing

/// Keeps out the shape that Swift 6.3 miscompiles; see Tests/Compiler/LostTupleMember.swift.
@Suite struct AwaitingTupleTests {
    private static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../..").standardized
    private static let keywordsBeforeValues: Set = ["return", "in", "await", "try"]

    /// The words and signs of some code, without comments and the contents of strings.
    private static func tokens(of code: String) throws -> [(text: String, line: Int)] {
        let pattern = try NSRegularExpression(
            pattern: ##"(//[^\n]*|"""[\s\S]*?"""|#".*?"#|"(?:\\.|[^"\\\n])*")|try[?!]|\w+|[=!]=|->|\S|\n"##)
        let (text, whole) = (NSString(string: code), NSRange(location: 0, length: code.utf16.count))
        var line = 1
        return pattern.matches(in: code, range: whole).compactMap { match in
            let token = text.substring(with: match.range)
            defer { line += token.utf8.count { $0 == UInt8(ascii: "\n") } }
            if token == "\n" || token.hasPrefix("//") { return nil }
            return (
                match.range(at: 1).location != NSNotFound
                    ? "text" : token.hasPrefix("try?") || token.hasPrefix("try!") ? "try" : token, line
            )
        }
    }

    /// The lines of the tuples whose members are evaluated around an `await`, unless they are assigned or switched over.
    private static func awaitingTuples(in code: String) throws -> [Int] {
        let tokens = try tokens(of: code)
        var open: [(start: Int, hasComma: Bool, hasAwait: Bool)] = []
        var lines: [Int] = []
        for (index, token) in tokens.enumerated() {
            switch token.text {
            case "(", "[", "{": open.append((index, false, false))
            case "," where !open.isEmpty: open[open.count - 1].hasComma = true
            case "await" where !open.isEmpty: open[open.count - 1].hasAwait = true
            case ")", "]", "}":
                guard let group = open.popLast(), group.start > 0, token.text != "}" else { continue }
                if group.hasAwait, !open.isEmpty { open[open.count - 1].hasAwait = true }
                let (before, start) = (tokens[group.start - 1], tokens[group.start])
                let isCall =
                    before.line == start.line && !keywordsBeforeValues.contains(before.text)
                    && before.text.allSatisfy { $0.isLetter || $0.isNumber || "_)]>?!".contains($0) }
                let prefix = tokens[..<group.start].reversed().prefix { ["try", "await"].contains($0.text) }
                let user = tokens[..<(group.start - prefix.count)].last?.text ?? ""
                // The value of an `async let` is the result of a closure, and needs no `await`.
                let statement = tokens[..<group.start].reversed().prefix { $0.line == start.line }.map(\.text)
                let isChildTask = user == "=" && statement.contains("async") && statement.contains("let")
                guard token.text == ")", group.hasComma, !isCall else { continue }
                if isChildTask { lines.append(start.line) }
                guard !["=", "==", "!=", "switch"].contains(user) else { continue }
                if group.hasAwait || prefix.contains(where: { $0.text == "await" }) { lines.append(start.line) }
            default: break
            }
        }
        return lines
    }

    @Test("no tuple in the shipped code, the examples or the benchmarks is built around an await")
    func sources() throws {
        var (found, count) = ([String](), 0)
        for folder in ["Sources", "Examples", "Benchmarks", "Tests/Scenarios", "Tests/Explorer", "Tests/Conformance"] {
            let url = Self.root.appendingPathComponent(folder)
            for path in try FileManager.default.subpathsOfDirectory(atPath: url.path) where path.hasSuffix(".swift") {
                count += 1
                let code = try String(contentsOf: url.appendingPathComponent(path), encoding: .utf8)
                guard code.contains("await") else { continue }
                found += try Self.awaitingTuples(in: code).map { "\(folder)/\(path):\($0)" }
            }
        }
        try #require(count > 500, "only \(count) files were found")
        #expect(found == [], "await into a constant before you build the tuple, or use Keyed")
    }

    @Test(
        "the check finds the shape however it is written",
        arguments: [
            "f { do { return (node, .success(try await ask(node))) } catch { return (node, .failure(error)) } }",
            "group.addTask { (index, await body(input)) }", "group.addTask { [self] in (a: 1, b: try? await b()) }",
            "group.addTask {\n  let a = f()\n  (a, await result { g(1, 2) })\n}", "f { try await (index, body()) }",
            "async let pair = (id, ask())", "f { .some((index, await body())) }", "f { return await (\"a)\", body()) }",
        ])
    func shapes(code: String) throws {
        #expect(try Self.awaitingTuples(in: code).count == 1)
    }

    @Test(
        "the check accepts calls, assignments and tuples of finished values",
        arguments: [
            "f { Keyed(index, await body()) }", "f { let (a, b) = try await (x(), y()) }", "f { (a, { await b() }) }",
            "f { let b = await b(); return (a, b) }", "f { // (a, await b())\n }", "f { g(\"(a, await b())\") }",
        ])
    func harmless(code: String) throws {
        #expect(try Self.awaitingTuples(in: code) == [])
    }
}
