// Finds what libflotilla.so needs on a machine other than the one that built it. The linker's --wrap redirects the
// library's own calls here.
#define _GNU_SOURCE
#include <curl/curl.h>
#include <dlfcn.h>
#include <limits.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

void *__real_dlopen(const char *name, int flags);
CURL *__real_curl_easy_init(void);
CURLcode __real_curl_easy_getinfo(CURL *handle, CURLINFO info, ...);

const char flotilla_bundles_rocksdb = 1;

/// Opens the RocksDB beside this library in place of any other. A host's own may have another file format.
void *__wrap_dlopen(const char *name, int flags) {
    if (name == NULL || strncmp(name, "librocksdb.so", strlen("librocksdb.so")) != 0) return __real_dlopen(name, flags);
    // Not "$ORIGIN", which means a sanitizer's folder if one intercepts dlopen.
    Dl_info info;
    void *self;
    char folder[PATH_MAX], path[PATH_MAX + sizeof ROCKSDB_FILE];
    if (!dladdr1((void *)__wrap_dlopen, &info, &self, RTLD_DL_LINKMAP) || dlinfo(self, RTLD_DI_ORIGIN, folder) != 0)
        return __real_dlopen(ROCKSDB_FILE, flags);
    snprintf(path, sizeof path, "%s/%s", folder, ROCKSDB_FILE);
    return __real_dlopen(path, flags);
}

/// Returns the value of `variable`, or else the first path that exists, or else null.
static const char *find(const char *variable, const char *const *paths) {
    const char *chosen = secure_getenv(variable);
    if (chosen != NULL && *chosen != '\0') return chosen;
    while (*paths != NULL && access(*paths, R_OK) != 0) paths++;
    return *paths;
}

static const char *certificate_file(void) {
    static const char *const paths[] = {
        "/etc/ssl/certs/ca-certificates.crt",                // Debian, Ubuntu, Arch
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", // Fedora, RHEL, Amazon Linux
        "/etc/pki/tls/certs/ca-bundle.crt",                  // slim images of those
        "/etc/ssl/ca-bundle.pem",                            // SUSE
        "/etc/ssl/cert.pem",
        NULL,
    };
    return find("SSL_CERT_FILE", paths);
}

static const char *certificate_folder(void) {
    static const char *const paths[] = {"/etc/pki/ca-trust/extracted/pem/directory-hash", "/etc/ssl/certs", NULL};
    return find("SSL_CERT_DIR", paths);
}

/// Gives each transfer the defaults that a distribution would have compiled into curl.
CURL *__wrap_curl_easy_init(void) {
    CURL *handle = __real_curl_easy_init();
    if (handle == NULL) return NULL;
    const char *file = certificate_file(), *folder = certificate_folder();
    curl_easy_setopt(handle, CURLOPT_CAINFO, file);
    curl_easy_setopt(handle, CURLOPT_PROXY_CAINFO, file);
    curl_easy_setopt(handle, CURLOPT_CAPATH, folder);
    curl_easy_setopt(handle, CURLOPT_PROXY_CAPATH, folder);
    return handle;
}

/// Reports the default bundle and folder, which stay trusted when a node is given further authorities.
CURLcode __wrap_curl_easy_getinfo(CURL *handle, CURLINFO info, ...) {
    va_list arguments;
    va_start(arguments, info);
    void *result = va_arg(arguments, void *);
    va_end(arguments);
    if (info != CURLINFO_CAINFO && info != CURLINFO_CAPATH) return __real_curl_easy_getinfo(handle, info, result);
    *(const char **)result = info == CURLINFO_CAINFO ? certificate_file() : certificate_folder();
    return CURLE_OK;
}

/// Swift's runtime refers to this function, and its version would be the library's only need of glibc 2.35.
float __wrap_hypotf(float x, float y) {
    return isinf(x) || isinf(y) ? INFINITY : (float)sqrt((double)x * x + (double)y * y);
}
