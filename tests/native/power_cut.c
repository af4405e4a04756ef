/*
 * Simulates a power cut. `power_cut DIRECTORY...` shuts down the file system of each directory at
 * once, without writeback. Unsynced data is lost, and every later operation except unmounting
 * fails. */

#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/ioctl.h>

/* FS_IOC_SHUTDOWN of the kernel, which older headers do not name; ext4, xfs and f2fs know it. */
#define SHUTDOWN _IOR('X', 125, uint32_t)
/* The shutdown flag that also discards the unwritten journal. */
#define NO_LOG_FLUSH 2

int main(int count, char **names) {
    enum { MOST = 16 };
    int disks[MOST];
    if (count < 2 || count > MOST) {
        fprintf(stderr, "power_cut: name 1 to %d directories\n", MOST - 1);
        return 2;
    }
    for (int k = 1; k < count; k++) {
        disks[k] = open(names[k], O_RDONLY | O_DIRECTORY);
        if (disks[k] < 0) {
            perror(names[k]);
            return 1;
        }
    }
    /* All directories are already open, so the shutdown calls follow each other directly. */
    for (int k = 1; k < count; k++) {
        uint32_t how = NO_LOG_FLUSH;
        if (ioctl(disks[k], SHUTDOWN, &how) != 0) {
            perror(names[k]);
            return 1;
        }
    }
    return 0;
}
