#include <sys/socket.h>

#include "CPlatform.h"

int flotilla_socket(int family, int type, int protocol) { return socket(family, type | SOCK_CLOEXEC, protocol); }
