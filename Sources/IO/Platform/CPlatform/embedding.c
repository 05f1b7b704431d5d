#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "CPlatform.h"

// The handler of a fork may neither allocate nor lock, so the set of descriptors is a fixed bitmap.
enum { word_count = (1 << 20) / 64 };
static _Atomic uint64_t private_descriptors[word_count];
static atomic_int is_embedded, is_fork;

static void enter_child(void) {
    atomic_store(&is_fork, 1);
    for (int word = 0; word < word_count; word++) {
        uint64_t bits = atomic_load(&private_descriptors[word]);
        if (bits != 0) atomic_store(&private_descriptors[word], 0);
        for (; bits != 0; bits &= bits - 1) close(word * 64 + __builtin_ctzll(bits));
    }
}

void flotilla_platform_embed(void) {
    if (atomic_exchange(&is_embedded, 1) == 0) pthread_atfork(NULL, NULL, enter_child);
}

static void end_fork(int status, void *unused) {
    (void)unused;
    if (!atomic_load(&is_fork)) return;
    fflush(NULL);
    _exit(status);
}

void flotilla_platform_end_forks_here(void) {
    static atomic_int is_registered;
    if (atomic_load(&is_embedded) && atomic_exchange(&is_registered, 1) == 0) on_exit(end_fork, NULL);
}

int flotilla_platform_is_embedded(void) { return atomic_load(&is_embedded); }

int flotilla_platform_is_fork(void) { return atomic_load(&is_fork); }

void flotilla_platform_close_in_forks(int descriptor, int closes) {
    if (descriptor < 0 || descriptor / 64 >= word_count) return;
    uint64_t bit = UINT64_C(1) << (descriptor % 64);
    if (closes) {
        atomic_fetch_or(&private_descriptors[descriptor / 64], bit);
    } else {
        atomic_fetch_and(&private_descriptors[descriptor / 64], ~bit);
    }
}
