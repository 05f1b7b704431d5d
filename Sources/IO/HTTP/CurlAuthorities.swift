import CCrypto
import CCurl

extension CurlOptions {
    /// Trusts the authorities in a PEM file in addition to the system's, for servers and for a proxy.
    mutating func trust(also file: String) {
        let directory = systemDefault(CURLINFO_CAPATH).map { String(cString: $0) } ?? "/etc/ssl/certs"
        set(CURLOPT_CAINFO, file)
        set(CURLOPT_CAPATH, directory)
        set(CURLOPT_PROXY_CAINFO, file)
        set(CURLOPT_PROXY_CAPATH, directory)
        // The file has replaced the system's bundle, and slim images have no directory of hashed names.
        guard let bundle = systemDefault(CURLINFO_CAINFO) else { return }
        let addBundle: curl_ssl_ctx_callback = { _, context, bundle in
            // A system without a bundle can still reach the receivers that the file vouches for.
            if SSL_CTX_load_verify_file(OpaquePointer(context), bundle?.assumingMemoryBound(to: CChar.self)) != 1 {
                ERR_clear_error()
            }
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
