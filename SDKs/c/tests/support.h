// What the tests of the host's process share: a node with the workflow `echo`, whose one step returns 42.
#include <arpa/inet.h>
#include <dirent.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "../example/frames.h"

#define EXPECT(condition) \
    ((condition) ? (void)0 : (fprintf(stderr, "%s:%d: expected %s\n", __FILE__, __LINE__, #condition), _exit(1)))

/// Polls for a state that no event announces.
#define EVENTUALLY(condition) \
    for (int tries = 0; !(condition); usleep(10000)) EXPECT(++tries < 3000 || (condition))

struct node {
    struct host host;
    int listen_port, http_port;
    /// Exchanges one byte at a time in each direction.
    bool trickles;
};

static bool contains(struct text text, const char *part) { return memmem(text.bytes, text.size, part, strlen(part)); }

/// Counts the threads or the descriptors of this process: `kind` is "task" or "fd".
static int count_own(const char *kind) {
    char path[32];
    snprintf(path, sizeof path, "/proc/self/%s", kind);
    DIR *folder = opendir(path);
    int count = 0;
    for (struct dirent *entry; (entry = readdir(folder));) count += entry->d_name[0] != '.';
    closedir(folder);
    return count;
}

static struct frame receive(struct node *node) {
    struct host *host = &node->host;
    struct frame frame;
    if (!node->trickles) {
        EXPECT(host_receive(host, &frame));
        return frame;
    }
    size_t sent = 0;
    while (sent < host->sending.size || !host_take(host, &frame)) {
        size_t size = sent < host->sending.size;
        if (size == 0) flotilla_wait(host->handle, -1);
        char byte;
        int64_t count = flotilla_exchange(host->handle, host->sending.bytes + sent, size, &byte, 1);
        EXPECT(count == 0 || count == 1);
        sent += size;
        buffer_append(&host->received, (struct text){&byte, (size_t)count});
    }
    host->sending.size = 0;
    return frame;
}

/// Runs workflows until a frame of that kind arrives.
static struct frame serve_until(struct node *node, uint16_t kind) {
    while (true) {
        struct frame frame = receive(node), answer = {.execution = frame.execution};
        if (frame.kind == kind) return frame;
        switch (frame.kind) {
        case FLOTILLA_FRAME_BEGIN:
            answer.kind = FLOTILLA_FRAME_STEP, answer.call = 1, answer.name = text("step");
            break;
        case FLOTILLA_FRAME_VALUE:
            answer.kind = FLOTILLA_FRAME_EXIT, answer.payload = frame.payload;
            break;
        case FLOTILLA_FRAME_TURN:
            answer.kind = FLOTILLA_FRAME_IDLE;
            break;
        case FLOTILLA_FRAME_ATTEMPT:
            answer = (struct frame){.kind = FLOTILLA_FRAME_DONE, .call = frame.call, .payload = text("42")};
            break;
        case FLOTILLA_FRAME_CLOSED:
        case FLOTILLA_FRAME_REFUSAL:
            fprintf(stderr, "unexpected frame %d: %.*s\n", frame.kind, (int)frame.payload.size, frame.payload.bytes);
            _exit(1);
        default:
            continue;
        }
        host_send(&node->host, answer);
    }
}

static void send_hello(struct node *node, const char *members) {
    char hello[512];
    snprintf(hello, sizeof hello, "{\"protocol\":1,\"workflows\":[{\"name\":\"echo\",\"version\":1}],%s}", members);
    node->host = (struct host){.handle = flotilla_open()};
    EXPECT(node->host.handle > 0);
    host_send(&node->host, (struct frame){.kind = FLOTILLA_FRAME_HELLO, .options = text(hello)});
}

static int port_after(struct text options, const char *prefix) {
    const char *found = memmem(options.bytes, options.size, prefix, strlen(prefix));
    EXPECT(found != NULL);
    return atoi(found + strlen(prefix));
}

/// Starts a node in ./data on its ports, or on free ones where they are 0.
static void start(struct node *node) {
    char members[256];
    snprintf(members, sizeof members,
             "\"role\":\"node\",\"exclusive\":true,"
             "\"settings\":{\"data\":\"data\",\"listen\":\"127.0.0.1:%d\",\"http\":\"127.0.0.1:%d\"}",
             node->listen_port, node->http_port);
    send_hello(node, members);
    struct frame ready = serve_until(node, FLOTILLA_FRAME_READY);
    node->listen_port = port_after(ready.options, "\"listen\":\"127.0.0.1:");
    node->http_port = port_after(ready.options, "\"http\":\"127.0.0.1:");
}

static struct text request(struct node *node, const char *target, const char *body) {
    struct frame frame = {.kind = FLOTILLA_FRAME_REQUEST, .call = 1, .name = text(target), .payload = text(body)};
    host_send(&node->host, frame);
    return serve_until(node, FLOTILLA_FRAME_RESPONSE).payload;
}

static void run_workflow(struct node *node) {
    static int number;
    char body[128], target[128];
    snprintf(body, sizeof body, "{\"type\":\"echo\",\"id\":\"%d-%d\",\"input\":null}", getpid(), ++number);
    snprintf(target, sizeof target, "GET /v1/workflows/%d-%d/result?wait=30s", getpid(), number);
    request(node, "POST /v1/workflows", body);
    EXPECT(contains(request(node, target, ""), "\"output\":42"));
}

static void stop(struct node *node) {
    host_send(&node->host, (struct frame){.kind = FLOTILLA_FRAME_STOP});
    EXPECT(serve_until(node, FLOTILLA_FRAME_CLOSED).payload.size == 0);
    host_close(&node->host);
}

/// Returns a connected socket, or -1.
static int connect_to(int port) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int connection = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(connection, (struct sockaddr *)&address, sizeof address) == 0) return connection;
    close(connection);
    return -1;
}
