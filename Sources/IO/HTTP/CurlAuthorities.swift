import CCrypto
import CCurl

extension CurlOptions {
    /// Trusts the CAs in a PEM file in addition to the system's, for servers and for a proxy.
    mutating func trust(also file: String) {
        let directory = systemDefault(CURLINFO_CAPATH).map { String(cString: $0) } ?? "/etc/ssl/certs"
        set(CURLOPT_CAINFO, file)
        set(CURLOPT_CAPATH, directory)
        set(CURLOPT_PROXY_CAINFO, file)
        set(CURLOPT_PROXY_CAPATH, directory)
        // The file has replaced the system's bundle, and slim images have no directory of hashed names.
        guard let bundle = systemDefault(CURLINFO_CAINFO) else { return }
        let addBundle: curl_ssl_ctx_callback = { _, context, path in
            guard let path, let store = SSL_CTX_get_cert_store(OpaquePointer(context)) else { return CURLE_OK }
            SystemBundle.add(from: String(cString: path.assumingMemoryBound(to: CChar.self)), to: store)
            return CURLE_OK
        }
        keep(flotilla_curl_set_tls_context(handle, addBundle, bundle))
    }

    /// The text stays valid as long as the process.
    private func systemDefault(_ info: CURLINFO) -> UnsafePointer<CChar>? {
        var text: UnsafePointer<CChar>?
        flotilla_curl_get_text(handle, info, &text)
        return text
    }
}

/// The system's CA bundle, cached until its file changes. Parsing it would cost each connection about 30 ms.
private enum SystemBundle {
    private static let cache = Lock<(stamp: FileStamp, store: OpaquePointer)?>(nil)

    /// Adds nothing on a system without a readable bundle.
    static func add(from path: String, to target: OpaquePointer) {
        guard let stamp = FileStamp(path) else { return }
        cache.withLock { cache in
            if cache?.stamp != stamp {
                X509_STORE_free(cache?.store)
                cache = X509_STORE_new().map { (stamp, $0) }
                if let store = cache?.store, X509_STORE_load_file(store, path) != 1 { ERR_clear_error() }
            }
            guard let store = cache?.store, let objects = X509_STORE_get0_objects(store) else { return }
            for index in 0..<OPENSSL_sk_num(objects) {
                let certificate = X509_OBJECT_get0_X509(OpaquePointer(OPENSSL_sk_value(objects, index)))
                if let certificate { X509_STORE_add_cert(target, certificate) }
            }
        }
    }
}
