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

    /// Debian keeps the configuration of these runtimes in folders such as /etc/java-17-openjdk, and links to it from /usr.
    private static let runtimeSettings = ((try? PosixFileSystem().list("/etc")) ?? []).filter { name in
        ["java", "python"].contains { name.hasPrefix($0) }
    }
    /// The worker's other variables may hold credentials.
    private static let usualVariables = ["PATH", "LANG", "LANGUAGE", "LC_*", "TERM", "TZ"]

    /// Where the worker's programs lie; they read all of it but what is hidden.
    var folder: String
    var hasNetwork = false
    /// The folder with the worker's keys, and the file with its token.
    var hiddenFolder: String?
    var hiddenFile: String?
    /// Further files and folders that programs may read.
    var paths: [String] = []
    /// Further variables that programs inherit. A trailing `*` matches any suffix.
    var variables: [String] = []
    /// The size of each writable folder in bytes, since they are held in memory. Nil means half of the machine's memory.
    var temporaryBytes: Int?

    /// Removes the variables that programs do not inherit from bubblewrap's own environment. `--clearenv` would leave them
    /// readable in the sandbox's /proc/1/environ, and `--setenv` would show the others' values in `ps`.
    var environment: [String: String?] {
        let patterns = Self.usualVariables + variables
        let removed = Terminal.environmentNames.filter { name in
            !patterns.contains { $0.hasSuffix("*") ? name.hasPrefix($0.dropLast()) : name == $0 }
        }
        return Dictionary(removed.map { ($0, String?.none) }) { first, _ in first }
    }

    /// - Throws: `CommandError` where programs would see keys, or there is no bubblewrap that works here.
    func check() async throws {
        if let hidden = hiddenFolder.map(absolute), (folder + "/").hasPrefix(hidden + "/") {
            throw CommandError(
                "--sandbox exposes the worker's current directory to programs, and \(hidden) contains its keys: start "
                    + "the worker in a separate directory")
        }
        for path in paths where FileStamp(absolute(path)) == nil {
            throw CommandError("--sandbox-path \(path): no such file or directory")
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
        // Under root, bubblewrap keeps all capabilities by default, and a program could undo the mounts below.
        words += ["--cap-drop", "ALL"]
        if hasNetwork { words.append("--share-net") }
        let settings = (Self.settings + Self.runtimeSettings).map { "/etc/" + $0 }
        for path in ["/bin", "/sbin", "/lib", "/lib32", "/lib64", "/opt"] + settings {
            words += ["--ro-bind-try", path, path]
        }
        words += ["--dev", "/dev", "--proc", "/proc"]
        let size = temporaryBytes.map { ["--size", "\($0)"] } ?? []
        for path in ["/tmp", "/var/tmp", "/dev/shm"] { words += size + ["--tmpfs", path] }
        // All of the machine is not the worker's.
        if folder != "/" { words += ["--ro-bind", folder, folder] }
        for path in paths.map(absolute) { words += ["--ro-bind", path, path] }
        if let hiddenFolder { words += ["--tmpfs", absolute(hiddenFolder)] }
        if let hiddenFile { words += ["--ro-bind", "/dev/null", absolute(hiddenFile)] }
        // These are in memory too, and have no size limit.
        for path in [hiddenFolder.map(absolute), "/dev", "/"].compactMap(\.self) { words += ["--remount-ro", path] }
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
