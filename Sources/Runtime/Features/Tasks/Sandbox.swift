import FlotillaAPI
import FlotillaIO

/// bubblewrap around a program: it reads this machine's programs and the worker's folder, writes to a folder of its own, and
/// reaches no network.
struct Sandbox: Sendable {
    /// What programs need of /etc. Keys and passwords stand there as well.
    private static let settings = [
        "alternatives", "ca-certificates.conf", "fonts", "group", "hosts", "ld.so.cache", "ld.so.conf", "ld.so.conf.d",
        "localtime", "mime.types", "nsswitch.conf", "passwd", "protocols", "resolv.conf", "services", "ssl/certs",
        "ssl/openssl.cnf", "timezone",
    ]

    /// Where the worker's programs lie; they read all of it but what is hidden.
    var folder: String
    var hasNetwork = false
    /// The folder with the worker's keys, and the file with its token.
    var hiddenFolder: String?
    var hiddenFile: String?

    /// - Throws: `CommandError` where programs would see keys, or there is no bubblewrap that works here.
    func check() async throws {
        if let hidden = hiddenFolder.map(absolute), (folder + "/").hasPrefix(hidden + "/") {
            throw CommandError(
                "--sandbox exposes the worker's current directory to programs, and \(hidden) contains its keys: start "
                    + "the worker in a separate directory")
        }
        do {
            let end = try await ChildProgram.run(words(around: ["/bin/true"]), input: [])
            guard end.status == 0 else {
                throw CommandError(
                    "bubblewrap does not work here: \(String(decoding: end.errors, as: UTF8.self).prefix(500))")
            }
        } catch let error as ChildProgramError {
            throw CommandError("--sandbox needs bubblewrap (apt-get install bubblewrap): \(error)")
        }
    }

    func words(around command: [String]) -> [String] {
        // Without --die-with-parent, which would turn SIGTERM into SIGKILL. The program's guardian stops the sandbox.
        var words = ["bwrap", "--new-session", "--unshare-all", "--ro-bind", "/usr", "/usr"]
        if hasNetwork { words.append("--share-net") }
        let shown = ["/bin", "/sbin", "/lib", "/lib32", "/lib64", "/opt"] + Self.settings.map { "/etc/" + $0 }
        for path in shown { words += ["--ro-bind-try", path, path] }
        words += ["--dev", "/dev", "--proc", "/proc", "--tmpfs", "/tmp", "--dir", "/var/tmp"]
        // All of the machine is not the worker's.
        if folder != "/" { words += ["--ro-bind", folder, folder] }
        if let hiddenFolder { words += ["--tmpfs", absolute(hiddenFolder)] }
        if let hiddenFile { words += ["--ro-bind", "/dev/null", absolute(hiddenFile)] }
        return words + ["--chdir", folder, "--setenv", "HOME", "/tmp", "--"] + command
    }

    private func absolute(_ path: String) -> String {
        var words = path.hasPrefix("/") ? [] : folder.split(separator: "/")
        for word in path.split(separator: "/") where word != "." {
            if word == ".." { _ = words.popLast() } else { words.append(word) }
        }
        return "/" + words.joined(separator: "/")
    }
}
