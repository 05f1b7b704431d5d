import FlotillaIO
package import FlotillaValues

/// A job as its run is started with it. Its members stay for ever; what is usual is left out.
package struct JobOrder: Codable, Hashable, Sendable {
    package var url: String
    package var method: String?
    /// The body where it is text, which most are; else `bytes`.
    package var text: String?
    /// Base64.
    package var bytes: String?
    /// Those that are no secret.
    package var headers: [String: String]?
    /// Base64 of the `JobSecrets`, encrypted.
    package var sealed: String?
    /// In nanoseconds since 1970.
    package var at: Int64?
    /// In nanoseconds, behind the start.
    package var delay: Int64?
    /// The start of a recurring job, in nanoseconds since 1970.
    package var from: Int64?
    package var after: [String]?
    package var priority: Int?
    package var tenant: String?
    package var attempts: Int?
    /// In milliseconds.
    package var timeout: Int64?
    package var redirects: Int?
    package var envelope: Envelope?

    /// What scheduled-db sent to the receivers of a type of jobs.
    package enum Envelope: String, Codable, Sendable { case unico, recurrente }

    /// - Parameter id: the job's.
    /// - Throws: `WorkflowError` with `invalidInput` where secrets could not be kept.
    package init(_ job: Job, id: String, codec: PayloadCoding) throws {
        url = job.url
        method = job.method == "POST" ? nil : job.method
        if !job.body.isEmpty {
            // Not in another spelling: what is signed are the bytes.
            text = String(validating: job.body, as: UTF8.self)
            bytes = text == nil ? Base64Text.encode(job.body) : nil
        }
        let open = job.headers.filter { Job.openHeaders.contains($0.key.lowercased()) }
        headers = open.isEmpty ? nil : open
        if case .at(let time) = job.time { at = time.nanoseconds }
        if case .after(let duration) = job.time { delay = duration.clampedNanoseconds }
        from = job.from?.nanoseconds
        after = job.after.isEmpty ? nil : job.after
        priority = job.priority == 1 ? nil : job.priority
        tenant = job.tenant.isEmpty ? nil : job.tenant
        attempts = job.attempts == JobRetries.attemptsDefault ? nil : job.attempts
        redirects = job.redirects == 0 ? nil : job.redirects
        envelope = job.envelope
        timeout = job.timeout == .seconds(30) ? nil : job.timeout.clampedNanoseconds / 1_000_000
        let hidden = job.headers.filter { !Job.openHeaders.contains($0.key.lowercased()) }
        guard !hidden.isEmpty || !job.secrets.isEmpty else { return }
        guard codec.isEncrypting else {
            let what = job.secrets.isEmpty ? "the value of header \(hidden.keys.min() ?? "")" : "a secret"
            throw WorkflowError(
                .invalidInput,
                "\(what) would be stored unencrypted: start all nodes with --payload-keys, and try again")
        }
        let secrets = JobSecrets(headers: hidden, secrets: job.secrets, binding: binding(id))
        sealed = Base64Text.encode(try codec.encode(try JSONCoding.encode(secrets)))
    }

    package var body: [UInt8] { text.map { Array($0.utf8) } ?? bytes.flatMap(Base64Text.decode) ?? [] }

    /// What is sent.
    /// - Parameters:
    ///   - id: the job's; of one that is due again and again, without the time.
    ///   - due: in nanoseconds since 1970. Each attempt sends the same.
    package func sentBody(id: String, due: Int64) -> [UInt8] {
        guard let envelope else { return body }
        let members: [String: JSONText] = [
            "job_id": .string(id), "type": .string(envelope.rawValue), "timestamp": .integer(due / 1_000_000_000),
        ]
        let others = JSONText.object(members).bytes
        guard let data = RawJSON(body) else { return others }
        return Array(#"{"data":"#.utf8) + data.bytes + [UInt8(ascii: ",")] + others.dropFirst()
    }

    /// What secrets belong to: a copy of them in another job opens nothing.
    private func binding(_ id: String) -> String {
        let parts = [id, method ?? "", url, SHA256Digest(of: body).description]
        return SHA256Digest(of: Array(parts.joined(separator: "\n").utf8)).description
    }

    /// - Parameter id: the job's; of one that is due again and again, without the time.
    /// - Throws: `WorkflowError` where this node cannot read them, or where they are another job's.
    package func secrets(of id: String, codec: PayloadCoding) throws -> JobSecrets {
        guard let sealed else { return JobSecrets(headers: [:], secrets: [], binding: "") }
        guard let bytes = Base64Text.decode(sealed) else {
            throw WorkflowError(.damagedPayload, "the secrets of job '\(id)' are damaged")
        }
        let secrets = try JSONCoding.decode(JobSecrets.self, from: try codec.decode(bytes))
        guard PayloadCoding.isEncoded(bytes), secrets.binding == binding(id) else {
            throw WorkflowError(.damagedPayload, "the secrets of job '\(id)' belong to another job")
        }
        return secrets
    }

    /// Whether two say the same, also where their secrets were encrypted by different keys.
    package func isSame(as other: JobOrder, id: String, codec: PayloadCoding) -> Bool {
        var (mine, others) = (self, other)
        (mine.sealed, others.sealed) = (nil, nil)
        // Released versions stored a JSON body in its canonical form.
        if text != other.text, let canonical = try? JSONText(parsing: body), canonical.bytes == other.body {
            mine.text = other.text
        }
        guard mine == others, let one = try? secrets(of: id, codec: codec),
            let another = try? other.secrets(of: id, codec: codec)
        else { return false }
        return one.headers == another.headers && one.secrets == another.secrets
    }
}
