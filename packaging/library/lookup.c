// Finds what libflotilla.so needs on a machine other than the one that built it. The linker's --wrap redirects the
// library's own calls here.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

void *__real_dlopen(const char *name, int flags);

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

/// Swift's runtime refers to this function, and its version would be the library's only need of glibc 2.35.
float __wrap_hypotf(float x, float y) {
    return isinf(x) || isinf(y) ? INFINITY : (float)sqrt((double)x * x + (double)y * y);
}
