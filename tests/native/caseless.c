/*
 * A preloaded library under which `REPLACED` and `replaced` are one name, as on a file system that
 * ignores case. A path with either leads to the entry that exists.
 */

#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Returns `path`, or a copy in `buffer` with the spelling of the existing entry. */
static const char *resolve(const char *path, char buffer[PATH_MAX]) {
    static const char *const spellings[] = {"/REPLACED", "/replaced"};
    const size_t len = strlen(spellings[0]);
    const char *name = strcasestr(path, spellings[0]);
    if (!name || (name[len] != '/' && name[len] != '\0')) return path;
    for (int k = 0; k < 2; k++) {
        int end = snprintf(buffer, PATH_MAX, "%.*s%s", (int)(name - path), path, spellings[k]);
        if (end < PATH_MAX && syscall(SYS_faccessat, AT_FDCWD, buffer, F_OK) == 0) {
            snprintf(buffer + end, PATH_MAX - end, "%s", name + len);
            return buffer;
        }
    }
    return path;
}

#define RESOLVED(path) resolve(path, (char[PATH_MAX]){0})

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = flags & O_CREAT ? va_arg(rest, int) : 0;
    va_end(rest);
    return syscall(SYS_openat, AT_FDCWD, RESOLVED(path), flags, mode);
}

int statx(int dir, const char *path, int flags, unsigned mask, struct statx *found) {
    /* Rust probes for this call with a null path, which the header declares impossible. */
    const char *volatile given = path;
    return syscall(SYS_statx, dir, given ? RESOLVED(given) : NULL, flags, mask, found);
}

int mkdir(const char *path, mode_t mode) {
    return syscall(SYS_mkdirat, AT_FDCWD, RESOLVED(path), mode);
}

int rename(const char *from, const char *to) {
    return syscall(SYS_renameat2, AT_FDCWD, RESOLVED(from), AT_FDCWD, RESOLVED(to), 0);
}
