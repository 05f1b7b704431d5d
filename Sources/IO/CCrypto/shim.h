#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/sha.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include "certificates.h"

// Swift sees neither macros with arguments nor constants with casts.

// One key, one ticket and no way back into a handshake: a connection's rights do not change while it lives. The buffers
// of silent connections are given back.
static inline void flotilla_tls_prepare(SSL_CTX *context, int version_min) {
    SSL_CTX_set_min_proto_version(context, version_min);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_CLIENT | SSL_SESS_CACHE_NO_INTERNAL);
}
static inline int flotilla_tls_add_chain_certificate(SSL_CTX *context, X509 *certificate) {
    return SSL_CTX_add1_chain_cert(context, certificate);
}
static inline int flotilla_tls_set_server_name(SSL *ssl, const char *name) {
    return SSL_set_tlsext_host_name(ssl, name);
}

// Hashes two pieces as one. SHA256() can fail, because it looks up a provider in OpenSSL's configuration at each call.
#pragma clang diagnostic push
#pragma clang diagnostic ignored "-Wdeprecated-declarations"
static inline void flotilla_sha256(
    const void *first, size_t first_count, const void *second, size_t second_count, unsigned char *digest) {
    SHA256_CTX context;
    SHA256_Init(&context);
    SHA256_Update(&context, first, first_count);
    SHA256_Update(&context, second, second_count);
    SHA256_Final(digest, &context);
}
#pragma clang diagnostic pop
