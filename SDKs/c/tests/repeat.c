// Runs the example a number of times in one process, each time with new data.
#define _GNU_SOURCE
#include <unistd.h>

#define main example
#include "../example/order.c"
#undef main

int main(int count, char **arguments) {
    for (int left = count > 1 ? atoi(arguments[1]) : 1; left > 0; left--) {
        char folder[] = "run-XXXXXX";
        if (mkdtemp(folder) == NULL || chdir(folder) != 0 || example() != EXIT_SUCCESS) abort();
    }
    return EXIT_SUCCESS;
}
