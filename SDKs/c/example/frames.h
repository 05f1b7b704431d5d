// Sends and receives the frames of one handle, for a host with one thread. Copy and change it as you need.
#ifndef FRAMES_H
#define FRAMES_H

#include <flotilla.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

/// Bytes that need not end with a zero.
struct text {
    const char *bytes;
    size_t size;
};

/// A frame with its three parts. Members that you leave out are zero or empty.
struct frame {
    uint16_t kind, flags;
    uint32_t call, scope;
    uint64_t execution;
    struct text name, options, payload;
};

struct buffer {
    char *bytes;
    size_t size, capacity;
};

/// A handle with its two byte streams. Initialize it with `{.handle = flotilla_open()}`.
struct host {
    flotilla_handle handle;
    struct buffer sending, received;
    /// How much of `received` has been returned as frames.
    size_t taken;
};

static inline struct text text(const char *string) { return (struct text){string, strlen(string)}; }

static inline bool text_is(struct text text, const char *string) {
    return text.size == strlen(string) && memcmp(text.bytes, string, text.size) == 0;
}

static inline void buffer_reserve(struct buffer *buffer, size_t more) {
    if (buffer->capacity - buffer->size >= more) return;
    buffer->capacity = 2 * (buffer->size + more);
    buffer->bytes = realloc(buffer->bytes, buffer->capacity);
    if (buffer->bytes == NULL) abort();
}

static inline void buffer_append(struct buffer *buffer, struct text text) {
    if (text.size == 0) return;
    buffer_reserve(buffer, text.size);
    memcpy(buffer->bytes + buffer->size, text.bytes, text.size);
    buffer->size += text.size;
}

/// Queues a frame for the next exchange. This assumes a little-endian machine.
static inline void host_send(struct host *host, struct frame frame) {
    struct flotilla_frame header = {
        .size = (uint32_t)(sizeof header + frame.name.size + frame.options.size + frame.payload.size),
        .kind = frame.kind,
        .flags = frame.flags,
        .name_size = (uint32_t)frame.name.size,
        .options_size = (uint32_t)frame.options.size,
        .call = frame.call,
        .scope = frame.scope,
        .execution = frame.execution,
    };
    buffer_append(&host->sending, (struct text){(const char *)&header, sizeof header});
    buffer_append(&host->sending, frame.name);
    buffer_append(&host->sending, frame.options);
    buffer_append(&host->sending, frame.payload);
}

/// Takes the next frame if all of it has arrived. Its parts are valid until the next exchange.
static inline bool host_take(struct host *host, struct frame *frame) {
    struct flotilla_frame header;
    size_t available = host->received.size - host->taken;
    if (available < sizeof header) return false;
    const char *start = host->received.bytes + host->taken;
    // Frames are not aligned.
    memcpy(&header, start, sizeof header);
    if (available < header.size) return false;
    host->taken += header.size;
    const char *name = start + sizeof header, *options = name + header.name_size;
    const char *payload = options + header.options_size;
    *frame = (struct frame){
        .kind = header.kind,
        .flags = header.flags,
        .call = header.call,
        .scope = header.scope,
        .execution = header.execution,
        .name = {name, header.name_size},
        .options = {options, header.options_size},
        .payload = {payload, (size_t)(start + header.size - payload)},
    };
    return true;
}

/// Sends the queued frames and receives what is there, without blocking. Returns false once the handle has ended.
static inline bool host_exchange(struct host *host) {
    struct buffer *received = &host->received;
    if (host->taken > 0) memmove(received->bytes, received->bytes + host->taken, received->size -= host->taken);
    host->taken = 0;
    buffer_reserve(received, 64 << 10);
    int64_t count = flotilla_exchange(
        host->handle, host->sending.bytes, host->sending.size, received->bytes + received->size,
        received->capacity - received->size);
    if (count < 0) return false;
    host->sending.size = 0;
    received->size += (size_t)count;
    return true;
}

/// Exchanges until a frame arrives. Returns false once the handle has ended.
static inline bool host_receive(struct host *host, struct frame *frame) {
    while (!host_take(host, frame)) {
        if (host->sending.size == 0) flotilla_wait(host->handle, -1);
        if (!host_exchange(host)) return false;
    }
    return true;
}

static inline void host_close(struct host *host) {
    flotilla_close(host->handle);
    free(host->sending.bytes);
    free(host->received.bytes);
}

#endif
