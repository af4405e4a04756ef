/* An application that is a member. It runs with the library of any release, and finalizes the
 * upgrade when it receives SIGINT. Only a shared member may have an empty address.
 *
 *   embedded NAME IP:PORT DIRECTORY [shared|previous-format [NAME=IP:PORT]...]
 *
 * The variable FORMAT_9 has the effect of `previous-format` on any kind of member.
 */
#include <libring.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MEMBERS_MAX = 3 };

static int fail(const ring_error_t *err) {
  fprintf(stderr, "%s\n", err->text);
  return 1;
}

int main(int argc, char **argv) {
  if (argc < 4 || argc > 5 + MEMBERS_MAX) return 2;
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  sigprocmask(SIG_BLOCK, &signals, NULL);

  ring_options_t options = {.size = sizeof options, .shards = 4};
  options.name = ring_text(argv[1]);
  options.listen = ring_text(argv[2]);
  options.data_dir = ring_text(argv[3]);
  /* A replacement would hide that the member cannot open its files. */
  const uint32_t shared = RING_SHARED_MEMBER | RING_NO_REPLACE_IF_DAMAGED;
  if (argc > 4) options.flags = strcmp(argv[4], "shared") == 0 ? shared : RING_PREVIOUS_FORMAT;
  if (getenv("FORMAT_9")) options.flags |= RING_PREVIOUS_FORMAT;
  ring_bytes_t members[MEMBERS_MAX];
  options.members = members;
  for (int i = 5; i < argc; i++) members[options.n_members++] = ring_text(argv[i]);
  ring_node_t *node;
  ring_error_t err = {.size = sizeof err};
  if (libring_open(&options, &node, &err)) return fail(&err);
  fprintf(stderr, "open with %s\n", ring_version());

  int received;
  while (sigwait(&signals, &received) == 0 && received == SIGINT) {
    ring_op_t op = ring_op(RING_OP_FINALIZE_UPGRADE);
    op.limit = 12;
    ring_event_t done;
    if (ring_call(node, &op, &done, &err)) return fail(&err);
    ring_events_release(&done, 1);
    fputs("finalized\n", stderr);
  }
  libring_close(node);
  return 0;
}
