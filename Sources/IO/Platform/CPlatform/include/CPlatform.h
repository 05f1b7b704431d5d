// Linux calls that Swift's Glibc module does not provide.
#ifndef CPLATFORM_H
#define CPLATFORM_H

#include <sys/eventfd.h>

/// socket(2) with close-on-exec set atomically.
int flotilla_socket(int family, int type, int protocol);

#endif
