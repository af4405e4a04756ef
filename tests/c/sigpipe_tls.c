/*
 * As sigpipe.c, with TLS. A connection breaks just before a thread of this program writes to it.
 * The write must give an error, and must not raise SIGPIPE. argv: a member's address, the directory
 * of a client's keys. */
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "check.h"

/* Closes the sending side of all connections to `port`; the library learns of it when it writes. */
static int break_connections(int port) {
  int broken = 0;
  for (int fd = 3; fd < 256; fd++) {
    struct sockaddr_in peer;
    socklen_t len = sizeof peer;
    if (getpeername(fd, (struct sockaddr *)&peer, &len) != 0 || peer.sin_family != AF_INET) continue;
    if (ntohs(peer.sin_port) == port && shutdown(fd, SHUT_WR) == 0) broken++;
  }
  return broken;
}

int main(int argc, char **argv) {
  CHECK(argc == 3);
  char *colon = strrchr(argv[1], ':');
  CHECK(colon);
  ring_bytes_t join = ring_text(argv[1]);
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_CLIENT;
  options.join = &join;
  options.n_join = 1;
  options.keys_dir = ring_text(argv[2]);
  ring_error_t err;
  memset(&err, 0, sizeof err);
  err.size = sizeof err;
  ring_node_t *node = NULL;
  if (ring_node_open(&options, NULL, &node, &err) != RING_OK) fprintf(stderr, "%s\n", err.text);
  CHECK(node);
  int broken = 0;
  while (broken < 50) {
    ring_op_t op = new_op(RING_OP_GET, 1, "key", NULL);
    ring_event_t done;
    /* If the connection is broken, the call is sent again on a new one. */
    CHECK_STATUS(ring_call(node, &op, &done, &err), RING_NOT_FOUND);
    ring_events_release(&done, 1);
    broken += break_connections(atoi(colon + 1));
  }
  ring_node_free(node);
  return 0;
}
