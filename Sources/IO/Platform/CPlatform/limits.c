#define _GNU_SOURCE
#include <sched.h>
#include <stdatomic.h>
#include <sys/resource.h>

#include "guardian.h"

static _Atomic uint64_t original_file_limit;

uint64_t flotilla_raise_file_limit(void) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return 0;
    if (limit.rlim_cur == limit.rlim_max) return limit.rlim_cur;
    atomic_store(&original_file_limit, limit.rlim_cur);
    struct rlimit raised = {limit.rlim_max, limit.rlim_max};
    return setrlimit(RLIMIT_NOFILE, &raised) == 0 ? raised.rlim_cur : limit.rlim_cur;
}

uint64_t flotilla_original_file_limit(void) { return atomic_load(&original_file_limit); }

int flotilla_allowed_processors(void) {
    // One set holds 1,024 CPUs, and the call fails if the kernel's mask is larger.
    cpu_set_t sets[8];
    return sched_getaffinity(0, sizeof sets, sets) == 0 ? CPU_COUNT_S(sizeof sets, sets) : 0;
}
