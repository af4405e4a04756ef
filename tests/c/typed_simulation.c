/* libring.h: a loop on a simulated client of three members. */
#include "typed_check.h"

typedef struct {
  ring_sim_t *sim;
  int64_t now_ns;
  ring_cq_t *cq;
  ring_node_t *node;
  libring_loop_t *loop;
} world_t;

/* Advances the virtual time by at most 1 s, and runs the callbacks that are due. */
static void advance(world_t *world) {
  world->now_ns = ring_sim_run(world->sim, world->now_ns + SECONDS);
  CHECK(world->now_ns >= 0 && world->now_ns < 600 * SECONDS);
  CHECK(libring_loop_dispatch(world->loop) >= 0);
}

/* Waits for the end of an operation, frees its result, and returns its status. */
static ring_status_t finish(world_t *world, outcome_t *outcome) {
  while (!outcome->has_ended) advance(world);
  libring_result_free(outcome->last);
  return outcome->end.code;
}

static ring_status_t run(world_t *world, libring_op_t *op) {
  outcome_t outcome;
  start(world->loop, op, &outcome);
  return finish(world, &outcome);
}

static void inject(world_t *world, uint32_t kind, const char *host) {
  ring_fault_t fault = {.size = sizeof fault, .kind = kind, .host = ring_text(host)};
  CHECK_STATUS(ring_sim_fault(world->sim, &fault), RING_OK);
}

static void await_open(world_t *world) {
  ring_event_t event;
  do {
    while (ring_cq_drain(world->cq, &event, 1) == 0) advance(world);
    ring_events_release(&event, 1);
  } while (event.kind != RING_EV_OPENED);
  CHECK_STATUS(event.status, RING_OK);
}

static void start_client(world_t *world) {
  ring_bytes_t member = ring_text("m1:7000");
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_CLIENT;
  options.join = &member;
  options.n_join = 1;
  options.timeout_ns = 5 * SECONDS;
  CHECK_STATUS(ring_sim_enter(world->sim, ring_text("client")), RING_OK);
  CHECK_STATUS(ring_node_start(&options, world->cq, 0, &world->node, NULL), RING_OK);
  world->loop = open_loop(world->node);
}

static world_t open_world(void) {
  world_t world = {.cq = new_queue()};
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.shards = 2;
  CHECK_STATUS(ring_sim_open(1, &world.sim, NULL), RING_OK);
  CHECK_STATUS(ring_sim_cluster(world.sim, 3, &options), RING_OK);
  start_client(&world);
  CHECK_STATUS(run(&world, get("early")), RING_CLOSED);
  await_open(&world);
  return world;
}

static void free_world(world_t *world) {
  libring_loop_free(world->loop);
  ring_node_free(world->node);
  ring_cq_free(world->cq);
  ring_sim_free(world->sim);
}

/* Returns the digest of the run. */
static uint64_t a_job_is_completed_without_one_member(void) {
  world_t world = open_world();
  outcome_t worker;
  ring_id_t id = start(world.loop, libring_op_queue_work("queue", 1), &worker);
  CHECK_STATUS(run(&world, libring_op_job_add("queue", ring_text("payload"))), RING_OK);
  while (worker.results == 0) advance(&world);

  inject(&world, RING_FAULT_CRASH, "m2");
  libring_op_t *steps[] = {libring_op_expect("test", ring_text("done"), 0), put("done", "yes"),
                           libring_op_job_complete(worker.last->job)};
  CHECK_STATUS(run(&world, libring_op_atomic(steps, COUNT(steps))), RING_OK);
  CHECK_STATUS(run(&world, get("done")), RING_OK);
  libring_loop_stop(world.loop, id);
  CHECK_STATUS(finish(&world, &worker), LIBRING_END);
  CHECK(worker.results == 1);

  uint64_t digest = ring_sim_digest(world.sim);
  free_world(&world);
  return digest;
}

static void record_losses(void *arg, libring_result_t *result, const ring_error_t *end) {
  if (end || result->event->kind == RING_EV_LEASE_LOST) {
    record(arg, result, end);
  } else {
    libring_result_free(result);
  }
}

static void forever_outlasts_an_outage_and_a_lease_does_not(void) {
  world_t world = open_world();
  outcome_t lock;
  start(world.loop, libring_op_lock("lock"), &lock);
  while (!lock.has_ended) advance(&world);
  CHECK(lock.last && libring_lease_held(world.node, lock.last->lease));
  outcome_t losses = {0};
  libring_loop_start(world.loop, libring_op_events(), record_losses, &losses);

  inject(&world, RING_FAULT_CRASH, "m2");
  inject(&world, RING_FAULT_CRASH, "m3");
  CHECK(run(&world, put("limited", "")) != RING_OK);
  libring_op_t *step = put("step", "");
  libring_op_t *claim = libring_op_claim("topic", "proc");
  libring_op_t *ops[] = {
      with_int(put("key", ""), LIBRING_TIMEOUT_MS, LIBRING_FOREVER),
      with_int(libring_op_info("test"), LIBRING_TIMEOUT_MS, LIBRING_FOREVER),
      with_int(libring_op_clear("other"), LIBRING_TIMEOUT_MS, LIBRING_FOREVER),
      with_int(libring_op_atomic(&step, 1), LIBRING_TIMEOUT_MS, LIBRING_FOREVER),
      with_int(libring_op_topic_commit("topic", none()), LIBRING_TIMEOUT_MS, LIBRING_FOREVER),
      with_int(libring_op_job_add("queue", none()), LIBRING_TIMEOUT_MS, LIBRING_FOREVER),
      with_int(libring_op_lock("lock"), LIBRING_WAIT_MS, LIBRING_FOREVER),
      with_int(claim, LIBRING_WAIT_MS, LIBRING_FOREVER),
  };
  outcome_t outcomes[COUNT(ops)];
  for (size_t i = 0; i < COUNT(ops); i++) start(world.loop, ops[i], &outcomes[i]);
  int64_t restart_ns = world.now_ns + 20 * SECONDS;
  while (world.now_ns < restart_ns) advance(&world);
  CHECK(!libring_lease_held(world.node, lock.last->lease) && losses.results == 1);
  const libring_lease_t *lost = losses.last->event->lease;
  CHECK(equal(lost->name, "lock") && equal(lost->holder, lock.last->lease->holder));
  CHECK(lost->token == lock.last->lease->token);

  inject(&world, RING_FAULT_RESTART, "m2");
  for (size_t i = 0; i < COUNT(ops); i++) CHECK_STATUS(finish(&world, &outcomes[i]), RING_OK);
  free_world(&world);
  libring_result_free(lock.last);
  libring_result_free(losses.last);
}

static void a_free_does_not_block_and_a_crash_ends_operations(void) {
  world_t world = open_world();
  libring_loop_t *second = open_loop(world.node);
  outcome_t lock;
  start(second, libring_op_lock("lock"), &lock);
  libring_loop_free(second);
  CHECK_STATUS(lock.end.code, RING_CANCELLED);

  outcome_t worker;
  outcome_t watch;
  start(world.loop, with_int(libring_op_queue_work("queue", 1), LIBRING_REPORT_START, 1), &worker);
  start(world.loop, with_int(libring_op_watch("test"), LIBRING_REPORT_START, 1), &watch);
  while (worker.results == 0 || watch.results == 0) advance(&world);
  CHECK_STATUS(run(&world, libring_op_lock("lock")), RING_OK);
  inject(&world, RING_FAULT_CRASH, "client");
  CHECK_STATUS(finish(&world, &worker), RING_CLOSED);
  CHECK_STATUS(finish(&world, &watch), RING_CLOSED);
  free_world(&world);
}

static libring_result_t *open_mirror(world_t *world, libring_op_t *op) {
  outcome_t opened;
  start(world->loop, op, &opened);
  while (!opened.has_ended) advance(world);
  CHECK_STATUS(opened.end.code, RING_OK);
  return opened.last;
}

static void advance_by(world_t *world, int64_t time_ns) {
  int64_t end_ns = world->now_ns + time_ns;
  while (world->now_ns < end_ns) advance(world);
}

static void a_mirror_serves_through_an_outage_unless_it_has_a_bound(void) {
  world_t world = open_world();
  ring_error_t err;
  ring_bytes_t key = ring_text("key");
  CHECK_STATUS(run(&world, put("key", "")), RING_OK);
  libring_result_t *plain = open_mirror(&world, libring_op_mirror("test"));
  libring_result_t *bounded =
      open_mirror(&world, with_int(libring_op_mirror("test"), LIBRING_MAX_STALENESS_MS, 3000));
  outcome_t changed;
  start(world.loop, libring_op_mirror_changed(plain->mirror), &changed);

  inject(&world, RING_FAULT_CRASH, "m2");
  inject(&world, RING_FAULT_CRASH, "m3");
  advance_by(&world, 20 * SECONDS);
  CHECK_STATUS(libring_mirror_get(plain->mirror, key, NULL, NULL), RING_OK);
  CHECK_ERROR(libring_mirror_get(bounded->mirror, key, NULL, &err), err, RING_TIMEOUT, "staleness");
  CHECK(err.detail == RING_CAUSE_MIRROR_STALE);
  CHECK(libring_mirror_staleness_ms(bounded->mirror, NULL) >= 19000);
  CHECK_STATUS(run(&world, libring_op_mirror_refresh(plain->mirror)), RING_TIMEOUT);
  CHECK(!changed.has_ended);

  inject(&world, RING_FAULT_RESTART, "m2");
  CHECK_STATUS(run(&world, with_int(put("key", "new"), LIBRING_TIMEOUT_MS, 60000)), RING_OK);
  CHECK_STATUS(finish(&world, &changed), RING_OK);
  CHECK_STATUS(run(&world, libring_op_mirror_refresh(bounded->mirror)), RING_OK);
  CHECK_STATUS(libring_mirror_get(bounded->mirror, key, NULL, NULL), RING_OK);

  start(world.loop, libring_op_mirror_changed(plain->mirror), &changed);
  inject(&world, RING_FAULT_CRASH, "client");
  CHECK_STATUS(finish(&world, &changed), RING_CLOSED);
  CHECK(changed.end.detail == RING_CAUSE_MIRROR_CLOSED);
  libring_result_free(plain);
  free_world(&world);
  CHECK(libring_mirror_size(bounded->mirror, NULL) == RING_CLOSED);
  libring_result_free(bounded);
}

/* Starts a new cluster of one at the address that the client knows. */
static ring_node_t *start_member(world_t *world) {
  ring_options_t options = memory_options();
  options.flags |= RING_INSECURE;
  options.listen = ring_text("m1:7000");
  ring_node_t *member;
  CHECK_STATUS(ring_sim_enter(world->sim, ring_text("m1")), RING_OK);
  CHECK_STATUS(ring_node_start(&options, world->cq, 0, &member, NULL), RING_OK);
  return member;
}

static void a_mirror_ends_with_its_cluster(void) {
  world_t world = {.cq = new_queue()};
  CHECK_STATUS(ring_sim_open(1, &world.sim, NULL), RING_OK);
  ring_node_t *member = start_member(&world);
  start_client(&world);
  await_open(&world);
  await_open(&world);
  libring_result_t *opened = open_mirror(&world, libring_op_mirror("test"));
  outcome_t changed;
  start(world.loop, libring_op_mirror_changed(opened->mirror), &changed);

  inject(&world, RING_FAULT_CRASH, "m1");
  ring_node_free(member);
  member = start_member(&world);
  CHECK_STATUS(finish(&world, &changed), RING_CLOSED);
  CHECK(changed.end.detail == RING_CAUSE_MIRROR_REPLACED);
  ring_error_t err;
  CHECK(libring_mirror_size(opened->mirror, &err) == RING_CLOSED);
  CHECK(err.detail == RING_CAUSE_MIRROR_REPLACED);
  libring_result_free(opened);
  ring_node_free(member);
  free_world(&world);
}

static ring_status_t never_runs(libring_txn_t *txn, void *arg) {
  (void)txn;
  (void)arg;
  abort();
}

static void a_blocking_function_fails_the_run(void) {
  world_t world = open_world();
  ring_error_t err;
  libring_iter_t *iter;
  FAILS(world.node, get("key"), RING_MISUSE, "libring_loop_start");
  CHECK_ERROR(libring_iter_open(world.node, libring_op_scan("test"), &iter, &err), err, RING_MISUSE,
              "libring_loop_start");
  CHECK_ERROR(libring_transact(world.node, never_runs, NULL, &err), err, RING_MISUSE,
              "libring_op_atomic");
  CHECK(ring_sim_run(world.sim, world.now_ns + SECONDS) == RING_HALTED);
  free_world(&world);
}

static void *run_all(void *arg) {
  uint64_t digest = a_job_is_completed_without_one_member();
  CHECK(digest != 0 && digest == a_job_is_completed_without_one_member());
  forever_outlasts_an_outage_and_a_lease_does_not();
  a_free_does_not_block_and_a_crash_ends_operations();
  a_mirror_serves_through_an_outage_unless_it_has_a_bound();
  a_mirror_ends_with_its_cluster();
  a_blocking_function_fails_the_run();
  return arg;
}

/* A simulation makes Rust allocate a handle for its thread. That of the main thread is never freed,
 * and valgrind would report it. */
int main(void) {
  join(spawn(run_all, NULL));
  return 0;
}
