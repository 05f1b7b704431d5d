// What Swift cannot call of OpenSSL 3.0: variadic functions, macros, and unions behind macros.
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/rand.h>
#include <string.h>

// A new private key on the curve P-256; NULL after an error.
static inline EVP_PKEY *flotilla_new_p256_key(void) { return EVP_EC_gen("P-256"); }

// What was written into a BIO_s_mem; it lives as long as the BIO.
static inline long flotilla_bio_bytes(BIO *bio, char **bytes) { return BIO_get_mem_data(bio, bytes); }

// Adds an extension as x509v3_config(5) writes it; 1 after a success.
static inline int flotilla_add_extension(X509 *certificate, X509 *issuer, int nid, const char *value) {
    X509V3_CTX context;
    memset(&context, 0, sizeof context);
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, nid, value);
    if (extension == NULL) return 0;
    int result = X509_add_ext(certificate, extension, -1);
    X509_EXTENSION_free(extension);
    return result;
}

// A name such as "CN=node-1" (RFC 2253), whose control characters are escaped; 1 after a success.
static inline int flotilla_write_name(BIO *bio, const X509_NAME *name) {
    return X509_NAME_print_ex(bio, name, 0, XN_FLAG_RFC2253 & ~ASN1_STRFLGS_ESC_MSB) >= 0;
}

// A public key of named parts; NULL if they are none.
static inline EVP_PKEY *flotilla_public_key(const char *type, OSSL_PARAM *parts) {
    EVP_PKEY *key = NULL;
    EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_from_name(NULL, type, NULL);
    if (context != NULL && EVP_PKEY_fromdata_init(context) == 1) {
        if (EVP_PKEY_fromdata(context, &key, EVP_PKEY_PUBLIC_KEY, parts) != 1) key = NULL;
    }
    EVP_PKEY_CTX_free(context);
    return key;
}

// From an uncompressed point: 4, x and y.
static inline EVP_PKEY *flotilla_p256_public_key(const unsigned char *point, size_t count) {
    OSSL_PARAM parts[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_PKEY_PARAM_GROUP_NAME, (char *)"P-256", 0),
        OSSL_PARAM_construct_octet_string(OSSL_PKEY_PARAM_PUB_KEY, (void *)point, count),
        OSSL_PARAM_construct_end(),
    };
    return flotilla_public_key("EC", parts);
}

// From numbers of which the last byte is the highest, as this machine has them.
static inline EVP_PKEY *flotilla_rsa_public_key(
    const unsigned char *modulus, size_t modulus_count, const unsigned char *exponent, size_t exponent_count) {
    OSSL_PARAM parts[] = {
        OSSL_PARAM_construct_BN(OSSL_PKEY_PARAM_RSA_N, (unsigned char *)modulus, modulus_count),
        OSSL_PARAM_construct_BN(OSSL_PKEY_PARAM_RSA_E, (unsigned char *)exponent, exponent_count),
        OSSL_PARAM_construct_end(),
    };
    return flotilla_public_key("RSA", parts);
}

static inline void flotilla_openssl_free(void *memory) { OPENSSL_free(memory); }

// Whether a CRL names this CA as its issuer. Two CAs can have one name, so the IDs of their keys count where both have one.
static inline int flotilla_crl_names_issuer(const X509_CRL *list, X509 *authority) {
    if (X509_NAME_cmp(X509_CRL_get_issuer(list), X509_get_subject_name(authority)) != 0) return 0;
    AUTHORITY_KEYID *named = (AUTHORITY_KEYID *)X509_CRL_get_ext_d2i(list, NID_authority_key_identifier, NULL, NULL);
    const ASN1_OCTET_STRING *own = X509_get0_subject_key_id(authority);
    int result = named == NULL || named->keyid == NULL || own == NULL || ASN1_OCTET_STRING_cmp(named->keyid, own) == 0;
    AUTHORITY_KEYID_free(named);
    return result;
}

// Sets the extensions that RFC 5280, 5.2 requires: the ID of the CA's key, and a number above that of the list's
// former version, if it had one. 1 after a success.
static inline int flotilla_crl_set_extensions(X509_CRL *list, X509 *authority) {
    ASN1_INTEGER *former = (ASN1_INTEGER *)X509_CRL_get_ext_d2i(list, NID_crl_number, NULL, NULL);
    BIGNUM *next = former == NULL ? BN_new() : ASN1_INTEGER_to_BN(former, NULL);
    int result = next != NULL && BN_add_word(next, 1) == 1;
    ASN1_INTEGER *number = result ? BN_to_ASN1_INTEGER(next, NULL) : NULL;
    AUTHORITY_KEYID key = {.keyid = (ASN1_OCTET_STRING *)X509_get0_subject_key_id(authority)};
    result = number != NULL && X509_CRL_add1_ext_i2d(list, NID_crl_number, number, 0, X509V3_ADD_REPLACE) == 1
        && (key.keyid == NULL
            || X509_CRL_add1_ext_i2d(list, NID_authority_key_identifier, &key, 0, X509V3_ADD_REPLACE) == 1);
    ASN1_INTEGER_free(number);
    ASN1_INTEGER_free(former);
    BN_free(next);
    return result;
}
