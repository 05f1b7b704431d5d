import FlotillaIO
import Glibc
import Testing

@Suite struct CertificateFolderTests {
    private func withFolder(_ body: (CertificateFolder) throws -> Void) throws {
        var template = Array("/tmp/flotilla-certs-XXXXXX".utf8CString)
        let parent = try #require(mkdtemp(&template).map { String(cString: $0) })
        let folder = CertificateFolder("\(parent)/new/certs")
        defer {
            for name in (try? PosixFileSystem().list(folder.path)) ?? [] { unlink(folder.path(of: name)) }
            for directory in [folder.path, "\(parent)/new", parent] { rmdir(directory) }
        }
        try body(folder)
    }

    private func mode(_ path: String) -> mode_t {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_mode & 0o777 : 0
    }

    @Test("a new folder and its keys are only their owner's")
    func modes() throws {
        try withFolder { folder in
            try folder.write([.init("a.key", [1], isSecret: true), .init("a.crt", [2])], overwrites: false)
            #expect(mode(folder.path) == 0o700)
            #expect(mode(folder.path(of: "a.key")) == 0o600)
            #expect(mode(folder.path(of: "a.crt")) & 0o600 == 0o600)
            #expect(try folder.read("a.key") == [1])
            #expect(try PosixFileSystem().list(folder.path) == ["a.crt", "a.key"])
        }
    }

    @Test("files that are there stay, all of them, unless they are to be replaced")
    func overwriting() throws {
        try withFolder { folder in
            try folder.write([.init("b", [1])], overwrites: false)
            let error = #expect(throws: CertificateError.self) {
                try folder.write([.init("a", [2]), .init("b", [2])], overwrites: false)
            }
            #expect(error?.description == "\(folder.path)/b already exists; pass --overwrite to replace it")
            #expect(try PosixFileSystem().list(folder.path) == ["b"])
            #expect(try folder.read("b") == [1])
            try folder.write([.init("a", [2]), .init("b", [2])], overwrites: true)
            #expect(try folder.read("b") == [2])
            #expect(try PosixFileSystem().list(folder.path) == ["a", "b"])
        }
    }

    @Test("an authority that is kept signs again, and what is missing is named")
    func authority() throws {
        try withFolder { folder in
            let missing = #expect(throws: CertificateError.self) { try folder.authority() }
            #expect(missing?.description.hasPrefix("\(folder.path)/ca.crt does not exist: ") == true)
            let authority = try CertificateAuthority(cluster: 5, now: .now)
            try folder.write(try folder.files("ca", authority.certificate, authority.key), overwrites: false)
            #expect(try folder.authority().cluster == 5)
            try folder.write([.init("ca.key", Array("nonsense".utf8))], overwrites: true)
            let damaged = #expect(throws: CertificateError.self) { try folder.authority() }
            #expect(damaged?.description.hasPrefix("\(folder.path)/ca.key: no PEM private key") == true)
            unlink(folder.path(of: "ca.key"))
            let keyless = #expect(throws: CertificateError.self) { try folder.authority() }
            #expect(keyless?.description.hasPrefix("\(folder.path)/ca.key does not exist: ") == true)
        }
    }

    @Test("a folder that cannot be made is named")
    func impossible() {
        let error = #expect(throws: CertificateError.self) {
            try CertificateFolder("/dev/null/certs").write([.init("a", [1])], overwrites: false)
        }
        #expect(error?.description.contains("/dev/null") == true, "\(error?.description ?? "")")
    }
}
