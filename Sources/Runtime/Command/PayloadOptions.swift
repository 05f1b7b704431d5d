import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// What `flotilla node run` says of payloads.
enum PayloadOptions {
    static let options: [CommandDescription.Option] = [
        .flag("compress-payloads", "compress recorded inputs and results"),
        .value(
            "payload-keys", "FILE",
            "encrypt recorded inputs and results; the file has one line \"ID KEY\" per key of 64 hexadecimal digits, "
                + "and the first key encrypts"
        ),
        .value("payload-store", "DIRECTORY", "directory for large payloads that steps store; all nodes must share it"),
        .value(
            "max-payload", "BYTES",
            "maximum size of inputs and results (default: 4194304, up to \(WorkflowLimits.payloadBytesMax))"),
    ].under("Payloads")

    static func coding(_ options: ParsedOptions) throws(UsageError) -> PayloadCoding {
        var codecs: [any PayloadCodec] = options.has("compress-payloads") ? [ZstandardCodec()] : []
        if let path = options.string("payload-keys") {
            let bytes: [UInt8]
            do throws(CommandError) { bytes = try InputFile.read(path) } catch {
                throw options.fail("--payload-keys: \(error)")
            }
            do throws(PayloadError) {
                // Older nodes read a byte-order mark as a part of the first ID, and need that ID in the payloads.
                if let codec = try? codec(keys: String(decoding: bytes, as: UTF8.self)) {
                    codecs.append(codec)
                } else {
                    let text = (try? InputFile.readText(path)) ?? []
                    codecs.append(try codec(keys: String(decoding: text.isEmpty ? bytes : text, as: UTF8.self)))
                }
            } catch {
                throw options.fail("--payload-keys \(path): \(error.message)")
            }
        }
        return PayloadCoding(codecs)
    }

    /// - Parameter text: a line for each key; what follows a # is a remark.
    static func codec(keys text: String) throws(PayloadError) -> AESGCMCodec {
        var keys: [(id: String, key: [UInt8])] = []
        for (index, line) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
            let words = line.prefix { $0 != "#" }.split { $0 == " " || $0 == "\t" }
            guard !words.isEmpty else { continue }
            // What stands there is not repeated: it is a secret.
            guard words.count == 2, let key = Self.bytes(words[1]) else {
                throw PayloadError(
                    .invalidConfiguration, "line \(index + 1) is not an ID and a key of 64 hexadecimal digits")
            }
            keys.append((String(words[0]), key))
        }
        guard !keys.isEmpty else { throw PayloadError(.invalidConfiguration, "the file contains no key") }
        return try AESGCMCodec(keys: keys)
    }

    private static func bytes(_ digits: Substring) -> [UInt8]? {
        let values = digits.utf8.map { UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 || isLetter($0) ? $0 : 0 }
        guard values.count == 2 * AES256GCM.keyByteCount, !values.contains(0) else { return nil }
        return stride(from: 0, to: values.count, by: 2).compactMap {
            UInt8(String(decoding: values[$0...$0 + 1], as: UTF8.self), radix: 16)
        }
    }

    private static func isLetter(_ byte: UInt8) -> Bool {
        UInt8(ascii: "a")...UInt8(ascii: "f") ~= byte || UInt8(ascii: "A")...UInt8(ascii: "F") ~= byte
    }
}
