/* The C driver of the suite that all languages share: see tests/conformance/README.md.
 *
 * Usage: conform blocking|loop|sans-io
 *
 * Each call constructs operations of libring.h and reports their results. The argument selects the
 * runner, which decides how operations run: see conform_runner.h. */
#include <arpa/inet.h>
#include <ctype.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdarg.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "check.h"
#include "sans_datagram.h"
#include "libring.h"

/* Each part uses only those before it. */
#include "conform_protocol.h"
#include "conform_json.h"
#include "conform_runner.h"
#include "conform_loop.h"
#include "conform_blocking.h"
#include "conform_host.h"
#include "conform_sans_io.h"
#include "conform_cluster.h"
#include "conform_stream.h"
#include "conform_request.h"
#include "conform_keys.h"
#include "conform_semaphore.h"
#include "conform_topic.h"
#include "conform_job.h"
#include "conform_taken.h"
#include "conform_transaction.h"
#include "conform_backup.h"

static const runner_t *const RUNNERS[] = {&BLOCKING_RUNNER, &LOOP_RUNNER, &SANS_IO_RUNNER};

static const call_t *const AREAS[] = {
    CLUSTER_CALLS, STREAM_CALLS, REQUEST_CALLS, KEY_CALLS,         SEMAPHORE_CALLS,
    TOPIC_CALLS,   JOB_CALLS,    TAKEN_CALLS,   TRANSACTION_CALLS, BACKUP_CALLS,
};

static void list_calls(void) {
  for (size_t k = 0; k < COUNT(AREAS); k++)
    for (const call_t *call = AREAS[k]; call->name; call++)
      if (call->spelling) put_text(call->name, call->spelling);
}

static const call_t *current_call(void) {
  for (size_t k = 0; k < COUNT(AREAS); k++)
    for (const call_t *call = AREAS[k]; call->name; call++)
      if (is_call(call->name)) return call;
  fprintf(stderr, "no such call: %s\n", call_name);
  exit(1);
}

/* Returns the node that the call names, or an unused one for `open`. */
static node_t *current_node(void) {
  for (size_t k = 0; k < node_count; k++)
    if (has_value("on", nodes[k].name)) return &nodes[k];
  CHECK(is_call("open") && node_count < COUNT(nodes));
  return &nodes[node_count++];
}

int main(int argc, char **argv) {
  for (size_t k = 0; k < COUNT(RUNNERS); k++)
    if (argc == 2 && equal(argv[1], RUNNERS[k]->name)) runner = RUNNERS[k];
  if (!runner) {
    fprintf(stderr, "usage: conform blocking|loop|sans-io\n");
    return 2;
  }
  while (read_call()) {
    if (is_call("calls")) list_calls();
    else current_call()->make(current_node());
    free_call_results();
    send_response();
    if (runner->await_input) runner->await_input();
  }
  free_leases();
  free_takes();
  for (size_t k = 0; k < node_count; k++) free_node(&nodes[k]);
  ring_cq_free(stream_queue);
  return 0;
}
