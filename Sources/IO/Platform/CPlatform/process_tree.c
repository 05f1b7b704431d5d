#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "CPlatform.h"

static void append(int **list, int *count, int pid) {
    int *longer = realloc(*list, (size_t)(*count + 1) * sizeof pid);
    if (!longer) return;
    longer[(*count)++] = pid;
    *list = longer;
}

int flotilla_process_tree(int root, int **list) {
    *list = NULL;
    // The /proc of another PID namespace would list unrelated processes.
    char own[16] = {0};
    if (readlink("/proc/self", own, sizeof own - 1) < 0 || atoi(own) != getpid()) return 0;
    int count = 0;
    append(list, &count, root);
    for (int next = 0; next < count; next++) {
        char path[64];
        snprintf(path, sizeof path, "/proc/%d/task", (*list)[next]);
        DIR *threads = opendir(path);
        if (!threads) continue;
        // Each thread lists only the children that it started itself.
        for (struct dirent *thread; (thread = readdir(threads));) {
            if (thread->d_name[0] == '.') continue;
            snprintf(path, sizeof path, "/proc/%d/task/%d/children", (*list)[next], atoi(thread->d_name));
            FILE *children = fopen(path, "re");
            if (!children) continue;
            for (int child; fscanf(children, "%d", &child) == 1;) append(list, &count, child);
            fclose(children);
        }
        closedir(threads);
    }
    return count;
}
