// The `flotilla` command, as a small program on top of libflotilla.so.
//
// `flotilla host` serves one handle on file descriptor 3, a stream socket, for a parent that cannot load the library.
#define _GNU_SOURCE
#include "flotilla.h"

#include <errno.h>
#include <linux/sockios.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <time.h>

enum { parent = 3, buffer_size = 256 << 10 };

static const char usage[] =
    "usage: flotilla host\n\n"
    "Serves the frames of the C ABI on file descriptor 3, which must be a stream socket, until that closes.\n"
    "SDKs start this command themselves.\n";

static bool is_temporary(int error) { return error == EAGAIN || error == EINTR; }

/// Whether the parent has left frames unread for a second. The library only notices a stalled host if exchanges stop.
static bool parent_is_stalled(void) {
    static double last_read;
    struct timespec clock;
    clock_gettime(CLOCK_MONOTONIC_COARSE, &clock);
    double now = (double)clock.tv_sec + (double)clock.tv_nsec / 1e9;
    int unread = 0;
    if (now - last_read > 0.1 && (ioctl(parent, SIOCOUTQ, &unread) != 0 || unread == 0)) last_read = now;
    return now - last_read > 1;
}

/// Copies frames in both directions until either side ends. It always reads, so a parent may block in a write.
/// Returns the exit status.
static int pump(flotilla_handle handle) {
    static char in[buffer_size], out[buffer_size];
    size_t sent = 0, filled = 0;
    bool is_paused = false;
    int library = flotilla_fd(handle);
    while (true) {
        bool is_blocked = sent < filled;
        struct pollfd events[] = {
            {.fd = parent, .events = POLLIN | (is_blocked ? POLLOUT : 0)},
            {.fd = is_blocked || is_paused ? -1 : library, .events = POLLIN},
        };
        if (poll(events, 2, is_paused ? 20 : -1) < 0 && errno != EINTR) return 1;

        size_t received = 0;
        if (events[0].revents & ~POLLOUT) {
            ssize_t count = recv(parent, in, sizeof in, MSG_DONTWAIT);
            if (count == 0 || (count < 0 && !is_temporary(errno))) return 0;
            if (count > 0) received = (size_t)count;
        }
        is_paused = parent_is_stalled() && received == 0;
        if (received > 0 || (!is_blocked && !is_paused)) {
            int64_t count = flotilla_exchange(handle, in, received, out, is_blocked ? 0 : sizeof out);
            if (!is_blocked) {
                if (count < 0) return count == FLOTILLA_CLOSED ? 0 : 1;
                sent = 0;
                filled = (size_t)count;
            }
        }
        if (sent < filled) {
            ssize_t count = send(parent, out + sent, filled - sent, MSG_DONTWAIT | MSG_NOSIGNAL);
            if (count < 0 && !is_temporary(errno)) return 0;
            if (count > 0) sent += (size_t)count;
        }
    }
}

static int host(void) {
    // A terminal or a service manager signals the parent too, which needs this process for its graceful stop.
    signal(SIGINT, SIG_IGN);
    signal(SIGTERM, SIG_IGN);
    signal(SIGHUP, SIG_IGN);
    flotilla_handle handle = flotilla_open();
    if (handle < 0) {
        fputs("flotilla host: no file descriptor is left\n", stderr);
        return 1;
    }
    int status = pump(handle);
    flotilla_close(handle);
    return status;
}

int main(int count, char **arguments) {
    if (count < 2 || strcmp(arguments[1], "host") != 0) flotilla_main();
    if (count == 3 && (strcmp(arguments[2], "--help") == 0 || strcmp(arguments[2], "-h") == 0)) {
        fputs(usage, stdout);
        return 0;
    }
    int type = 0;
    socklen_t size = sizeof type;
    if (count > 2 || getsockopt(parent, SOL_SOCKET, SO_TYPE, &type, &size) != 0 || type != SOCK_STREAM) {
        fputs(usage, stderr);
        return 2;
    }
    return host();
}
