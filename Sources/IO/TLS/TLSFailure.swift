import CCrypto

/// Puts failures of TLS into words: which check failed, at which end, and what to do.
enum TLSFailure {
    /// - Parameters:
    ///   - reason: OpenSSL's, of its first error.
    ///   - verification: what OpenSSL found about the other end's certificate.
    static func text(reason: Int32, verification: Int32, of session: TLSSession) -> String {
        // The other end is the server for a client, and the other way round.
        let other = session.server == nil ? "client" : "server"
        switch reason {
        case SSL_R_CERTIFICATE_VERIFY_FAILED: return refusal(verification, other, session)
        case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
            return "the client has no certificate, and this port requires one; give it a certificate from a CA that is "
                + "trusted here"
        case SSL_R_UNSUPPORTED_PROTOCOL, SSL_R_VERSION_TOO_LOW, SSL_R_WRONG_SSL_VERSION:
            return "the \(other) speaks only older versions of TLS than \(oldest(session)); update it"
        case SSL_R_NO_SHARED_CIPHER, SSL_R_NO_SUITABLE_SIGNATURE_ALGORITHM, SSL_R_NO_SUITABLE_KEY_SHARE:
            return "client and server have no cipher or signature in common; update the older one"
        case SSL_R_WRONG_VERSION_NUMBER, SSL_R_HTTP_REQUEST, SSL_R_PACKET_LENGTH_TOO_LONG, SSL_R_RECORD_TOO_SMALL:
            return "the \(other) does not speak TLS"
        case SSL_R_DECRYPTION_FAILED_OR_BAD_RECORD_MAC:
            return "data was corrupted in transit; check the network between the two ends"
        default: return alert(reason, other, session) ?? "TLS failed: \(words(reason))"
        }
    }

    static func expired(_ certificate: PeerCertificate, isServer: Bool) -> String {
        "the \(isServer ? "server" : "client")'s certificate (\(certificate.names)) expired on "
            + "\(certificate.notAfter.secondText); renew it, or correct this machine's clock"
    }

    /// Why this end refused the other's certificate.
    private static func refusal(_ verification: Int32, _ other: String, _ session: TLSSession) -> String {
        let names = session.refused?.names ?? "unknown"
        let certificate = "the \(other)'s certificate (\(names))"
        switch verification {
        case X509_V_ERR_CERT_HAS_EXPIRED:
            if let refused = session.refused { return expired(refused, isServer: session.server != nil) }
            return "\(certificate) has expired; renew it, or correct this machine's clock"
        case X509_V_ERR_CERT_NOT_YET_VALID:
            return "\(certificate) is not valid yet; check the clocks of both machines"
        case X509_V_ERR_HOSTNAME_MISMATCH, X509_V_ERR_IP_ADDRESS_MISMATCH:
            return
                "the server's certificate is for \(names), not for \(session.server?.host ?? "this name"); connect to "
                + "a name that it has, or give the server a certificate with this one"
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
            X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT,
            X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, X509_V_ERR_CERT_SIGNATURE_FAILURE:
            return
                "\(certificate) comes from a CA that is not trusted here; both ends need certificates from one CA, or "
                + "must trust each other's CA"
        case X509_V_ERR_INVALID_PURPOSE:
            return "\(certificate) may not be used for a \(other); issue it for server and client authentication"
        default:
            let why = X509_verify_cert_error_string(Int(verification)).map { String(cString: $0) } ?? "unknown reason"
            return "\(certificate) was refused: \(why)"
        }
    }

    /// What the other end said before it closed. It names its reason only roughly, so that this end's own certificate
    /// is looked at.
    private static func alert(_ reason: Int32, _ other: String, _ session: TLSSession) -> String? {
        let own = session.context.credentials
        let advice = "see its log for details"
        switch reason {
        case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
            return
                "the \(other) asks for a certificate, and this end has none; give it one of a CA that the \(other) trusts"
        case SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE where session.server != nil && own.chain.isEmpty:
            return "the server ended the handshake, probably because it requires a certificate and this end has none"
        case SSL_R_TLSV1_ALERT_PROTOCOL_VERSION:
            return
                "the \(other) does not speak TLS, or not the versions from \(oldest(session)) on; update the older end"
        case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
            return
                "the \(other) does not trust the CA of this end's certificate; both ends need certificates from one "
                + "CA, or must trust each other's CA"
        case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED, SSL_R_SSLV3_ALERT_BAD_CERTIFICATE,
            SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN, SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE,
            SSL_R_TLSV1_ALERT_ACCESS_DENIED:
            break
        case SSL_R_TLSV1_ALERT_NO_APPLICATION_PROTOCOL, SSL_R_NO_APPLICATION_PROTOCOL:
            return "client and server have no protocol in common (ALPN); this end speaks "
                + session.context.options.protocols.joined(separator: ", ")
        case 1000...1255: return "the \(other) ended TLS: \(words(reason)); \(advice)"
        default: return nil
        }
        let names = own.chain.first.map { PeerCertificate($0.pointer).names } ?? "none"
        let certificate = "the \(other) refused this end's certificate (\(names))"
        if let notAfter = own.notAfter, notAfter < .now || reason == SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED {
            return "\(certificate): it expired on \(notAfter.secondText); renew it, or check the clocks"
        }
        if let notBefore = own.notBefore, notBefore > .now {
            return "\(certificate): it is not valid before \(notBefore.secondText); check the clocks"
        }
        if session.server == nil {
            return "\(certificate): the client probably connected to a name or an address that is not in it; \(advice)"
        }
        return "\(certificate): \(words(reason)); \(advice)"
    }

    private static func oldest(_ session: TLSSession) -> String {
        session.context.options.versionMin == .tls13 ? "TLS 1.3" : "TLS 1.2"
    }

    private static func words(_ reason: Int32) -> String {
        // Packed as OpenSSL packs them: the library's number above the reason.
        let code = UInt(ERR_LIB_SSL) << 23 | UInt(reason)
        return ERR_reason_error_string(code).map { String(cString: $0) } ?? "error \(reason)"
    }
}
