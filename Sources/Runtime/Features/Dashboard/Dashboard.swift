import CDashboard
import FlotillaAPI
import FlotillaIO

extension Feature {
    /// Web pages that show the fleet and its runs. They hold no data, so whoever reaches the node may load them; what they
    /// show they ask of the other routes, in the name of whoever looks.
    package static let dashboard = Feature(
        routes: [
            Route(
                "GET /", .nothing, "readDashboard", "The dashboard.", traits: .ignoresQuery,
                answers: [200: .text(["text/html"])]
            ) {
                try DashboardRoutes.answer($0.request, "index.html")
            },
            Route(
                "GET /dashboard/{file}", .nothing, "readDashboardFile", "A file of the dashboard.",
                traits: .ignoresQuery,
                answers: [200: .text(DashboardRoutes.kinds)]
            ) { try DashboardRoutes.answer($0.request, $0[0]) },
        ])
}

/// The dashboard's files.
package enum DashboardRoutes {
    /// Nothing but these files runs in the page, and it talks to nobody but its node.
    package static let policy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        + "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

    fileprivate static let types = [
        "html": "text/html; charset=utf-8", "css": "text/css; charset=utf-8",
        "js": "text/javascript; charset=utf-8", "svg": "image/svg+xml",
    ]

    /// The same without their characters' encoding.
    fileprivate static let kinds = types.values.map { String($0.prefix { $0 != ";" }) }.sorted()

    /// By name.
    package static let files: [String: [UInt8]] = {
        var files: [String: [UInt8]] = [:]
        // What is pointed at are the program's constants.
        var next = cdashboard_files()!
        while let name = next.pointee.name, let text = next.pointee.text {
            let (name, text) = (String(cString: name), String(cString: text))
            files[name] = Array((name.hasSuffix(".js") ? withoutComments(text) : text).utf8)
            next += 1
        }
        return files
    }()

    /// Empties the lines that hold only a comment. A stack trace then still has the source's line numbers.
    private static func withoutComments(_ script: String) -> String {
        script.split(separator: "\n", omittingEmptySubsequences: false)
            .map { $0.drop { $0 == " " }.hasPrefix("//") ? "" : $0 }
            .joined(separator: "\n")
    }

    fileprivate static func answer(_ request: HTTPRequest, _ name: String) throws -> HTTPResponse {
        guard let bytes = files[name] else { throw Problem.notFound("the dashboard has no file '\(name)'") }
        // Nodes of two versions may stand behind one address, so the browser asks each time whether its copy is good.
        let tag = "\"\(bytes.withUnsafeBytes { CRC32C.checksum($0) })\""
        var headers: [(name: String, value: String)] = [
            ("Content-Security-Policy", policy), ("X-Content-Type-Options", "nosniff"),
            ("Referrer-Policy", "no-referrer"), ("Cache-Control", "no-cache"), ("ETag", tag),
        ]
        guard request.header("if-none-match") != tag else { return HTTPResponse(status: 304, headers: headers) }
        headers.append(("Content-Type", types[String(name.split(separator: ".").last ?? "")] ?? "text/plain"))
        return HTTPResponse(status: 200, headers: headers, body: bytes)
    }
}
