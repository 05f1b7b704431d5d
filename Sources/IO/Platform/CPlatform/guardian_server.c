// Guardians are forked from a server, which is a second copy of this executable that never reaches main. Forking the
// supervisor instead would copy its page tables, and executing a copy for each program would load all libraries again.
#define _GNU_SOURCE
#include "guardian.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

// Without "flotilla", so that killing the supervisor by name spares the guardians.
static char server_name[] = "program-guard";

typedef union {
    struct cmsghdr header;
    char bytes[CMSG_SPACE(request_count * sizeof(int))];
} rights_buffer;

// MARK: In the server

/// Takes over the process if it was started as the server. It runs before the constructors of the application.
__attribute__((constructor(101))) static void serve(int count, char **arguments) {
    if (count != 1 || strcmp(arguments[0], server_name) != 0) return;
    // Anyone can start a set-user-ID executable under this name.
    if (getgid() != getegid() && setregid(getgid(), getgid()) != 0) _exit(1);
    if (getuid() != geteuid() && setreuid(getuid(), getuid()) != 0) _exit(1);
    prctl(PR_SET_NAME, server_name);
    closefrom(3);
    // The kernel reaps the guardians.
    signal(SIGCHLD, SIG_IGN);
    while (1) {
        char byte;
        rights_buffer rights;
        struct iovec part = {&byte, 1};
        struct msghdr message = {
            .msg_iov = &part, .msg_iovlen = 1, .msg_control = &rights, .msg_controllen = sizeof rights};
        if (recvmsg(STDIN_FILENO, &message, MSG_CMSG_CLOEXEC) <= 0) _exit(0);
        int descriptors[request_count] = {-1, -1, -1, -1, -1};
        struct cmsghdr *header = CMSG_FIRSTHDR(&message);
        if (header) memcpy(descriptors, CMSG_DATA(header), header->cmsg_len - CMSG_LEN(0));
        pid_t guardian = fork();
        if (guardian == 0) {
            // Requests must fail once the server has died.
            dup2(STDOUT_FILENO, STDIN_FILENO);
            flotilla_guardian_run(descriptors);
        }
        if (guardian < 0) flotilla_guardian_send(descriptors[request_control], flotilla_event_failed, errno);
        for (int index = 0; index < request_count; index++) close(descriptors[index]);
    }
}

// MARK: In the supervisor

static pthread_mutex_t server_lock = PTHREAD_MUTEX_INITIALIZER;
static int server_socket = -1;
static pid_t server_pid;

static size_t length(char *const *strings) {
    size_t count = 0;
    while (strings[count]) count++;
    return count;
}

/// - Returns: an error number, or 0.
static int start_server(void) {
    // If this code is in a shared library, the executable may not load it by itself, and would run its own main.
    Dl_info own, executable;
    char *library = NULL;
    if (dladdr(server_name, &own) && dladdr((void *)getauxval(AT_PHDR), &executable) &&
        own.dli_fbase != executable.dli_fbase)
        library = (char *)own.dli_fname;
    size_t count = length(environ);
    char *environment[count + 2], preload[sizeof "LD_PRELOAD=" + (library ? strlen(library) : 0)];
    memcpy(environment, environ, count * sizeof *environ);
    environment[count] = library ? strcat(strcpy(preload, "LD_PRELOAD="), library) : NULL;
    environment[count + 1] = NULL;

    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return errno;
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDIN_FILENO);
    posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, "/dev/null", O_RDWR, 0);
    posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO);
    // With its own process group and all signals blocked, it outlives whatever ends or suspends the supervisor.
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    sigset_t all;
    sigfillset(&all);
    posix_spawnattr_setsigmask(&attributes, &all);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK);
    char *arguments[] = {server_name, NULL};
    int error = posix_spawn(&server_pid, "/proc/self/exe", &actions, &attributes, arguments, environment);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    close(ends[1]);
    if (error) close(ends[0]);
    server_socket = error ? -1 : ends[0];
    return error;
}

/// Asks the server for a guardian. Starts the server on first use, and again if it has died.
/// - Returns: an error number, or 0.
static int request_guardian(const int *descriptors) {
    size_t bytes = (descriptors[request_directory] < 0 ? request_directory : request_count) * sizeof(int);
    rights_buffer rights = {.bytes = {0}};
    rights.header = (struct cmsghdr){.cmsg_len = CMSG_LEN(bytes), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(&rights.header), descriptors, bytes);
    struct iovec part = {"", 1};
    struct msghdr message = {
        .msg_iov = &part, .msg_iovlen = 1, .msg_control = &rights, .msg_controllen = CMSG_SPACE(bytes)};
    int error = 0;
    pthread_mutex_lock(&server_lock);
    for (int attempt = 0; attempt < 2; attempt++) {
        if (server_socket < 0 && (error = start_server())) break;
        error = TEMP_FAILURE_RETRY(sendmsg(server_socket, &message, MSG_NOSIGNAL)) < 0 ? errno : 0;
        if (error != EPIPE && error != ECONNRESET) break;
        close(server_socket);
        server_socket = -1;
        TEMP_FAILURE_RETRY(waitpid(server_pid, NULL, 0));
    }
    pthread_mutex_unlock(&server_lock);
    return error;
}

int flotilla_guardian_start(
    char *const *arguments, char *const *environment, const char *path, const int *streams, flotilla_orders orders) {
    struct program_header header = {
        orders, (uint32_t)length(arguments), (uint32_t)length(environment), 0, flotilla_original_file_limit()};
    for (char *const *next = arguments; *next; next++) header.bytes += strlen(*next) + 1;
    for (char *const *next = environment; *next; next++) header.bytes += strlen(*next) + 1;
    char *request = malloc(sizeof header + header.bytes);
    if (!request) return -ENOMEM;
    char *end = mempcpy(request, &header, sizeof header);
    for (char *const *next = arguments; *next; next++) end = stpcpy(end, *next) + 1;
    for (char *const *next = environment; *next; next++) end = stpcpy(end, *next) + 1;

    int ends[2];
    int error = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0 ? 0 : errno;
    if (!error) {
        int directory = open(path ? path : ".", O_PATH | O_DIRECTORY | O_CLOEXEC);
        if (path && directory < 0) error = errno;
        else error = request_guardian((int[]){streams[0], streams[1], streams[2], ends[1], directory});
        if (directory >= 0) close(directory);
        close(ends[1]);
        // If sending fails, the guardian has gone, and its reports say why.
        ssize_t sent = 0;
        for (char *next = request; !error && sent >= 0 && next < end; next += sent)
            sent = TEMP_FAILURE_RETRY(send(ends[0], next, (size_t)(end - next), MSG_NOSIGNAL));
        if (error) close(ends[0]);
    }
    free(request);
    return error ? -error : ends[0];
}

void flotilla_guardian_order(int control, flotilla_orders orders) {
    send(control, &orders, sizeof orders, MSG_NOSIGNAL | MSG_DONTWAIT);
}

int flotilla_guardian_report(int control, flotilla_report *report) {
    return TEMP_FAILURE_RETRY(recv(control, report, sizeof *report, MSG_WAITALL)) == sizeof *report;
}
