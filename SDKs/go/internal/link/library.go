//go:build linux && cgo

package link

/*
#cgo LDFLAGS: -ldl
#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>

// The library needs glibc's dynamic loader, whose address is 0 in a static program. There, dlopen would load a second
// C library, and the first call would crash.
static int can_load(void) {
#ifdef __GLIBC__
	return getauxval(AT_BASE) != 0;
#else
	return 0;
#endif
}

typedef struct { void *abi, *open, *fd, *exchange, *close; } functions;

// dlerror is per thread, so the call that fails must also read it.
static int load(const char *path, functions *f, char *problem, size_t size) {
	void *library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
	if (library && (f->abi = dlsym(library, "flotilla_abi")) && (f->open = dlsym(library, "flotilla_open"))
		&& (f->fd = dlsym(library, "flotilla_fd")) && (f->exchange = dlsym(library, "flotilla_exchange"))
		&& (f->close = dlsym(library, "flotilla_close"))) return 1;
	snprintf(problem, size, "%s", dlerror());
	return 0;
}

static uint32_t call_abi(void *f) { return ((uint32_t (*)(void))f)(); }
static int64_t call_open(void *f) { return ((int64_t (*)(void))f)(); }
static int32_t call_fd(void *f, int64_t handle) { return ((int32_t (*)(int64_t))f)(handle); }
static void call_close(void *f, int64_t handle) { ((void (*)(int64_t))f)(handle); }
static int64_t call_exchange(void *f, int64_t handle, uint8_t *in, size_t size, uint8_t *out, size_t capacity) {
	return ((int64_t (*)(int64_t, const void *, size_t, void *, size_t))f)(handle, in, size, out, capacity);
}
*/
import "C"

import (
	"fmt"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"flotilla.example/flotilla/internal/bundle"
	"flotilla.example/flotilla/internal/wire"
)

// library is the transport to a library in this process.
type library struct {
	conn      *Conn
	functions C.functions
	handle    C.int64_t
	// signal duplicates the library's descriptor, so that Go's poller waits for it without occupying a thread.
	signal *os.File
	in     []byte
	// exchanging keeps the handle from being closed during an exchange.
	exchanging sync.Mutex
}

func canLoad() bool { return C.can_load() != 0 }

func openLibrary(conn *Conn, location bundle.Library) (transport, error) {
	l := &library{conn: conn, in: make([]byte, readSize)}
	name := C.CString(location.LoadPath())
	defer C.free(unsafe.Pointer(name))
	var problem [1024]C.char
	var functions C.functions
	if C.load(name, &functions, &problem[0], C.size_t(len(problem))) == 0 {
		return nil, fmt.Errorf("cannot load the native library: %s", C.GoString(&problem[0]))
	}
	l.functions = functions
	if abi := C.call_abi(functions.abi); abi != wire.Protocol {
		return nil, fmt.Errorf("%s has ABI %d, and this SDK needs %d", location.Path, abi, wire.Protocol)
	}
	if l.handle = C.call_open(functions.open); l.handle < 0 {
		return nil, fmt.Errorf("flotilla_open failed with %d; the process may be out of file descriptors", l.handle)
	}
	fd, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(C.call_fd(functions.fd, l.handle)), syscall.F_DUPFD_CLOEXEC, 0)
	if errno != 0 {
		C.call_close(functions.close, l.handle)
		return nil, os.NewSyscallError("fcntl", errno)
	}
	l.signal = os.NewFile(fd, "flotilla")
	return l, nil
}

func (l *library) write(out []byte) error {
	l.exchanging.Lock()
	defer l.exchanging.Unlock()
	var first *C.uint8_t
	if len(out) > 0 {
		first = (*C.uint8_t)(&out[0])
	}
	n := C.call_exchange(l.functions.exchange, l.handle, first, C.size_t(len(out)), (*C.uint8_t)(&l.in[0]), readSize)
	if n < 0 {
		return fmt.Errorf("flotilla_exchange failed with %d", n)
	}
	return l.conn.deliver(l.in[:n])
}

func (l *library) serve() error {
	raw, err := l.signal.SyscallConn()
	if err != nil {
		return err
	}
	// The poller is edge-triggered. Each exchange resets the descriptor, and signals it again if work remains.
	return raw.Read(func(uintptr) bool {
		if l.conn.claim(true) {
			l.conn.drain()
		}
		return false
	})
}

func (l *library) close() {
	l.signal.Close()
	l.exchanging.Lock()
	defer l.exchanging.Unlock()
	C.call_close(l.functions.close, l.handle)
}
