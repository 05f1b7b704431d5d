// Tests what the library promises the process that loads it. Each test runs in a process and a folder of its own.
//
//   process [PART OF A NAME]
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "support.h"

// MARK: The host's own state

enum { file_limit = 900 };

/// Runs before the constructors of all libraries, so that a change by one of them is seen.
static void reset_process(void) {
    for (int number = 1; number < NSIG; number++) signal(number, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = file_limit;
    setrlimit(RLIMIT_NOFILE, &files);
    umask(027);
}
__attribute__((section(".preinit_array"), used)) static void (*const before_libraries)(void) = reset_process;

static void expect_unchanged_process(void) {
    sigset_t blocked;
    pthread_sigmask(SIG_SETMASK, NULL, &blocked);
    for (int number = 1; number < NSIG; number++) {
        struct sigaction action;
        // glibc refuses the signals that it uses itself.
        if (sigaction(number, NULL, &action) != 0) continue;
        EXPECT(action.sa_handler == SIG_DFL);
        EXPECT(!sigismember(&blocked, number));
    }
    stack_t stack;
    EXPECT(sigaltstack(NULL, &stack) == 0 && stack.ss_flags == SS_DISABLE);
    struct rlimit files;
    EXPECT(getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur == file_limit);
    EXPECT(umask(027) == 027);
}

static int threads_at_load;

static void loading(void) {
    EXPECT(flotilla_abi() == FLOTILLA_ABI);
    EXPECT(threads_at_load == 1);
    expect_unchanged_process();
}

static void running(void) {
    struct node node = {0};
    start(&node);
    run_workflow(&node);
    expect_unchanged_process();
    stop(&node);
    expect_unchanged_process();
}

static void broken_pipes(void) {
    struct node node = {0};
    start(&node);
    struct buffer requests = {0};
    for (int count = 0; count < 20; count++)
        buffer_append(&requests, text("GET /openapi.json HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    // The first answer to a closed socket causes a reset, and the next one EPIPE.
    for (int count = 0; count < 50; count++) {
        int connection = connect_to(node.http_port);
        EXPECT(send(connection, requests.bytes, requests.size, MSG_NOSIGNAL) == (ssize_t)requests.size);
        close(connection);
        run_workflow(&node);
    }
    stop(&node);
}

// The host's own copies of what the library contains. The library must never call them.
#define HOSTS_OWN(name, symbol) \
    void name(void) __asm__(symbol); \
    void name(void) { EXPECT(!"no call of the host's " symbol); }
HOSTS_OWN(own_libuv, "uv_loop_init")
HOSTS_OWN(own_isal, "crc32_iscsi")
HOSTS_OWN(own_swift, "swift_retain")
HOSTS_OWN(own_dispatch, "dispatch_async_f")
HOSTS_OWN(own_rocksdb, "rocksdb_options_create")
#ifndef HAS_ROCKSDB
HOSTS_OWN(own_rocksdb_inside, "_ZN7rocksdb3Env7DefaultEv")
#endif

static void own_libraries(void) {
    EXPECT(dlsym(RTLD_DEFAULT, "uv_loop_init") == (void *)own_libuv);
    struct node node = {0};
    send_hello(&node, "\"role\":\"node\",\"settings\":{\"data\":\"data\",\"storage\":\"rocksdb\"}");
    serve_until(&node, FLOTILLA_FRAME_READY);
    run_workflow(&node);
    bool is_bundled = false;
    FILE *maps = fopen("/proc/self/maps", "r");
    for (char line[4096]; fgets(line, sizeof line, maps);) is_bundled |= strstr(line, "/libflotilla-rocksdb") != NULL;
    EXPECT(is_bundled);
    stop(&node);
}

// MARK: Forks

static void forks(void) {
    // The child must become ours when its parent is killed.
    EXPECT(prctl(PR_SET_CHILD_SUBREAPER, 1) == 0);
    int ends[2];
    EXPECT(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
    struct node node = {0};
    pid_t parent = fork();
    if (parent == 0) {
        close(ends[0]);
        start(&node);
        if (fork() == 0) {
            flotilla_handle handle = node.host.handle;
            char byte;
            EXPECT(flotilla_open() == FLOTILLA_FORKED);
            EXPECT(flotilla_fd(handle) == FLOTILLA_FORKED);
            EXPECT(flotilla_wait(handle, -1) == FLOTILLA_FORKED);
            EXPECT(flotilla_exchange(handle, NULL, 0, &byte, 1) == FLOTILLA_FORKED);
            flotilla_close(handle);
            EXPECT(write(ends[1], &node, sizeof node) == sizeof node);
            _exit(read(ends[1], &byte, 1) == 1 ? 0 : 1);
        }
        run_workflow(&node);
        raise(SIGKILL);
    }
    close(ends[1]);
    int status;
    EXPECT(read(ends[0], &node, sizeof node) == sizeof node);
    EXPECT(waitpid(parent, &status, 0) == parent && WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
    start(&node);
    run_workflow(&node);
    stop(&node);
    EXPECT(write(ends[0], "", 1) == 1);
    EXPECT(wait(&status) > 0 && status == 0);
}

// MARK: Handles

static void single_bytes(void) {
    struct node node = {.trickles = true};
    start(&node);
    run_workflow(&node);
    stop(&node);
}

static atomic_bool is_done;

static void *keep_exchanging(void *handle) {
    while (!is_done) flotilla_exchange(*(flotilla_handle *)handle, NULL, 0, NULL, 0);
    return NULL;
}

static void busy(void) {
    struct node node = {0};
    start(&node);
    struct host *host = &node.host;
    pthread_t other;
    pthread_create(&other, NULL, keep_exchanging, &host->handle);
    // A byte that was lost, or taken by a refused exchange too, would garble the frames.
    uint32_t requests = 0;
    for (int refusals = 0; refusals < 100;) {
        struct frame frame = {.kind = FLOTILLA_FRAME_REQUEST, .call = ++requests, .name = text("GET /health/live")};
        host_send(host, frame);
        for (size_t sent = 0; sent < host->sending.size;) {
            int64_t result = flotilla_exchange(host->handle, host->sending.bytes + sent, 1, NULL, 0);
            EXPECT(result == 0 || result == FLOTILLA_BUSY);
            if (result == 0) sent++;
            else refusals++;
        }
        host->sending.size = 0;
        usleep(1000);
    }
    is_done = true;
    pthread_join(other, NULL);
    for (; requests > 0; requests--) serve_until(&node, FLOTILLA_FRAME_RESPONSE);
    run_workflow(&node);
    stop(&node);
}

static atomic_int waiter;

static void *wait_forever(void *handle) {
    waiter = gettid();
    return (void *)(intptr_t)flotilla_wait(*(flotilla_handle *)handle, -1);
}

static bool is_asleep(int thread) {
    char path[64], state = 0;
    snprintf(path, sizeof path, "/proc/self/task/%d/stat", thread);
    FILE *file = fopen(path, "r");
    if (file == NULL) return false;
    EXPECT(fscanf(file, "%*d %*s %c", &state) == 1);
    fclose(file);
    return state == 'S';
}

static void close_during_wait(void) {
    for (int has_node = 0; has_node <= 1; has_node++) {
        struct node node = {0};
        if (has_node) {
            send_hello(&node, "\"role\":\"node\",\"logLevel\":\"critical\",\"settings\":{\"data\":\"data\"}");
            serve_until(&node, FLOTILLA_FRAME_READY);
            while (flotilla_wait(node.host.handle, 0) == 1) host_exchange(&node.host);
        } else {
            node.host.handle = flotilla_open();
        }
        pthread_t other;
        waiter = 0;
        pthread_create(&other, NULL, wait_forever, &node.host.handle);
        EVENTUALLY(is_asleep(waiter));
        host_close(&node.host);
        void *result;
        pthread_join(other, &result);
        EXPECT((intptr_t)result == 1 || (intptr_t)result == FLOTILLA_CLOSED);
        EXPECT(flotilla_wait(node.host.handle, -1) == FLOTILLA_CLOSED);
    }
}

static void stale_handles(void) {
    flotilla_handle closed = flotilla_open();
    flotilla_close(closed);
    struct node node = {0};
    start(&node);
    flotilla_handle handles[] = {closed, 0, -1, INT64_MAX, INT64_MIN};
    for (size_t index = 0; index < sizeof handles / sizeof *handles; index++) {
        EXPECT(flotilla_fd(handles[index]) == FLOTILLA_CLOSED);
        EXPECT(flotilla_wait(handles[index], -1) == FLOTILLA_CLOSED);
        EXPECT(flotilla_exchange(handles[index], NULL, 0, NULL, 0) == FLOTILLA_CLOSED);
        flotilla_close(handles[index]);
    }
    run_workflow(&node);
    stop(&node);
}

static void malformed_frames(void) {
    struct node node = {0};
    start(&node);
    struct flotilla_frame header = {.size = sizeof header, .kind = FLOTILLA_FRAME_REQUEST, .name_size = UINT32_MAX};
    buffer_append(&node.host.sending, (struct text){(const char *)&header, sizeof header});
    EXPECT(contains(serve_until(&node, FLOTILLA_FRAME_CLOSED).payload, "protocolError"));
    EXPECT(!host_exchange(&node.host));
    host_close(&node.host);
}

static void releasing(void) {
    struct node node = {0};
    int descriptors = 0;
    for (int round = 0; round < 20; round++) {
        start(&node);
        run_workflow(&node);
        if (round % 2 == 0) stop(&node);
        else host_close(&node.host);
        EXPECT(connect_to(node.http_port) == -1 && connect_to(node.listen_port) == -1);
        // The first node leaves what all handles share.
        if (round == 0) descriptors = count_own("fd");
        EVENTUALLY(count_own("fd") <= descriptors);
    }
    // The shared pool's workers end after five idle seconds. Its timer thread stays.
    EVENTUALLY(count_own("task") <= 2);
}

static void simulation(void) {
    struct node node = {0};
    send_hello(&node, "\"role\":\"simulation\"");
    serve_until(&node, FLOTILLA_FRAME_READY);
    run_workflow(&node);
    request(&node, "POST /host/simulation/skip", "{\"duration\":\"1d\"}");
    run_workflow(&node);
    stop(&node);
}

// MARK: Running them

static const struct {
    const char *name;
    void (*run)(void);
} tests[] = {
    {"loading starts no thread and changes no signal or limit", loading},
    {"a node changes no signal, mask or limit", running},
    {"clients that hang up do not kill a host with the default for SIGPIPE", broken_pipes},
    {"the library calls none of the host's copies of its dependencies", own_libraries},
    {"a fork is refused, and holds neither lock nor ports after its parent is killed", forks},
    {"a workflow runs through buffers of one byte", single_bytes},
    {"a concurrent exchange is refused and takes nothing", busy},
    {"closing a handle wakes a thread that waits for it", close_during_wait},
    {"closed and invented handles are refused", stale_handles},
    {"a malformed frame closes the handle with a reason", malformed_frames},
    {"closed nodes return their ports, descriptors and threads", releasing},
    {"a simulation runs workflows and skips time", simulation},
};

int main(int count, char **arguments) {
    threads_at_load = count_own("task");
    setvbuf(stdout, NULL, _IONBF, 0);
    int failures = 0;
    for (size_t index = 0; index < sizeof tests / sizeof *tests; index++) {
        if (count > 1 && strstr(tests[index].name, arguments[1]) == NULL) continue;
        if (fork() == 0) {
            char folder[] = "test-XXXXXX";
            EXPECT(mkdtemp(folder) != NULL && chdir(folder) == 0);
            alarm(120);
            tests[index].run();
            exit(0);
        }
        int status;
        wait(&status);
        failures += status != 0;
        printf("%s %s\n", status == 0 ? "ok    " : "FAILED", tests[index].name);
        if (WIFSIGNALED(status)) printf("       %s\n", strsignal(WTERMSIG(status)));
    }
    return failures > 0;
}
