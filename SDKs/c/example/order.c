// A node with one workflow: charge, sleep for a second, wait for approval, ship. It keeps its data in ./data.
// Kill it at any point and start it again: the order continues, and recorded steps do not run again.
#include <stdio.h>

#include "frames.h"

// MARK: The workflow

/// The workflow's calls, in order. The function has no variables, so the number of a call is all of its state.
enum { charge = 1, cool_off, approval, ship };

/// Returns what the workflow function does after an event: its next call, or its end.
static struct frame order_after(struct frame event) {
    // A replay has the same events, so this must depend on nothing else.
    if (event.kind == FLOTILLA_FRAME_BEGIN) {
        return (struct frame){
            .kind = FLOTILLA_FRAME_STEP,
            .call = charge,
            .name = text("charge"),
            .options = text("{\"retry\": {\"attempts\": 5}}"),
        };
    }
    if (event.kind == FLOTILLA_FRAME_FAILURE) {
        return (struct frame){
            .kind = FLOTILLA_FRAME_THROW,
            .flags = FLOTILLA_FLAG_UNCHANGED,
            .scope = event.call,
            .payload = event.payload,
        };
    }
    switch (event.call) {
    case charge:
        return (struct frame){
            .kind = FLOTILLA_FRAME_SLEEP,
            .call = cool_off,
            .name = text("sleep"),
            .options = text("{\"duration\": \"1s\"}"),
        };
    case cool_off:
        return (struct frame){.kind = FLOTILLA_FRAME_RECEIVE, .call = approval, .name = text("approval")};
    case approval:
        if (text_is(event.payload, "true"))
            return (struct frame){.kind = FLOTILLA_FRAME_STEP, .call = ship, .name = text("ship")};
        return (struct frame){.kind = FLOTILLA_FRAME_EXIT, .payload = text("\"declined\"")};
    default:
        return (struct frame){.kind = FLOTILLA_FRAME_EXIT, .payload = event.payload};
    }
}

/// Runs a step and returns its result as JSON. A slow step belongs on another thread: you may answer at any time.
static struct text run_step(uint32_t step, struct text idempotency_key) {
    printf("%s, with the key %.*s\n", step == charge ? "charging" : "shipping", (int)idempotency_key.size,
           idempotency_key.bytes);
    return text(step == charge ? "\"receipt-1\"" : "\"shipped\"");
}

// MARK: The client

/// Requests of the HTTP API. Each is sent when the one before it has been answered.
static const struct {
    const char *target, *body;
} requests[] = {
    {"POST /v1/workflows", "{\"type\": \"order\", \"id\": \"order-17\", \"input\": null}"},
    {"POST /v1/workflows/order-17/signals/approval", "{\"value\": true, \"sender\": \"example\", \"number\": 1}"},
    {"GET /v1/workflows/order-17/result?wait=30s", ""},
};
enum { request_count = sizeof requests / sizeof *requests };

static struct frame request(uint32_t number) {
    return (struct frame){
        .kind = FLOTILLA_FRAME_REQUEST,
        .call = number,
        .name = text(requests[number - 1].target),
        .payload = text(requests[number - 1].body),
    };
}

// MARK: The host

int main(void) {
    setvbuf(stdout, NULL, _IOLBF, 0);
    struct host host = {.handle = flotilla_open()};
    const char *hello = "{\"protocol\": 1, \"role\": \"node\", \"exclusive\": true, \"logLevel\": \"warning\","
                        " \"settings\": {\"data\": \"data\"}, \"workflows\": [{\"name\": \"order\", \"version\": 1}]}";
    host_send(&host, (struct frame){.kind = FLOTILLA_FRAME_HELLO, .options = text(hello)});

    bool succeeded = false;
    struct frame frame;
    while (host_receive(&host, &frame)) {
        switch (frame.kind) {
        case FLOTILLA_FRAME_BEGIN:
        case FLOTILLA_FRAME_VALUE:
        case FLOTILLA_FRAME_FAILURE: {
            struct frame next = order_after(frame);
            next.execution = frame.execution;
            host_send(&host, next);
            break;
        }
        case FLOTILLA_FRAME_TURN:
            host_send(&host, (struct frame){.kind = FLOTILLA_FRAME_IDLE, .execution = frame.execution});
            break;
        case FLOTILLA_FRAME_ATTEMPT: {
            struct text result = run_step(frame.scope, frame.name);
            host_send(&host, (struct frame){.kind = FLOTILLA_FRAME_DONE, .call = frame.call, .payload = result});
            break;
        }
        case FLOTILLA_FRAME_READY:
            host_send(&host, request(1));
            break;
        case FLOTILLA_FRAME_RESPONSE:
            if (frame.call < request_count) {
                host_send(&host, request(frame.call + 1));
                break;
            }
            printf("%.*s", (int)frame.payload.size, frame.payload.bytes);
            succeeded = frame.scope == 200;
            host_send(&host, (struct frame){.kind = FLOTILLA_FRAME_STOP});
            break;
        case FLOTILLA_FRAME_REFUSAL:
            fprintf(stderr, "%.*s\n", (int)frame.payload.size, frame.payload.bytes);
            host_send(&host, (struct frame){.kind = FLOTILLA_FRAME_STOP});
            break;
        case FLOTILLA_FRAME_LOG:
        case FLOTILLA_FRAME_CLOSED:
            if (frame.payload.size > 0) fprintf(stderr, "%.*s\n", (int)frame.payload.size, frame.payload.bytes);
            break;
        }
    }
    host_close(&host);
    return succeeded ? EXIT_SUCCESS : EXIT_FAILURE;
}
