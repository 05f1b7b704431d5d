// The parent of one program. It is a child subreaper, so every descendant stays below it, including daemons.
#define _GNU_SOURCE
#include "guardian.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static const int64_t second = 1000000000;

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_BOOTTIME, &time);
    return time.tv_sec * second + time.tv_nsec;
}

void flotilla_guardian_send(int control, flotilla_event event, int value) {
    flotilla_report report = {event, value, getpid()};
    send(control, &report, sizeof report, MSG_NOSIGNAL);
}

static bool receive(int control, void *bytes, size_t count) {
    for (ssize_t part; count > 0; count -= (size_t)part, bytes = (char *)bytes + part)
        if ((part = recv(control, bytes, count, 0)) <= 0) return false;
    return true;
}

static _Noreturn void fail(int control, int error) {
    flotilla_guardian_send(control, flotilla_event_failed, error);
    _exit(1);
}

/// Splits `count` strings off `*text`.
static char **strings(char **text, uint32_t count) {
    char **list = calloc(count + 1, sizeof *list);
    for (uint32_t index = 0; list && index < count; index++, *text += strlen(*text) + 1) list[index] = *text;
    return list;
}

/// Replaces the process, without what the supervisor has set up for itself. Returns only if that fails.
static void execute(char **arguments, char **environment, uint64_t file_limit) {
    // select(2) cannot take descriptors above the usual limit, and some programs close every possible one.
    struct rlimit files;
    if (file_limit && getrlimit(RLIMIT_NOFILE, &files) == 0) {
        files.rlim_cur = MIN(file_limit, files.rlim_max);
        setrlimit(RLIMIT_NOFILE, &files);
    }
    // An ignored signal stays ignored across exec, and a shell script cannot even trap it.
    for (int number = 1; number < NSIG; number++) signal(number, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);

    // Both calls search the PATH of `environ`, which the guardian does not read again.
    char **inherited = environ;
    environ = environment;
    execvp(arguments[0], arguments);
    // Stored blueprints may name a command that only the supervisor's PATH has.
    environ = inherited;
    if (errno == ENOENT) execvpe(arguments[0], arguments, environment);
}

/// Reads the request and starts its program in a new process group. Exits if that fails.
static pid_t start(const int *descriptors, flotilla_orders *orders) {
    int control = descriptors[request_control];
    struct program_header header;
    if (!receive(control, &header, sizeof header)) _exit(1);
    char *text = malloc(header.bytes);
    if (!text || !receive(control, text, header.bytes)) fail(control, ENOMEM);
    char **arguments = strings(&text, header.arguments);
    char **environment = strings(&text, header.variables);
    if (!arguments || !environment) fail(control, ENOMEM);
    *orders = header.orders;

    // The child shares this memory until it calls exec.
    volatile int error = 0;
    pid_t program = vfork();
    if (program == 0) {
        setpgid(0, 0);
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        for (int stream = request_input; stream <= request_errors; stream++) dup2(descriptors[stream], stream);
        (void)!fchdir(descriptors[request_directory]);
        execute(arguments, environment, header.file_limit);
        error = errno;
        _exit(127);
    }
    if (program < 0) fail(control, errno);
    if (error) {
        waitpid(program, NULL, 0);
        fail(control, error);
    }
    for (int index = 0; index < request_count; index++)
        if (index != request_control) close(descriptors[index]);
    flotilla_guardian_send(control, flotilla_event_started, program);
    return program;
}

static void signal_process(pid_t target, int number) {
    // A stopped process handles SIGTERM only after it continues.
    if (kill(target, number) == 0 && number == SIGTERM) kill(target, SIGCONT);
}

/// Signals each descendant once. The program's group is signalled atomically, so that a concurrent fork cannot escape.
static void signal_tree(pid_t group, int number) {
    int *tree;
    int count = flotilla_process_tree(getpid(), &tree);
    // While one of our children is in the group, its ID cannot have been reused.
    siginfo_t info;
    bool owns_group = waitid(P_PGID, (id_t)group, &info, WEXITED | WNOHANG | WNOWAIT) == 0;
    if (owns_group) signal_process(-group, number);
    for (int index = 1; index < count; index++)
        if (!owns_group || getpgid(tree[index]) != group) signal_process(tree[index], number);
    free(tree);
}

_Noreturn void flotilla_guardian_run(const int *descriptors) {
    int control = descriptors[request_control];
    signal(SIGCHLD, SIG_DFL);
    // Without a subreaper, as under some emulators, only orphans are lost.
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    sigset_t child_signal;
    sigemptyset(&child_signal);
    sigaddset(&child_signal, SIGCHLD);
    int exits = signalfd(-1, &child_signal, SFD_CLOEXEC | SFD_NONBLOCK);
    // Unlike the timeout of poll, this timer counts the time that the machine sleeps.
    int timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
    if (exits < 0 || timer < 0) fail(control, errno);

    flotilla_orders orders;
    pid_t program = start(descriptors, &orders);
    bool has_exited = false;
    int64_t stopped_at = 0, killed_at = 0, succeeded_at = 0;
    while (true) {
        int status;
        pid_t child;
        while ((child = waitpid(-1, &status, WNOHANG | __WALL)) > 0) {
            if (child != program || has_exited) continue;
            has_exited = true;
            if (status == 0) succeeded_at = now();
            flotilla_guardian_send(control, flotilla_event_exited, status);
        }
        if (child < 0) _exit(0);

        int64_t lingers_until = !has_exited ? INT64_MAX : succeeded_at ? succeeded_at + orders.linger : 0;
        int64_t time = now(), stop_at = MIN(orders.stop_at, lingers_until);
        if (!stopped_at && time >= stop_at) {
            stopped_at = time;
            flotilla_guardian_send(control, flotilla_event_stopping, orders.stop_at != 0);
            if (orders.grace > 0) signal_tree(program, SIGTERM);
        }
        int64_t wake_at = stopped_at ? MIN(orders.kill_at, stopped_at + orders.grace) : stop_at;
        if (stopped_at && time >= wake_at) {
            if (!killed_at) killed_at = time;
            // What is left belongs to another user, or is stuck in the kernel.
            if (has_exited && time - killed_at > 5 * second) _exit(0);
            // Repeated, because a list of the tree can miss processes that fork or exit meanwhile.
            signal_tree(program, SIGKILL);
            wake_at = time + second / 50;
        }

        struct itimerspec wake = {.it_value = {wake_at / second, wake_at % second}};
        timerfd_settime(timer, TFD_TIMER_ABSTIME, &wake, NULL);
        struct pollfd polled[] = {{control, POLLIN, 0}, {exits, POLLIN, 0}, {timer, POLLIN, 0}};
        poll(polled, 3, -1);
        struct signalfd_siginfo ignored;
        if (polled[1].revents) (void)!read(exits, &ignored, sizeof ignored);
        if (polled[0].revents && !receive(control, &orders, sizeof orders)) {
            control = -1;
            orders.stop_at = 0;
            orders.grace = orders.orphan_grace;
        }
    }
}
