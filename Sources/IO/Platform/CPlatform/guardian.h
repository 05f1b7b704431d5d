// What a guardian shares with the server that forks it.
#include "CPlatform.h"

/// The descriptors of a request, in order. The working directory is missing if the supervisor cannot open it.
enum { request_input, request_output, request_errors, request_control, request_directory, request_count };

/// The first bytes on a control socket. The arguments and then the variables follow, each terminated by NUL.
struct program_header {
    flotilla_orders orders;
    uint32_t arguments, variables;
    uint64_t bytes;
    /// The program's soft limit of open files, or 0 to inherit it.
    uint64_t file_limit;
};

/// The soft limit before `flotilla_raise_file_limit`, or 0 if it was not raised.
uint64_t flotilla_original_file_limit(void);

void flotilla_guardian_send(int control, flotilla_event event, int value);

/// Runs one program, and exits when its last descendant has exited. All signals must be blocked.
_Noreturn void flotilla_guardian_run(const int *descriptors);
