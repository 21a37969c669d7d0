/* A preloaded library that gives a process the `net.core.rmem_max` of a stock kernel, which a namespace cannot set. */
#define _GNU_SOURCE
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

static const int RMEM_MAX = 208 * 1024;

int setsockopt(int socket, int level, int option, const void *value, socklen_t size) {
    if (level == SOL_SOCKET && option == SO_RCVBUF && *(const int *)value > RMEM_MAX) {
        value = &RMEM_MAX;
    }
    return syscall(SYS_setsockopt, socket, level, option, value, size);
}
