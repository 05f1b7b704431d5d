import CCrypto
import CCurl

extension CurlOptions {
    /// Trusts the system's CAs, for servers and for a proxy. libcurl knows only the paths of the machine that built it.
    /// - Parameter file: a PEM file with further CAs.
    mutating func trustSystem(and file: String? = nil) {
        let (bundle, folder) = (file ?? SystemCAs.bundle, SystemCAs.folder)
        for (option, path) in [
            (CURLOPT_CAINFO, bundle), (CURLOPT_PROXY_CAINFO, bundle), (CURLOPT_CAPATH, folder),
            (CURLOPT_PROXY_CAPATH, folder),
        ] {
            if let path { set(option, path) } else { set(option, nil as UnsafeRawPointer?) }
        }
        guard file != nil else { return }
        // The file has replaced the system's bundle, and slim images have no folder of hashed names.
        let addBundle: curl_ssl_ctx_callback = { _, context, _ in
            if let path = SystemCAs.bundle, let store = SSL_CTX_get_cert_store(OpaquePointer(context)) {
                SystemBundle.add(from: path, to: store)
            }
            return CURLE_OK
        }
        keep(flotilla_curl_set_tls_context(handle, addBundle))
        // A cached store would replace the one that the callback has filled.
        set(CURLOPT_CA_CACHE_TIMEOUT, 0)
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
