// An audit hook for CPython. One that is written in Python runs for every `id()` of the whole program.
#include <string.h>

#include "../../SDKs/c/flotilla.h"

int flotilla_filter_audit_event(const char *event, void *arguments, void *data) {
    // By far the most frequent event.
    if (strcmp(event, "builtins.id") == 0) return 0;
    const flotilla_audit_filter *filter = data;
    for (const char *const *name = filter->events; *name != NULL; name++) {
        if (**name != *event || strcmp(*name, event) != 0) continue;
        // Hooks belong to the process, and objects to one interpreter.
        if (filter->current_interpreter() != filter->interpreter) return 0;
        void *result = filter->call_function(filter->function, "sO", event, arguments);
        if (result == NULL) return -1;
        filter->release(result);
        return 0;
    }
    return 0;
}
