/* An application that is a cluster of one. It runs with the library of either release, and
 * finalizes the upgrade when it receives SIGINT.
 *
 *   embedded NAME IP:PORT DIRECTORY
 */
#include <libring.h>
#include <signal.h>
#include <stdio.h>

static int fail(const ring_error_t *err) {
  fprintf(stderr, "%s\n", err->text);
  return 1;
}

int main(int argc, char **argv) {
  if (argc != 4) return 2;
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  sigprocmask(SIG_BLOCK, &signals, NULL);

  ring_options_t options = {.size = sizeof options, .shards = 4};
  options.name = ring_text(argv[1]);
  options.listen = ring_text(argv[2]);
  options.data_dir = ring_text(argv[3]);
  ring_node_t *node;
  ring_error_t err = {.size = sizeof err};
  if (libring_open(&options, &node, &err)) return fail(&err);
  fputs("open\n", stderr);

  int received;
  while (sigwait(&signals, &received) == 0 && received == SIGINT) {
    ring_op_t op = ring_op(RING_OP_FINALIZE_UPGRADE);
    op.limit = 9;
    ring_event_t done;
    if (ring_call(node, &op, &done, &err)) return fail(&err);
    ring_events_release(&done, 1);
    fputs("finalized\n", stderr);
  }
  libring_close(node);
  return 0;
}
