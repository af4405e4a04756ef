/* The system calls that differ between platforms. -DRING_PORTABLE selects those of macOS. */
#include "addon.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#if defined(__linux__) && !defined(RING_PORTABLE)

bool make_pair(int ends[2]) {
  return socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) == 0;
}

#else

static bool set_flags(int end) {
  return fcntl(end, F_SETFD, FD_CLOEXEC) == 0 && fcntl(end, F_SETFL, O_NONBLOCK) == 0;
}

bool make_pair(int ends[2]) {
  if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0) return false;
  if (set_flags(ends[0]) && set_flags(ends[1])) return true;
  close(ends[0]);
  close(ends[1]);
  return false;
}

#endif
