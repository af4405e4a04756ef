/*
 * A preloaded library that blocks a process's syncs while the file `hang-sync` exists in the
 * directory RING_HANG_DIR, and its positioned reads while `hang-read` does.
 */

#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void hang(const char *call) {
    const char *dir = getenv("RING_HANG_DIR");
    char path[PATH_MAX];
    if (!dir || snprintf(path, sizeof path, "%s/hang-%s", dir, call) >= PATH_MAX) {
        abort();
    }
    while (access(path, F_OK) == 0) {
        usleep(50000);
    }
}

int fsync(int fd) {
    hang("sync");
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    hang("sync");
    return (int)syscall(SYS_fdatasync, fd);
}

ssize_t pread64(int fd, void *bytes, size_t len, off64_t offset) {
    hang("read");
    return syscall(SYS_pread64, fd, bytes, len, offset);
}
