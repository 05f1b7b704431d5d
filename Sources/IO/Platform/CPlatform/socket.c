#define _GNU_SOURCE
#include <stddef.h>
#include <sys/socket.h>

#include "CPlatform.h"

int flotilla_socket(int family, int type, int protocol) { return socket(family, type | SOCK_CLOEXEC, protocol); }

int flotilla_accept(int listener) { return accept4(listener, NULL, NULL, SOCK_CLOEXEC); }
