/* The native methods of flotilla.Native. They forward to a libflotilla.so that is chosen at run time. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <jni.h>
#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "flotilla.h"

#define METHOD(type, name) JNIEXPORT type JNICALL Java_flotilla_Native_##name

static struct {
    __typeof__(flotilla_abi) *abi;
    __typeof__(flotilla_open) *open;
    __typeof__(flotilla_fd) *fd;
    __typeof__(flotilla_exchange) *exchange;
    __typeof__(flotilla_close) *close;
} library;

/* Messages may quote a path, which need not be the modified UTF-8 that NewStringUTF requires. */
static jstring ascii(JNIEnv *env, const char *text) {
    char copy[1024] = {0};
    for (size_t i = 0; text[i] && i < sizeof copy - 1; i++) copy[i] = text[i] & 0x80 ? '?' : text[i];
    return (*env)->NewStringUTF(env, copy);
}

METHOD(jstring, load)(JNIEnv *env, jclass type, jobject path) {
    void *file = dlopen((*env)->GetDirectBufferAddress(env, path), RTLD_NOW | RTLD_LOCAL);
    if (!file) return ascii(env, dlerror());
#define FIND(name) (library.name = dlsym(file, "flotilla_" #name))
    if (!FIND(abi) || !FIND(open) || !FIND(fd) || !FIND(exchange) || !FIND(close))
        return ascii(env, "it lacks the functions of flotilla.h");
    return library.abi() == FLOTILLA_ABI ? NULL : ascii(env, "its ABI version differs from this SDK's");
}

METHOD(jlong, open)(JNIEnv *env, jclass type) { return library.open(); }

METHOD(jint, descriptor)(JNIEnv *env, jclass type, jlong handle) { return library.fd(handle); }

METHOD(jlong, exchange)(JNIEnv *env, jclass type, jlong handle, jobject in, jint size, jobject out, jint capacity) {
    return library.exchange(handle, (*env)->GetDirectBufferAddress(env, in), (size_t)size,
                            (*env)->GetDirectBufferAddress(env, out), (size_t)capacity);
}

METHOD(void, close)(JNIEnv *env, jclass type, jlong handle) { library.close(handle); }

METHOD(jint, openEvent)(JNIEnv *env, jclass type) { return eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK); }

METHOD(void, signalEvent)(JNIEnv *env, jclass type, jint event) { eventfd_write(event, 1); }

METHOD(void, closeEvent)(JNIEnv *env, jclass type, jint event) { close(event); }

METHOD(void, await)(JNIEnv *env, jclass type, jint descriptor, jint event, jint milliseconds) {
    struct pollfd both[] = {{.fd = descriptor, .events = POLLIN}, {.fd = event, .events = POLLIN}};
    eventfd_t count;
    if (poll(both, 2, milliseconds) > 0 && both[1].revents) eventfd_read(event, &count);
}

METHOD(jlong, stackLeft)(JNIEnv *env, jclass type) {
    static __thread void *lowest;
    if (!lowest) {
        pthread_attr_t attributes;
        size_t size;
        if (pthread_getattr_np(pthread_self(), &attributes) != 0) return INT64_MAX;
        pthread_attr_getstack(&attributes, &lowest, &size);
        pthread_attr_destroy(&attributes);
    }
    return (char *)__builtin_frame_address(0) - (char *)lowest;
}
