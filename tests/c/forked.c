/*
 * A forked child holds neither the directory nor the ports of a node, so the parent can
 * free the node and open another one there. argv: a directory, an address. */
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

static ring_node_t *open_there(char **argv) {
  ring_options_t options;
  ring_error_t err;
  ring_node_t *node = NULL;
  memset(&err, 0, sizeof err);
  err.size = sizeof err;
  ring_options_init(&options, sizeof options);
  options.shards = 4;
  options.data_dir = ring_text(argv[1]);
  options.listen = ring_text(argv[2]);
  if (ring_node_open(&options, NULL, &node, &err) != RING_OK) {
    fprintf(stderr, "%s: %s\n", ring_status_name(err.code), err.text);
    exit(1);
  }
  return node;
}

int main(int argc, char **argv) {
  CHECK(argc == 3);
  ring_node_t *node = open_there(argv);
  pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    alarm(600); /* the child exits even if the parent fails */
    for (;;) pause();
  }
  for (int round = 0; round < 2; round++) {
    ring_node_free(node);
    node = open_there(argv);
  }
  close_all(node, new_queue());
  int status = 0;
  CHECK(kill(child, SIGKILL) == 0 && waitpid(child, &status, 0) == child && WIFSIGNALED(status));
  return 0;
}
