/* If opening a node is cancelled, its port and its directory are freed. Arguments: a directory, an
 * address. */
#include "check.h"

static void *cancel_when_it_waits(void *cq) {
  while (next_event(cq, NULL, 0).kind != RING_EV_GATHERING) continue;
  CHECK_STATUS(ring_node_cancel_open(cq), RING_OK);
  return NULL;
}

/* Runs an operation, and returns the field `a` of its completion event. */
static uint64_t ask(ring_node_t *node, uint16_t code, uint64_t target, ring_status_t expected) {
  ring_op_t op = ring_op(code);
  ring_event_t done;
  op.target = target;
  CHECK_STATUS(ring_call(node, &op, &done, NULL), expected);
  ring_events_release(&done, 1);
  return done.a;
}

/* A member of a cluster of one becomes ready, and is neither ready nor live once it is closed. */
static void check_health(ring_node_t *node) {
  ring_error_t error = {.size = sizeof error};
  CHECK_STATUS(ring_node_liveness(node, NULL), RING_OK);
  while (ring_node_readiness(node, &error) != RING_OK) {
    CHECK(error.code == RING_AGAIN && error.detail >= RING_UNREADY_STARTING);
    CHECK(error.detail <= RING_UNREADY_CATCHING_UP);
    ask(node, RING_OP_STATUS, 0, RING_OK);
  }
  CHECK(ring_node_format(node) >= 11 && ring_node_format(NULL) == RING_INVALID);
  CHECK(ring_node_is_cluster_replaced(node) == 0);
  CHECK(ring_node_is_cluster_replaced(NULL) == RING_INVALID);
  ring_cq_t *cq = new_queue();
  CHECK_STATUS(ring_node_close(node, cq, 1, -1), RING_OK);
  CHECK_STATUS(ring_node_readiness(node, &error), RING_AGAIN);
  CHECK(error.detail == RING_UNREADY_STOPPING && strstr(error.text, "shutting down"));
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_CLOSED);
  CHECK_STATUS(ring_node_liveness(node, &error), RING_AGAIN);
  CHECK_STATUS(ring_node_readiness(NULL, &error), RING_INVALID);
  CHECK(error.detail == 0);
  ring_cq_free(cq);
}

int main(int argc, char **argv) {
  CHECK(argc == 3);
  ring_node_t *node = NULL;
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.shards = 1;
  options.data_dir = ring_text(argv[1]);
  options.listen = ring_text(argv[2]);
  options.join = &options.listen;
  options.n_join = 1;
  options.expect = 2; /* the second member never comes */
  CHECK_STATUS(ring_node_cancel_open(NULL), RING_INVALID);

  for (int round = 0; round < 2; round++) {
    ring_cq_t *cq = new_queue();
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, cancel_when_it_waits, cq) == 0);
    CHECK_STATUS(ring_node_open(&options, cq, &node, NULL), RING_CANCELLED);
    CHECK(pthread_join(thread, NULL) == 0);
    CHECK_STATUS(ring_node_open(&options, cq, &node, NULL), RING_CANCELLED);
    ring_cq_free(cq);
  }
  options.open_timeout_ns = 1; /* expires while the node is starting */
  CHECK_STATUS(ring_node_open(&options, NULL, &node, NULL), RING_TIMEOUT);
  CHECK(node == NULL);

  /* Cancelling does not affect a node that is already open. */
  ring_cq_t *cq = new_queue();
  options.open_timeout_ns = 0;
  options.expect = 1;
  CHECK_STATUS(ring_node_open(&options, cq, &node, NULL), RING_OK);
  CHECK_STATUS(ring_node_cancel_open(cq), RING_OK);
  ring_node_t *other = new_node();
  CHECK(ask(node, RING_OP_CLUSTER_ID, 0, RING_OK) != ask(other, RING_OP_CLUSTER_ID, 0, RING_OK));
  CHECK(ask(other, RING_OP_SLOT_OWNERS, 65535, RING_OK) == ask(other, RING_OP_MEMBERS, 0, RING_OK));
  ask(other, RING_OP_SLOT_OWNERS, 65536, RING_INVALID);
  check_health(other);
  ring_node_free(other);
  ring_node_free(node);
  ring_cq_free(cq);
  return 0;
}
