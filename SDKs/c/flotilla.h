/*
 * The C ABI of libflotilla.so: a Flotilla node inside your process.
 *
 * You and the library exchange frames over two byte streams. docs/reference/c-abi.md describes each frame.
 * The library never calls your code, keeps none of your buffers, and installs no signal handler.
 */
#ifndef FLOTILLA_H
#define FLOTILLA_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The version of this header. Later libraries of the same version only add frames, flags and options. */
#define FLOTILLA_ABI 1

/* A positive number that is never used twice in a process. */
typedef int64_t flotilla_handle;

enum {
    /* The handle is unknown, was closed, or has delivered its last frame. */
    FLOTILLA_CLOSED = -1,
    /* This process was forked after flotilla_open was first called. Open handles after the fork instead. */
    FLOTILLA_FORKED = -2,
    /* Another thread is inside flotilla_exchange with this handle. Nothing was taken. */
    FLOTILLA_BUSY = -3,
    /* The system has no file descriptor left. */
    FLOTILLA_SYSTEM = -4,
};

/* Returns the library's FLOTILLA_ABI. */
uint32_t flotilla_abi(void);

/* Returns a new handle, or a negative error. Its first frame must be HELLO. */
flotilla_handle flotilla_open(void);

/*
 * Returns a descriptor that is readable whenever flotilla_exchange has work, or a negative error.
 * It belongs to the library: never read or close it, and stop polling it before flotilla_close.
 */
int32_t flotilla_fd(flotilla_handle handle);

/*
 * Blocks until that descriptor is readable. A negative timeout means none.
 * Returns 1 if it is, 0 after the timeout or a signal, or a negative error.
 */
int32_t flotilla_wait(flotilla_handle handle, int32_t milliseconds);

/*
 * Takes all of `in`, runs workflows for about a millisecond at most, and writes up to `out_capacity` bytes. It never
 * blocks. Frames may be split or batched anywhere in both directions. If work remains, the descriptor stays readable.
 * Any thread may call it, one at a time for each handle. Returns the number of bytes written, or a negative error.
 */
int64_t flotilla_exchange(flotilla_handle handle, const void *in, size_t in_size, void *out, size_t out_capacity);

/*
 * Releases the handle, and returns when its ports, files and threads are free. Running steps get no grace period.
 * For an orderly end, send STOP and keep exchanging until CLOSED arrives.
 */
void flotilla_close(flotilla_handle handle);

/* Runs the `flotilla` command with this process's arguments, and exits. Unlike a handle, it handles signals. */
void flotilla_main(void);

/* For the Python SDK: the events that `function` gets, and the parts of CPython's API that are needed to call it. */
typedef struct flotilla_audit_filter {
    /* Ends with NULL. */
    const char *const *events;
    void *function;
    void *interpreter;
    /* PyInterpreterState_Get, PyObject_CallFunction and Py_DecRef. */
    void *(*current_interpreter)(void);
    void *(*call_function)(void *, const char *, ...);
    void (*release)(void *);
} flotilla_audit_filter;

/* A hook for PySys_AddAuditHook, whose data is such a filter. */
int flotilla_filter_audit_event(const char *event, void *arguments, void *filter);

/* The header of a frame, little-endian. The name, the options and the payload follow it, without padding. */
struct flotilla_frame {
    uint32_t size; /* of the whole frame, at most FLOTILLA_FRAME_SIZE_MAX */
    uint16_t kind;
    uint16_t flags;
    uint32_t name_size;
    uint32_t options_size;
    uint32_t call;
    uint32_t scope;
    uint64_t execution;
};

#define FLOTILLA_FRAME_SIZE_MAX (512u << 20)

enum flotilla_frame_kind {
    /* From the host. */
    FLOTILLA_FRAME_HELLO = 1,
    FLOTILLA_FRAME_STOP = 2,
    FLOTILLA_FRAME_REQUEST = 3,
    FLOTILLA_FRAME_WITHDRAW = 4,
    FLOTILLA_FRAME_DONE = 5,
    FLOTILLA_FRAME_FAILED = 6,
    FLOTILLA_FRAME_IDLE = 7,
    /* In a turn, without a reply. */
    FLOTILLA_FRAME_CANCEL = 10,
    FLOTILLA_FRAME_EXIT = 11,
    FLOTILLA_FRAME_THROW = 12,
    FLOTILLA_FRAME_MISMATCH = 13,
    FLOTILLA_FRAME_FOUND = 14,
    FLOTILLA_FRAME_CHECKED = 15,
    FLOTILLA_FRAME_UNDO = 16,
    FLOTILLA_FRAME_ANSWERS = 17,
    /* Calls. */
    FLOTILLA_FRAME_STEP = 20,
    FLOTILLA_FRAME_SLEEP = 21,
    FLOTILLA_FRAME_TIMER = 22,
    FLOTILLA_FRAME_NOW = 23,
    FLOTILLA_FRAME_RANDOM = 24,
    FLOTILLA_FRAME_UUID = 25,
    FLOTILLA_FRAME_IS_CANCELLED = 26,
    FLOTILLA_FRAME_PATCHED = 27,
    FLOTILLA_FRAME_CHECKPOINT = 28,
    FLOTILLA_FRAME_LATEST = 29,
    FLOTILLA_FRAME_EMIT = 30,
    FLOTILLA_FRAME_SET_ATTRIBUTES = 31,
    FLOTILLA_FRAME_ATTRIBUTES = 32,
    FLOTILLA_FRAME_RECEIVE = 33,
    FLOTILLA_FRAME_RECEIVE_UPDATE = 34,
    FLOTILLA_FRAME_REPLY = 35,
    FLOTILLA_FRAME_REJECT = 36,
    FLOTILLA_FRAME_AWAKEABLE = 37,
    FLOTILLA_FRAME_CHILD = 38,
    FLOTILLA_FRAME_AWAIT = 39,
    FLOTILLA_FRAME_SIGNAL = 40,
    FLOTILLA_FRAME_CALL_OBJECT = 41,
    FLOTILLA_FRAME_TASK = 42,
    FLOTILLA_FRAME_GRAPH = 43,
    FLOTILLA_FRAME_CONDITION = 44,
    FLOTILLA_FRAME_CONTINUE_AS_NEW = 45,
    FLOTILLA_FRAME_FIX_INPUT = 46,
    FLOTILLA_FRAME_CANCEL_CHILD = 47,
    FLOTILLA_FRAME_AWAIT_HANDLERS = 48,
    FLOTILLA_FRAME_TRANSCRIPT = 49,
    /* Calls that open scopes. */
    FLOTILLA_FRAME_BRANCH = 50,
    FLOTILLA_FRAME_TIMEOUT = 51,
    FLOTILLA_FRAME_SHIELD = 52,
    FLOTILLA_FRAME_COMPENSATING = 53,
    FLOTILLA_FRAME_MAP = 54,
    FLOTILLA_FRAME_HANDLE = 55,
    /* From an attempt or an instance. */
    FLOTILLA_FRAME_HEARTBEAT = 60,
    FLOTILLA_FRAME_STORE = 61,
    FLOTILLA_FRAME_LOAD = 62,
    FLOTILLA_FRAME_SERVICE_READY = 63,
    FLOTILLA_FRAME_ENDPOINTS = 64,
    FLOTILLA_FRAME_REPORT = 65,
    FLOTILLA_FRAME_SERVICE_LOG = 66,
    FLOTILLA_FRAME_QUEUED = 67,
    FLOTILLA_FRAME_STARTED = 68,
    /* Further calls. */
    FLOTILLA_FRAME_CLOSE_STREAM = 80,
    /* From the library. */
    FLOTILLA_FRAME_READY = 100,
    FLOTILLA_FRAME_LOG = 101,
    FLOTILLA_FRAME_CLOSED = 102,
    FLOTILLA_FRAME_RESPONSE = 103,
    FLOTILLA_FRAME_REFUSAL = 104,
    FLOTILLA_FRAME_BEGIN = 110,
    FLOTILLA_FRAME_TURN = 111,
    FLOTILLA_FRAME_OVER = 112,
    FLOTILLA_FRAME_CANCELLING = 113,
    FLOTILLA_FRAME_VALUE = 120,
    FLOTILLA_FRAME_FAILURE = 121,
    FLOTILLA_FRAME_RETHROW = 122,
    FLOTILLA_FRAME_ENTER = 123,
    FLOTILLA_FRAME_ABANDON = 124,
    FLOTILLA_FRAME_CHECK = 125,
    FLOTILLA_FRAME_ATTEMPT = 130,
    FLOTILLA_FRAME_QUERY = 131,
    FLOTILLA_FRAME_INVOKE = 132,
    FLOTILLA_FRAME_INSTANCE = 133,
    FLOTILLA_FRAME_ABORT = 134,
    FLOTILLA_FRAME_RECALL = 135,
};

enum flotilla_frame_flag {
    FLOTILLA_FLAG_HEARD = 1,
    FLOTILLA_FLAG_REPLAYING = 2,
    FLOTILLA_FLAG_UNCHANGED = 4,
    FLOTILLA_FLAG_PERMANENT = 8,
    FLOTILLA_FLAG_MAY_BE_DUPLICATE = 16,
    FLOTILLA_FLAG_RUN_CANCELLED = 32,
    FLOTILLA_FLAG_TIMED_OUT = 64,
    FLOTILLA_FLAG_IDEMPOTENT = 128,
    FLOTILLA_FLAG_JOINS = 256,
    FLOTILLA_FLAG_COMPARE = 512,
    FLOTILLA_FLAG_INEXACT = 1024,
    FLOTILLA_FLAG_UNSTARTED = 2048,
    FLOTILLA_FLAG_ABANDONED = 4096,
    FLOTILLA_FLAG_VALIDATE = 8192,
    FLOTILLA_FLAG_LONG_HISTORY = 16384,
    FLOTILLA_FLAG_IN_HANDLER = 32768,
};

#ifdef __cplusplus
}
#endif

#endif
