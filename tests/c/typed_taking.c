/* libring.h: taking jobs. */
#include "typed_check.h"

static ring_node_t *node;

/* Creates a queue with jobs, which cannot return by a stall. */
static void fill(const char *queue, int count) {
  RUN(node, with_int(libring_op_queue_configure(queue), LIBRING_STALL_TIMEOUT_MS, 3600000));
  while (count-- > 0) RUN(node, libring_op_job_add(queue, ring_text("payload")));
}

static libring_op_t *waiting(libring_op_t *op) { return with_int(op, LIBRING_WAIT_MS, WAIT_MS); }

/* Returns exactly `count` jobs. A take whose queue responds slowly returns fewer. */
static libring_result_t *take(const char *queue, size_t count) {
  for (int tries = 0;; tries++) {
    libring_op_t *op = with_int(libring_op_job_take(queue), LIBRING_LIMIT, (int64_t)count);
    libring_result_t *taken = CALL(node, waiting(op));
    if (taken->item_count == count) return taken;
    CHECK(taken->item_count > 0 && tries < 20);
    for (size_t i = 0; i < taken->item_count; i++)
      RUN(node, libring_op_job_release(taken->items[i]->job));
    libring_result_free(taken);
  }
}

static void freeing_a_result_releases_its_unanswered_jobs(void) {
  fill("freed", 3);
  libring_result_t *taken = take("freed", 3);
  const libring_job_t *first = taken->items[0]->job;
  CHECK(libring_job_held(first) && !libring_job_cancelled(first));
  RUN(node, libring_op_job_complete(first));
  CHECK(!libring_job_held(first));
  FAILS(node, libring_op_job_release(first), RING_MISUSE, "answered already");
  libring_op_t *answer = libring_op_job_complete(taken->items[1]->job);
  char id[64];
  snprintf(id, sizeof id, "%s", taken->items[2]->job->id);
  libring_result_free(taken);

  taken = take("freed", 1);
  const libring_job_t *again = taken->items[0]->job;
  CHECK(equal(again->id, id) && again->was_delivered && again->failures == 0);
  RUN(node, answer);
  libring_result_free(taken);
}

static void a_job_names_its_queue(void) {
  RUN(node, with_text(libring_op_job_add("second", none()), LIBRING_PROC, "reader"));
  libring_op_t *queues[] = {libring_op_job_take("first"),
                            with_text(libring_op_job_take("second"), LIBRING_PROC, "reader")};
  libring_result_t *taken = CALL(node, waiting(libring_op_job_take_any(queues, COUNT(queues))));
  const libring_job_t *job = taken->items[0]->job;
  CHECK(taken->item_count == 1 && equal(job->queue, "second") && job->queue_index == 1);

  libring_op_t *get_job = with_text(libring_op_job_get("second", job->id), LIBRING_PROC, "reader");
  libring_result_t *stored = CALL(node, get_job);
  CHECK(!stored->job->queue && !libring_job_held(stored->job) && !libring_job_held(NULL));
  libring_result_free(stored);
  libring_result_free(taken);
}

static void a_transaction_completes_a_job(void) {
  fill("atomic", 1);
  libring_result_t *taken = take("atomic", 1);
  libring_op_t *steps[] = {libring_op_job_complete(taken->items[0]->job), put("sent", "yes")};
  RUN(node, libring_op_atomic(steps, COUNT(steps)));
  CHECK(!libring_job_held(taken->items[0]->job) && has_value(node, "sent", "yes"));
  libring_result_free(taken);
  RUN(node, libring_op_queue_wait("atomic"));
}

static void a_postponed_job_keeps_its_attempts(void) {
  fill("postponed", 1);
  libring_result_t *taken = take("postponed", 1);
  RUN(node, libring_op_job_postpone(taken->items[0]->job, 1));
  libring_result_free(taken);
  taken = take("postponed", 1);
  CHECK(taken->items[0]->job->was_delivered && taken->items[0]->job->failures == 0);
  libring_result_free(taken);
}

static void a_loop_stops_a_take_and_delivers_another(void) {
  libring_loop_t *loop = open_loop(node);
  outcome_t stopped, served;
  libring_op_t *op = with_int(libring_op_job_take("loop"), LIBRING_WAIT_MS, LIBRING_FOREVER);
  libring_loop_stop(loop, start(loop, op, &stopped));
  start(loop, waiting(libring_op_job_take("loop")), &served);
  fill("loop", 1);
  DISPATCH_UNTIL(loop, stopped.has_ended && served.has_ended);
  CHECK(stopped.end.code == RING_CANCELLED && served.last->item_count == 1);
  libring_loop_free(loop);
  const libring_job_t *job = served.last->items[0]->job;
  CHECK(libring_job_held(job) && !job->was_delivered);
  libring_result_free(served.last);
}

static void misuse_is_refused(void) {
  CHECK_STATUS(libring_call(node, libring_op_job_take("q"), NULL, NULL), RING_INVALID);
  FAILS(node, libring_op_job_take_any(NULL, 0), RING_INVALID, "count must not be 0");
  libring_op_t *part = libring_op_jobs("q");
  FAILS(node, libring_op_job_take_any(&part, 1), RING_INVALID, "expected libring_op_job_take");
  part = waiting(libring_op_job_take("q"));
  FAILS(node, libring_op_job_take_any(&part, 1), RING_INVALID, "LIBRING_WAIT_MS");
}

static void a_job_outlives_its_node(void) {
  fill("closed", 1);
  libring_result_t *taken = take("closed", 1);
  libring_close(node);
  CHECK(!libring_job_held(taken->items[0]->job) && libring_job_cancelled(taken->items[0]->job));
  libring_result_free(taken);
}

int main(void) {
  node = open_member();
  freeing_a_result_releases_its_unanswered_jobs();
  a_job_names_its_queue();
  a_transaction_completes_a_job();
  a_postponed_job_keeps_its_attempts();
  a_loop_stops_a_take_and_delivers_another();
  misuse_is_refused();
  a_job_outlives_its_node();
  return 0;
}
