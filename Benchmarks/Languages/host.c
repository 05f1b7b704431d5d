// The least that a host can do for the workflow `benchmark_steps`, which shows the cost of the C ABI itself.
//
//   host node run --NAME[=VALUE]...
#define _GNU_SOURCE
#include <stdio.h>

#include "../../SDKs/c/example/frames.h"

/// The executions that are open. There are few enough for a linear search.
static struct execution {
    uint64_t number;
    uint32_t steps;
} *executions;
static size_t execution_count;

static struct execution *find(uint64_t number) {
    for (size_t index = 0; index < execution_count; index++)
        if (executions[index].number == number) return &executions[index];
    return NULL;
}

static void begin(struct frame frame) {
    executions = realloc(executions, (execution_count + 1) * sizeof *executions);
    // The input is {"steps":N}, in canonical form.
    const char *colon = memchr(frame.payload.bytes, ':', frame.payload.size);
    executions[execution_count++] = (struct execution){frame.execution, colon ? (uint32_t)atol(colon + 1) : 0};
}

/// The result is valid until the next call.
static struct text decimal(uint32_t value) {
    static char digits[16];
    return (struct text){digits, (size_t)sprintf(digits, "%u", value)};
}

static void send_hello(struct host *host, char **settings) {
    struct buffer hello = {0};
    buffer_append(&hello, text("{\"protocol\":1,\"role\":\"node\","
                               "\"workflows\":[{\"name\":\"benchmark_steps\",\"version\":1}],\"settings\":{"));
    for (; *settings != NULL; settings++) {
        char *value = *settings + 2, *name = strsep(&value, "="), *member;
        if ((value ? asprintf(&member, "\"%s\":\"%s\"", name, value) : asprintf(&member, "\"%s\":true", name)) < 0) abort();
        buffer_append(&hello, text(member));
        buffer_append(&hello, text(settings[1] ? "," : "}}"));
        free(member);
    }
    host_send(host, (struct frame){.kind = FLOTILLA_FRAME_HELLO, .options = {hello.bytes, hello.size}});
    free(hello.bytes);
}

int main(int count, char **arguments) {
    if (count < 4) {
        fputs("usage: host node run --NAME[=VALUE]...\n", stderr);
        return 2;
    }
    struct host host = {.handle = flotilla_open()};
    send_hello(&host, arguments + 3);
    for (struct frame frame; host_receive(&host, &frame);) {
        struct frame answer = {.execution = frame.execution};
        struct execution *execution;
        switch (frame.kind) {
        case FLOTILLA_FRAME_BEGIN:
            begin(frame);
            // fall through
        case FLOTILLA_FRAME_VALUE:
            execution = find(frame.execution);
            if (frame.call < execution->steps) {
                answer.kind = FLOTILLA_FRAME_STEP, answer.call = frame.call + 1, answer.name = text("step");
            } else {
                answer.kind = FLOTILLA_FRAME_EXIT, answer.payload = decimal(execution->steps);
            }
            break;
        case FLOTILLA_FRAME_FAILURE:
            answer.kind = FLOTILLA_FRAME_THROW, answer.flags = FLOTILLA_FLAG_UNCHANGED;
            answer.scope = frame.call, answer.payload = frame.payload;
            break;
        case FLOTILLA_FRAME_TURN:
            answer.kind = FLOTILLA_FRAME_IDLE;
            break;
        case FLOTILLA_FRAME_ATTEMPT:
            answer = (struct frame){.kind = FLOTILLA_FRAME_DONE, .call = frame.call, .payload = decimal(frame.scope - 1)};
            break;
        case FLOTILLA_FRAME_OVER:
            if ((execution = find(frame.execution))) *execution = executions[--execution_count];
            continue;
        case FLOTILLA_FRAME_LOG:
        case FLOTILLA_FRAME_CLOSED:
            fprintf(stderr, "%.*s\n", (int)frame.payload.size, frame.payload.bytes);
            continue;
        default:
            continue;
        }
        host_send(&host, answer);
    }
    host_close(&host);
    return 1;
}
