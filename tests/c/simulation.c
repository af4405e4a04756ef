/* A simulation: a client that restarts under chaos, the replay of its seed, and the calls that
 * would block. Also ring_node_start() in the real world. */
#include "check.h"

/* Lets virtual time pass until the queue has an event of this kind. */
static ring_event_t run_until(ring_sim_t *sim, ring_cq_t *cq, uint32_t kind) {
  for (;;) {
    ring_event_t event;
    while (ring_cq_drain(cq, &event, 1) == 1) {
      ring_events_release(&event, 1);
      if (event.kind == kind) return event;
    }
    CHECK(ring_sim_run(sim, INT64_MAX) >= 0);
  }
}

static void inject(ring_sim_t *sim, uint32_t kind, const char *host, int64_t time_ns) {
  ring_fault_t fault = {sizeof fault, kind, ring_text(host), none(), time_ns};
  CHECK_STATUS(ring_sim_fault(sim, &fault), RING_OK);
}

static ring_node_t *start_client(ring_sim_t *sim, ring_cq_t *cq) {
  ring_node_t *node = NULL;
  ring_bytes_t address = ring_text("m1:7000");
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_CLIENT;
  options.join = &address;
  options.n_join = 1;
  CHECK_STATUS(ring_sim_enter(sim, ring_text("a")), RING_OK);
  CHECK_STATUS(ring_node_start(&options, cq, 7, &node, NULL), RING_OK);
  ring_op_t early = new_op(RING_OP_GET, 1, "apple", "");
  CHECK_STATUS(ring_submit(node, cq, &early, NULL), RING_CLOSED);
  ring_event_t opened = run_until(sim, cq, RING_EV_OPENED);
  CHECK(opened.tag == 7 && opened.status == RING_OK);
  return node;
}

static ring_status_t perform(ring_sim_t *sim, ring_node_t *node, ring_cq_t *cq, ring_op_t op) {
  CHECK_STATUS(ring_submit(node, cq, &op, NULL), RING_OK);
  return run_until(sim, cq, RING_EV_DONE).status;
}

/* Returns the digest. */
static uint64_t scenario(ring_sim_t *sim) {
  ring_cq_t *cq = new_queue();
  CHECK_STATUS(ring_sim_cluster(sim, 3, NULL), RING_OK);
  ring_node_t *node = start_client(sim, cq);
  CHECK_STATUS(perform(sim, node, cq, new_op(RING_OP_PUT, 1, "apple", "red")), RING_OK);

  /* A crash ends the calls in flight. */
  ring_op_t get = new_op(RING_OP_GET, 2, "apple", "");
  CHECK_STATUS(ring_submit(node, cq, &get, NULL), RING_OK);
  inject(sim, RING_FAULT_CRASH, "a", 0);
  CHECK(run_until(sim, cq, RING_EV_DONE).status != RING_OK);
  ring_node_free(node);

  inject(sim, RING_FAULT_CHAOS, "", 10 * SECONDS);
  while (ring_sim_run(sim, 25 * SECONDS) < 25 * SECONDS) continue;
  node = start_client(sim, cq);
  CHECK_STATUS(perform(sim, node, cq, get), RING_OK);
  CHECK_STATUS(ring_node_close(node, cq, 3, -1), RING_OK);
  CHECK(run_until(sim, cq, RING_EV_CLOSED).status == RING_OK);
  ring_node_free(node);
  ring_cq_free(cq);
  return ring_sim_digest(sim);
}

static int contains(ring_bytes_t text, const char *part) {
  for (size_t at = 0; at + strlen(part) <= text.len; at++)
    if (memcmp(text.ptr + at, part, strlen(part)) == 0) return 1;
  return 0;
}

static void check_replay(void) {
  ring_sim_t *sim = NULL;
  ring_sim_options_t options = {.size = sizeof options, .seed = 5};
  CHECK_STATUS(ring_sim_open(5, &sim, NULL), RING_OK);
  uint64_t digest = scenario(sim), seed = 0;
  CHECK(contains(ring_sim_timeline(sim), "<script"));
  ring_sim_free(sim);
  CHECK_STATUS(ring_sim_open_series(&options, &sim, NULL), RING_OK);
  for (int run = 0; run < 2; run++) {
    CHECK_STATUS(ring_sim_next(sim, &seed), RING_AGAIN);
    CHECK(seed == 5 && scenario(sim) == digest);
  }
  CHECK_STATUS(ring_sim_next(sim, NULL), RING_OK);
  ring_sim_free(sim);
}

static void check_blocking_calls(void) {
  ring_sim_t *sim = NULL, *second = NULL;
  ring_cq_t *cq = new_queue();
  CHECK_STATUS(ring_sim_open(1, &sim, NULL), RING_OK);
  CHECK_STATUS(ring_sim_open(1, &second, NULL), RING_INVALID);
  CHECK_STATUS(ring_cq_wait(cq, SECONDS), RING_MISUSE);
  CHECK(ring_sim_run(sim, SECONDS) == RING_HALTED);
  CHECK(contains(ring_sim_message(sim), "ring_cq_wait()"));
  ring_sim_free(sim);
  ring_cq_free(cq);
}

/* Each start ends with exactly one event, also if the node is freed first. */
static void check_real_start(void) {
  ring_cq_t *cq = new_queue();
  ring_node_t *node = NULL;
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY;
  options.shards = 1;
  CHECK_STATUS(ring_node_start(&options, NULL, 1, &node, NULL), RING_INVALID);
  for (uint64_t tag = 1; tag <= 2; tag++) {
    ring_event_t event;
    CHECK_STATUS(ring_node_start(&options, cq, tag, &node, NULL), RING_OK);
    if (tag == 1) ring_node_free(node);
    while ((event = next_event(cq, NULL, 0)).kind != RING_EV_OPENED) continue;
    CHECK(event.tag == tag);
    CHECK(event.status == RING_OK || (tag == 1 && event.status == RING_CANCELLED));
  }
  close_all(node, cq);
}

int main(void) {
  check_replay();
  check_blocking_calls();
  check_real_start();
  return 0;
}
