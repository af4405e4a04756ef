/* libring.h: when the callbacks of a loop run, and what they may do. */
#include "typed_check.h"

#define OPERATIONS 100

/* The argument of callbacks that use their loop. */
typedef struct {
  libring_loop_t *loop;
  pthread_t dispatcher;
  int calls;
  outcome_t other;
} context_t;

static void callbacks_run_only_in_a_dispatch(ring_node_t *node) {
  libring_loop_t *loop = open_loop(node);
  CHECK(!is_readable(loop, 0) && libring_loop_dispatch(loop) == 0);
  CHECK(libring_loop_start(loop, get("key"), NULL, NULL) == 0);
  struct {
    libring_op_t *op;
    ring_status_t status;
  } cases[] = {
      {libring_op_members(), RING_OK},
      {put("key", "value"), RING_OK},
      {get("missing"), RING_NOT_FOUND},
      {with_int(get("key"), LIBRING_LIMIT, 1), RING_INVALID},
      {NULL, RING_INVALID},
      {libring_op_scan("empty"), LIBRING_END},
  };
  for (size_t i = 0; i < COUNT(cases); i++) {
    outcome_t outcome;
    ring_id_t id = start(loop, cases[i].op, &outcome);
    CHECK(is_readable(loop, WAIT_MS) && !outcome.has_ended);
    DISPATCH_UNTIL(loop, outcome.has_ended);
    CHECK_STATUS(outcome.end.code, cases[i].status);
    CHECK(outcome.results == (cases[i].status == RING_OK));
    libring_loop_stop(loop, id);
    CHECK(libring_loop_dispatch(loop) == 0);
    libring_result_free(outcome.last);
  }
  libring_loop_free(loop);
}

static void restart(void *arg, libring_result_t *result, const ring_error_t *end) {
  context_t *context = arg;
  CHECK(end != NULL);
  libring_result_free(result);
  context->calls++;
  CHECK_STATUS(libring_loop_dispatch(context->loop), RING_MISUSE);
  libring_loop_start(context->loop, libring_op_cluster_id(), restart, context);
}

static void an_endless_chain_blocks_neither_dispatch_nor_free(ring_node_t *node) {
  context_t context = {.loop = open_loop(node)};
  libring_loop_start(context.loop, libring_op_cluster_id(), restart, &context);
  CHECK(libring_loop_dispatch(context.loop) == 256);
  CHECK(context.calls == 256 && is_readable(context.loop, 0));
  libring_loop_free(context.loop);
  CHECK(context.calls == 257);
}

static void a_stop_ends_a_watch_and_cancels_a_wait(ring_node_t *node) {
  libring_loop_t *loop = open_loop(node);
  outcome_t watch;
  ring_id_t id = start(loop, with_int(libring_op_watch("test"), LIBRING_REPORT_START, 1), &watch);
  DISPATCH_UNTIL(loop, watch.results == 1);
  CHECK(watch.last->started);
  RUN(node, put("watched", "value"));
  DISPATCH_UNTIL(loop, watch.results == 2);
  CHECK(equal(watch.last->key, "watched") && !watch.last->started);
  libring_loop_stop(loop, id);
  CHECK(!watch.has_ended);
  DISPATCH_UNTIL(loop, watch.has_ended);
  CHECK_STATUS(watch.end.code, LIBRING_END);
  libring_result_free(watch.last);

  libring_result_t *held = CALL(node, libring_op_lock("awaited"));
  outcome_t waiter;
  libring_loop_stop(loop, start(loop, libring_op_lock("awaited"), &waiter));
  DISPATCH_UNTIL(loop, waiter.has_ended);
  CHECK_STATUS(waiter.end.code, RING_CANCELLED);
  RUN(node, libring_op_release(held->lease));
  RUN(node, libring_op_lock("awaited"));
  libring_result_free(held);
  libring_loop_free(loop);
}

static void a_stopped_worker_ends_after_its_job(ring_node_t *node) {
  libring_loop_t *loop = open_loop(node);
  RUN(node, libring_op_job_add("stopped", none()));
  outcome_t worker;
  ring_id_t id = start(loop, libring_op_queue_work("stopped", 1), &worker);
  DISPATCH_UNTIL(loop, worker.results == 1);
  libring_loop_stop(loop, id);
  CHECK(libring_loop_dispatch(loop) == 0);

  outcome_t completion;
  start(loop, libring_op_job_complete(worker.last->job), &completion);
  DISPATCH_UNTIL(loop, worker.has_ended && completion.has_ended);
  CHECK_STATUS(completion.end.code, RING_OK);
  CHECK_STATUS(worker.end.code, LIBRING_END);
  libring_result_free(completion.last);
  libring_result_free(worker.last);
  libring_loop_free(loop);
}

static void a_free_ends_every_operation(ring_node_t *node) {
  libring_loop_t *loop = open_loop(node);
  RUN(node, libring_op_job_add("freed", none()));
  outcome_t worker;
  start(loop, libring_op_queue_work("freed", 1), &worker);
  DISPATCH_UNTIL(loop, worker.results == 1);
  libring_op_t *ops[] = {
      libring_op_events(),
      libring_op_handle("route"),
      libring_op_topic_tail("topic"),
      libring_op_track(ring_text("key")),
      libring_op_queue_wait("freed"),
      with_int(libring_op_claim("topic", "proc"), LIBRING_WAIT_MS, LIBRING_FOREVER),
      libring_op_request(ring_text("key"), "route", none()),
      put("key", "value"),
      NULL,
  };
  outcome_t outcomes[COUNT(ops)];
  for (size_t i = 0; i < COUNT(ops); i++) start(loop, ops[i], &outcomes[i]);

  libring_loop_free(loop);
  for (size_t i = 0; i < COUNT(ops); i++) {
    CHECK(outcomes[i].has_ended);
    libring_result_free(outcomes[i].last);
  }
  CHECK_STATUS(worker.end.code, LIBRING_END);
  EVENTUALLY(libring_job_cancelled(worker.last->job));
  libring_result_free(worker.last);
}

/* The free races with the grant in even rounds, and follows it in odd ones. */
static void a_free_loses_no_lease(ring_node_t *node) {
  for (int round = 0; round < 20; round++) {
    libring_loop_t *loop = open_loop(node);
    outcome_t lock;
    start(loop, libring_op_lock("raced"), &lock);
    if (round % 2 == 1) CHECK(is_readable(loop, WAIT_MS));
    libring_loop_free(loop);
    CHECK_STATUS(lock.end.code, lock.last ? RING_OK : RING_CANCELLED);
    if (lock.last) RUN(node, libring_op_release(lock.last->lease));
    libring_result_free(lock.last);
  }
  RUN(node, libring_op_lock("raced"));
}

static void free_the_loop(void *arg, libring_result_t *result, const ring_error_t *end) {
  context_t *context = arg;
  CHECK(end != NULL);
  libring_result_free(result);
  libring_loop_free(context->loop);
  CHECK(!context->other.has_ended);
}

static void a_callback_may_free_its_loop(ring_node_t *node) {
  context_t context = {.loop = open_loop(node)};
  start(context.loop, libring_op_watch("quiet"), &context.other);
  libring_loop_start(context.loop, get("key"), free_the_loop, &context);
  DISPATCH_UNTIL(context.loop, context.other.has_ended);
  CHECK_STATUS(context.other.end.code, LIBRING_END);
}

static void count_call(void *arg, libring_result_t *result, const ring_error_t *end) {
  context_t *context = arg;
  CHECK(pthread_equal(pthread_self(), context->dispatcher));
  CHECK_STATUS(end->code, RING_OK);
  libring_result_free(result);
  context->calls++;
}

static void *start_increments(void *arg) {
  context_t *context = arg;
  for (int i = 0; i < OPERATIONS; i++) {
    libring_op_t *op = libring_op_increment("test", ring_text("counter"), 1);
    CHECK(libring_loop_start(context->loop, op, count_call, context) != 0);
  }
  return NULL;
}

static void other_threads_may_start_operations(ring_node_t *node) {
  context_t context = {.loop = open_loop(node), .dispatcher = pthread_self()};
  pthread_t first = spawn(start_increments, &context);
  pthread_t second = spawn(start_increments, &context);
  DISPATCH_UNTIL(context.loop, context.calls == 2 * OPERATIONS);
  join(first);
  join(second);
  CHECK(libring_loop_dispatch(context.loop) == 0);
  libring_loop_free(context.loop);
  CHECK(has_value(node, "counter", "200"));
}

static void a_loop_may_be_opened_while_its_node_starts(void) {
  ring_options_t options = memory_options();
  ring_cq_t *cq = new_queue();
  ring_node_t *node;
  CHECK_STATUS(ring_node_start(&options, cq, 0, &node, NULL), RING_OK);
  libring_loop_t *loop = open_loop(node);
  while (next_event(cq, NULL, 0).kind != RING_EV_OPENED) {
  }
  outcome_t written;
  start(loop, put("key", "value"), &written);
  libring_close(node); /* waits for the put */
  CHECK(libring_loop_dispatch(loop) == 1 && !is_readable(loop, 0));
  CHECK_STATUS(written.end.code, RING_OK);
  libring_result_free(written.last);
  libring_loop_free(loop);
  ring_cq_free(cq);
}

static void a_late_renewal_does_not_revive_a_lease(ring_node_t *node) {
  libring_loop_t *loop = open_loop(node);
  for (int round = 0; round < 20; round++) {
    libring_result_t *held =
        CALL(node, with_int(libring_op_lock("late"), LIBRING_MANUAL_RENEWAL, 1));
    libring_op_t *release = libring_op_release(held->lease);
    outcome_t renewed;
    outcome_t released;
    start(loop, libring_op_renew(held->lease), &renewed);
    start(loop, round % 2 ? release : libring_op_atomic(&release, 1), &released);
    CHECK(!libring_lease_held(node, held->lease));
    DISPATCH_UNTIL(loop, renewed.has_ended && released.has_ended);
    CHECK_STATUS(released.end.code, RING_OK);
    CHECK(!libring_lease_held(node, held->lease));
    libring_result_free(renewed.last);
    libring_result_free(released.last);
    libring_result_free(held);
  }
  libring_loop_free(loop);
}

int main(void) {
  ring_node_t *node = open_member();
  callbacks_run_only_in_a_dispatch(node);
  an_endless_chain_blocks_neither_dispatch_nor_free(node);
  a_stop_ends_a_watch_and_cancels_a_wait(node);
  a_stopped_worker_ends_after_its_job(node);
  a_free_ends_every_operation(node);
  a_free_loses_no_lease(node);
  a_late_renewal_does_not_revive_a_lease(node);
  a_callback_may_free_its_loop(node);
  other_threads_may_start_operations(node);
  libring_close(node);

  a_loop_may_be_opened_while_its_node_starts();
  return 0;
}
