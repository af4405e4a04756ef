/* A simulation: a client that restarts under chaos, the replay of its seed, lost responses, and the
 * calls that would block. Also ring_node_start() in the real world. */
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

/* Returns the digest after 12 s of chaos, which pass in calls of at most `slice_ns`. */
static uint64_t run_in_slices(int64_t slice_ns) {
  const int64_t end = 12 * SECONDS;
  ring_sim_t *sim = NULL;
  CHECK_STATUS(ring_sim_open(2, &sim, NULL), RING_OK);
  CHECK_STATUS(ring_sim_cluster(sim, 3, NULL), RING_OK);
  inject(sim, RING_FAULT_CHAOS, "", end);
  for (int64_t now = 0; now < end;) {
    now = ring_sim_run(sim, end - now < slice_ns ? end : now + slice_ns);
    CHECK(now >= 0);
  }
  uint64_t digest = ring_sim_digest(sim);
  ring_sim_free(sim);
  return digest;
}

static void check_clocks_and_lost_responses(void) {
  ring_sim_t *sim = NULL;
  ring_cq_t *cq = new_queue();
  CHECK_STATUS(ring_sim_open(1, &sim, NULL), RING_OK);
  CHECK_STATUS(ring_sim_cluster(sim, 1, NULL), RING_OK);
  ring_node_t *node = start_client(sim, cq);

  inject(sim, RING_FAULT_STEP_CLOCK, "m1", 5 * SECONDS);
  uint64_t digest = ring_sim_digest(sim);
  CHECK(ring_sim_host_wall_ms(sim, ring_text("m1")) == ring_sim_wall_ms(sim) + 5000);
  CHECK(ring_sim_host_wall_ms(sim, ring_text("b")) == ring_sim_wall_ms(sim));
  CHECK(ring_sim_digest(sim) == digest);

  ring_op_t put = new_op(RING_OP_PUT, 1, "apple", "red");
  CHECK_STATUS(ring_sim_lose_responses(sim, ring_text("b"), 1), RING_INVALID);
  CHECK_STATUS(ring_sim_lose_responses(sim, ring_text("a"), 1), RING_OK);
  CHECK_STATUS(perform(sim, node, cq, put), RING_OUTCOME_UNKNOWN);
  CHECK_STATUS(perform(sim, node, cq, new_op(RING_OP_GET, 2, "apple", "")), RING_OK);
  CHECK_STATUS(ring_sim_lose_responses(sim, ring_text("a"), 0), RING_OK);
  CHECK_STATUS(perform(sim, node, cq, put), RING_OK);
  ring_sim_free(sim);
  ring_node_free(node);
  ring_cq_free(cq);
}

/* Only the report of a run that has reached its limit gets the explanation. */
static void check_explanation(int reaches_limit) {
  ring_sim_t *sim = NULL;
  ring_sim_options_t options = {.size = sizeof options, .limit_ns = SECONDS};
  CHECK_STATUS(ring_sim_open_series(&options, &sim, NULL), RING_OK);
  while (ring_sim_next(sim, NULL) == RING_AGAIN) {
    if (!reaches_limit) CHECK_STATUS(ring_sim_fail(sim, ring_text("no apples")), RING_OK);
    CHECK(ring_sim_run(sim, INT64_MAX) == RING_HALTED);
    CHECK_STATUS(ring_sim_explain_limit(sim, ring_text("it waits here")), RING_OK);
  }
  CHECK(contains(ring_sim_message(sim), "\nit waits here\nreplay: ") == reaches_limit);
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
  CHECK(run_in_slices(SECONDS / 137) == run_in_slices(INT64_MAX));
  check_clocks_and_lost_responses();
  check_explanation(1);
  check_explanation(0);
  check_blocking_calls();
  check_real_start();
  return 0;
}
