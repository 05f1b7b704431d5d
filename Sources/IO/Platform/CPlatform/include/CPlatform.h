// Linux calls that Swift cannot make. docs/internals/platform.md describes the guardian.
#ifndef CPLATFORM_H
#define CPLATFORM_H

#include <stdint.h>
#include <sys/eventfd.h>

/// socket(2) with close-on-exec set atomically.
int flotilla_socket(int family, int type, int protocol);

/// accept(2) with close-on-exec set atomically.
int flotilla_accept(int listener);

/// Raises the soft limit of open files to the hard limit. Programs still get the original limit.
/// - Returns: the new limit, or 0 if it is unknown.
uint64_t flotilla_raise_file_limit(void);

/// The number of CPUs in the affinity mask, which a cpuset restricts too; 0 if it is unknown.
int flotilla_allowed_processors(void);

/// Declares that this process belongs to a program in another language. See `Embedding`.
void flotilla_platform_embed(void);
int flotilla_platform_is_embedded(void);

/// Whether this process was forked from one that had called `flotilla_platform_embed`.
int flotilla_platform_is_fork(void);

/// Makes the `exit` of such a fork skip the handlers and static destructors that are registered so far. Only the first call counts.
void flotilla_platform_end_forks_here(void);

/// Sets whether such a fork closes a descriptor. Clear it before the descriptor is closed.
void flotilla_platform_close_in_forks(int descriptor, int closes);

/// Lists `root` and its descendants, parents first. The caller frees `*list`.
/// - Returns: the length of the list, which is 0 if /proc is unusable.
int flotilla_process_tree(int root, int **list);

/// When a guardian stops its program. Times are nanoseconds of CLOCK_BOOTTIME, and INT64_MAX means never.
typedef struct {
    /// When the tree gets SIGTERM; 0 means now.
    int64_t stop_at;
    /// When the tree gets SIGKILL at the latest.
    int64_t kill_at;
    /// The time from SIGTERM to SIGKILL.
    int64_t grace;
    /// Replaces `grace` if the supervisor dies.
    int64_t orphan_grace;
    /// The time from a successful exit of the program to the SIGTERM for its descendants.
    int64_t linger;
} flotilla_orders;

typedef enum __attribute__((enum_extensibility(closed))) {
    /// The value is the program's process ID.
    flotilla_event_started,
    /// The program could not be started. The value is the error number.
    flotilla_event_failed,
    /// The grace period has begun. The value is 1 if the cause is a `stop_at` other than 0.
    flotilla_event_stopping,
    /// The program's first process has exited. The value is its wait status.
    flotilla_event_exited,
} flotilla_event;

typedef struct {
    flotilla_event event;
    int value;
    /// The guardian's process ID.
    int guardian;
} flotilla_report;

/// Starts a program under a new guardian. `streams` become its standard input, output and error. `path` is its
/// working directory, or NULL for this process's own.
/// - Returns: a socket that carries reports and ends when the whole tree has exited, or a negated error number. Closing
///   the socket stops the program.
int flotilla_guardian_start(
    char *const *arguments, char *const *environment, const char *path, const int *streams, flotilla_orders orders);

/// Replaces a guardian's orders. Never blocks.
void flotilla_guardian_order(int control, flotilla_orders orders);

/// Waits for the next report.
/// - Returns: 0 if the guardian has exited.
int flotilla_guardian_report(int control, flotilla_report *report);

#endif
