/*
 * A preloaded library under which one byte of one file is unreadable: each `read` that includes it
 * fails with EIO. RING_BAD_INODE names the file, and RING_BAD_OFFSET the byte.
 */

#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t read(int fd, void *bytes, size_t len) {
    struct stat file;
    if (fstat(fd, &file) == 0 && S_ISREG(file.st_mode) &&
        file.st_ino == strtoull(getenv("RING_BAD_INODE"), NULL, 10)) {
        off_t ahead = atoll(getenv("RING_BAD_OFFSET")) - lseek(fd, 0, SEEK_CUR);
        if (ahead >= 0 && (size_t)ahead < len) {
            errno = EIO;
            return -1;
        }
    }
    return syscall(SYS_read, fd, bytes, len);
}
