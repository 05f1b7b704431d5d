import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

/// What an outside system is given to complete an awakeable: it says where, and nobody can guess it.
package struct AwakeableToken: Hashable, Sendable {
    /// The group that the run was in when the token was made; the run may have moved.
    package var group: GroupID
    package var run: RunAddress
    package var awakeable: StepKey
    /// 128 random bits.
    package var secret: [UInt8]

    static let prefix = "awk_"

    /// Letters, digits, '-' and '_' only: it may stand in a path.
    package var text: String {
        var writer = ProtobufWriter()
        writer.write(run, awakeable)
        writer.varint(5, group.rawValue)
        writer.bytes(6, secret)
        return Self.prefix + Base64URL.encode(writer.bytes)
    }

    package init(group: GroupID, run: RunAddress, awakeable: StepKey, secret: [UInt8]) {
        self.group = group
        self.run = run
        self.awakeable = awakeable
        self.secret = secret
    }

    /// - Throws: `WorkflowError` with `notFound` unless the text is a token.
    package init(checking text: String) throws {
        guard let token = AwakeableToken(text) else {
            throw WorkflowError(.notFound, "'\(text.prefix(100))' is not an awakeable token")
        }
        self = token
    }

    /// - Returns: nil unless the text is a token.
    package init?(_ text: String) {
        guard text.hasPrefix(Self.prefix), let bytes = Base64URL.decode(text.dropFirst(Self.prefix.count)) else {
            return nil
        }
        self.init(bytes, mayContinue: false)
    }

    /// - Parameter mayContinue: whatever follows the secret is ignored.
    private init?(_ bytes: [UInt8], mayContinue: Bool) {
        var reader = ProtobufReader(bytes)
        var (workflowID, name, occurrence, group) = ("", "", UInt64(0), UInt64(0))
        var runID: RunID?
        var secret: [UInt8] = []
        do throws(WireError) {
            while !mayContinue || secret.isEmpty, let field = try reader.next() {
                switch field {
                case 1: workflowID = try reader.string()
                case 2: runID = RunID(bytes: try reader.bytes())
                case 3: name = try reader.string()
                case 4: occurrence = try reader.varint()
                case 5: group = try reader.varint()
                case 6: secret = try reader.bytes()
                default: return nil
                }
            }
        } catch {
            return nil
        }
        guard let runID else { return nil }
        self.init(
            group: GroupID(group), run: RunAddress(workflowID: workflowID, runID: runID),
            awakeable: StepKey(name, occurrence), secret: secret)
    }
}

extension AwakeableToken {
    /// Overwrites the tokens in encoded data with asterisks. The length stays, so that any framing stays valid.
    package static func mask(in bytes: inout [UInt8]) {
        for range in candidates(in: bytes) {
            for index in range.dropFirst(prefix.utf8.count) { bytes[index] = UInt8(ascii: "*") }
        }
    }

    /// Returns JSON in which the tokens of a run are those of its fork, or nil if it has none.
    static func readdressing(_ json: [UInt8], from source: RunAddress, to fork: RunAddress, in group: GroupID)
        -> [UInt8]?
    {
        // All tokens of a run begin with its address. Base64 encodes three bytes at a time.
        var address = ProtobufWriter()
        address.write(source)
        let common = Array(address.bytes.dropLast(address.bytes.count % 3))
        let head = Array((prefix + Base64URL.encode(common)).utf8)
        var (result, copied) = ([UInt8](), 0)
        for range in candidates(in: json) {
            let starts = range.filter { json[$0..<range.upperBound].starts(with: head) }
            for (start, end) in zip(starts, starts.dropFirst() + [range.upperBound]) {
                guard var token = AwakeableToken(startOf: json[start..<end]), token.run.runID == source.runID
                else { continue }
                result += json[copied..<start]
                copied = start + token.text.utf8.count
                (token.run, token.group) = (fork, group)
                result += token.text.utf8
            }
        }
        return copied > 0 ? result + json[copied...] : nil
    }

    /// Reads a token that further characters of its alphabet may follow.
    private init?(startOf text: ArraySlice<UInt8>) {
        let digits = String(decoding: text.dropFirst(Self.prefix.utf8.count), as: UTF8.self)
        // Only whole groups of four characters always decode.
        guard let bytes = Base64URL.decode(digits + String(repeating: "A", count: -digits.utf8.count & 3)),
            let token = AwakeableToken(bytes, mayContinue: true), text.starts(with: token.text.utf8)
        else { return nil }
        self = token
    }

    private static func candidates(in bytes: [UInt8]) -> [Range<Int>] {
        var (ranges, position) = ([Range<Int>](), 0)
        while let start = bytes[position...].firstIndex(of: UInt8(ascii: "a")) {
            position = start + 1
            guard bytes[start...].starts(with: prefix.utf8) else { continue }
            let secret = bytes[(start + prefix.utf8.count)...].prefix { byte in
                (48...57).contains(byte) || (97...122).contains(byte | 0x20) || "-_".utf8.contains(byte)
            }.indices
            position = secret.upperBound
            // A token may be followed by other text, so it need not parse. Shorter words, such as awk_script, are none.
            if secret.count >= lengthMin { ranges.append(start..<secret.upperBound) }
        }
        return ranges
    }

    /// The run ID and the secret alone take more characters.
    private static let lengthMin = 40
}
