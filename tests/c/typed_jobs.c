/* libring.h: the life of a delivered job, and the ways in which a worker ends. */
#include "typed_check.h"

#include <poll.h>

#define JOBS 40
#define THREADS 4

/* Creates a queue that retries at once and keeps completed jobs, with one job. Returns the
 * operation of its worker. */
static libring_op_t *prepare_queue(ring_node_t *node, const char *queue) {
  libring_op_t *op = libring_op_queue_configure(queue);
  libring_set_int(op, LIBRING_BACKOFF_MIN_MS, 1);
  libring_set_int(op, LIBRING_BACKOFF_MAX_MS, 1);
  libring_set_int(op, LIBRING_KEEP_COMPLETED_MS, 600000);
  RUN(node, op);
  RUN(node, libring_op_job_add(queue, ring_text("first")));
  return libring_op_queue_work(queue, 1);
}

static size_t count_jobs(ring_node_t *node, const char *queue, const char *state) {
  libring_result_t *page = CALL(node, with_text(libring_op_jobs(queue), LIBRING_JOB_STATE, state));
  size_t count = page->item_count;
  libring_result_free(page);
  return count;
}

static void complete(ring_node_t *node, libring_result_t *running) {
  RUN(node, libring_op_job_complete(running->job));
  libring_result_free(running);
}

static void a_job_has_its_fields_and_is_answered_once(ring_node_t *node) {
  libring_op_t *op = libring_op_job_add("fields", ring_text("payload"));
  libring_set_bytes(op, LIBRING_JOB_KEY, ring_text("ada"));
  libring_set_int(op, LIBRING_PRIORITY, -2);
  libring_set_header(op, "trace", ring_text("7"));
  libring_result_t *added = CALL(node, op);
  libring_iter_t *worker = ITERATE(node, libring_op_queue_work("fields", 1));
  libring_result_t *running = NEXT(worker);
  const libring_job_t *job = running->job;
  CHECK(equal(job->id, added->id) && equal(job->payload, "payload") && job->payload_len == 7);
  CHECK(equal(job->key, "ada") && job->priority == -2 && equal(job->state, "running"));
  CHECK(job->header_count == 1 && equal(job->headers[0].value, "7"));
  CHECK(job->failures == 0 && !job->last_error && !job->schedule);

  RUN(node, libring_op_job_complete(job));
  FAILS(node, libring_op_job_fail(job, "late"), RING_MISUSE, "already");
  libring_result_free(running);
  libring_result_free(added);
  libring_iter_free(worker);
}

static void a_refused_answer_leaves_the_job_running(ring_node_t *node) {
  libring_iter_t *worker = ITERATE(node, prepare_queue(node, "refusals"));
  libring_result_t *running = NEXT(worker);
  FAILS(node, libring_op_job_fail(running->job, NULL), RING_INVALID, "message");
  FAILS(node, with_text(libring_op_job_complete(running->job), LIBRING_OUTPUT, "lost"),
        RING_INVALID, "LIBRING_OUTPUT");
  libring_result_t *read = CALL(node, libring_op_job_get("refusals", running->job->id));
  FAILS(node, libring_op_job_complete(read->job), RING_INVALID, "did not come from a worker");
  libring_result_free(read);
  ring_node_t *other = open_member();
  FAILS(other, libring_op_job_complete(running->job), RING_INVALID, "the node that delivered it");
  libring_close(other);

  complete(node, running);
  CHECK(count_jobs(node, "refusals", "completed") == 1);
  libring_iter_free(worker);
}

static void a_job_fails_with_its_last_reference(ring_node_t *node) {
  libring_iter_t *worker = ITERATE(node, prepare_queue(node, "references"));
  libring_result_free(NEXT(worker));

  libring_result_t *running = NEXT(worker);
  CHECK(running->job->failures == 1 && strstr(running->job->last_error, "freed"));
  libring_op_t *completion = libring_op_job_complete(running->job);
  libring_result_free(running);
  libring_op_free(completion);

  running = NEXT(worker);
  CHECK(running->job->failures == 2);
  completion = libring_op_job_complete(running->job);
  libring_result_free(running);
  RUN(node, completion);
  CHECK(count_jobs(node, "references", "completed") == 1);
  libring_iter_free(worker);
}

static void only_a_failure_is_counted(ring_node_t *node) {
  libring_iter_t *worker = ITERATE(node, prepare_queue(node, "outcomes"));
  libring_result_t *running = NEXT(worker);
  RUN(node, libring_op_job_release(running->job));
  libring_result_free(running);

  running = NEXT(worker);
  RUN(node, libring_op_job_postpone(running->job, 0));
  libring_result_free(running);

  running = NEXT(worker);
  CHECK(running->job->failures == 0);
  RUN(node, libring_op_job_fail(running->job, "")); /* an empty message is still a failure */
  libring_result_free(running);

  running = NEXT(worker);
  CHECK(running->job->failures == 1);
  RUN(node, with_int(libring_op_job_fail(running->job, "malformed"), LIBRING_PERMANENT, 1));
  libring_result_free(running);
  CHECK(count_jobs(node, "outcomes", "dead") == 1);
  libring_iter_free(worker);
}

static void a_stop_lets_the_running_job_finish(ring_node_t *node) {
  libring_op_free(prepare_queue(node, "stop"));
  RUN(node, libring_op_job_add("stop", ring_text("second")));
  libring_iter_t *worker = ITERATE(node, libring_op_queue_work("stop", 2));
  libring_result_t *running = NEXT(worker);
  libring_iter_stop(worker);
  IS_IDLE(worker);
  CHECK(!libring_job_cancelled(running->job));
  complete(node, running);
  ENDS(worker, LIBRING_END);
  libring_iter_free(worker);
  CHECK(count_jobs(node, "stop", "completed") == 1);
  CHECK(count_jobs(node, "stop", "waiting") == 1);
}

static void the_concurrency_changes(ring_node_t *node) {
  libring_op_t *op = with_int(prepare_queue(node, "slots"), LIBRING_BRIDGE, 1);
  RUN(node, libring_op_job_add("slots", ring_text("second")));
  libring_iter_t *worker = ITERATE(node, op);
  libring_result_t *first = NEXT(worker);
  ring_error_t err;
  CHECK(libring_iter_set_concurrency(worker, 4097, &err) == RING_INVALID);
  CHECK(libring_iter_set_concurrency(worker, 2, &err) == RING_OK);
  libring_result_t *second = NEXT(worker);

  CHECK(libring_iter_set_concurrency(worker, 0, NULL) == RING_OK);
  complete(node, first);
  complete(node, second);
  RUN(node, libring_op_job_add("slots", ring_text("third")));
  IS_IDLE(worker);
  CHECK(libring_iter_set_concurrency(worker, 1, NULL) == RING_OK);
  complete(node, NEXT(worker));
  libring_iter_free(worker);
}

static void keep_job(void *arg, libring_result_t *owned, const ring_error_t *end) {
  (void)end;
  libring_result_t **jobs = arg;
  if (owned) jobs[jobs[0] != NULL] = owned;
}

static void the_concurrency_changes_before_the_start(ring_node_t *node) {
  libring_op_t *op = prepare_queue(node, "early");
  RUN(node, libring_op_job_add("early", ring_text("second")));
  libring_loop_t *loop;
  CHECK(libring_loop_open(node, &loop, NULL) == RING_OK);
  libring_result_t *jobs[2] = {NULL, NULL};
  ring_id_t id = libring_loop_start(loop, op, keep_job, jobs);
  CHECK(libring_loop_set_concurrency(loop, id, 2, NULL) == RING_OK);
  while (!jobs[1]) {
    struct pollfd ready = {libring_loop_fd(loop), POLLIN, 0};
    CHECK(poll(&ready, 1, 60000) == 1 && libring_loop_dispatch(loop) >= 0);
  }
  complete(node, jobs[0]);
  complete(node, jobs[1]);
  libring_loop_free(loop);
}

static void a_stop_with_a_limit_cancels_the_running_job(ring_node_t *node) {
  libring_op_t *op = with_int(prepare_queue(node, "limit"), LIBRING_STOP_WITHIN_MS, 10);
  libring_iter_t *worker = ITERATE(node, op);
  libring_result_t *running = NEXT(worker);
  libring_iter_stop(worker);
  ENDS(worker, LIBRING_END);
  CHECK(libring_job_cancelled(running->job));
  libring_result_free(running);
  libring_iter_free(worker);
}

static void a_free_cancels_the_running_job(ring_node_t *node) {
  libring_iter_t *worker = ITERATE(node, prepare_queue(node, "free"));
  libring_result_t *cancelled = NEXT(worker);
  libring_iter_free(worker);
  EVENTUALLY(libring_job_cancelled(cancelled->job));

  worker = ITERATE(node, libring_op_queue_work("free", 1));
  libring_result_t *running = NEXT(worker);
  CHECK(equal(running->job->id, cancelled->job->id));
  FAILS(node, libring_op_job_complete(cancelled->job), RING_CANCELLED, "");
  libring_result_free(cancelled);
  complete(node, running);
  libring_iter_free(worker);
}

static void a_cancellation_needs_no_further_read(ring_node_t *node) {
  libring_op_t *op = with_int(prepare_queue(node, "slow"), LIBRING_MAX_RUN_TIME_MS, 100);
  libring_iter_t *worker = ITERATE(node, op);
  libring_result_t *running = NEXT(worker);
  EVENTUALLY(libring_job_cancelled(running->job));
  libring_result_free(running);
  libring_iter_free(worker);
}

static void a_processor_commits_its_output(ring_node_t *node) {
  RUN(node, libring_op_topic_commit("lower", ring_text("hello")));
  libring_op_t *op = libring_op_topic_work("lower", "capitalize", 1);
  libring_iter_t *processor = ITERATE(node, with_text(op, LIBRING_OUTPUT_TOPIC, "upper"));
  libring_result_t *running = NEXT(processor);
  CHECK(equal(running->job->payload, "hello") && equal(running->claim->topic, "lower"));
  FAILS(node, libring_op_job_postpone(running->job, 1), RING_INVALID, "queue");
  RUN(node, with_text(libring_op_job_complete(running->job), LIBRING_OUTPUT, "HELLO"));
  libring_result_free(running);
  libring_iter_free(processor);

  libring_iter_t *range = ITERATE(node, libring_op_topic_range("upper"));
  libring_result_t *output = NEXT(range);
  CHECK(equal(output->value, "HELLO"));
  ENDS(range, LIBRING_END);
  libring_result_free(output);
  libring_iter_free(range);
}

typedef struct {
  pthread_t thread;
  ring_node_t *node;
  libring_iter_t *worker;
  int completed;
} runner_t;

static void *run_jobs(void *arg) {
  runner_t *runner = arg;
  libring_result_t *running;
  while (libring_iter_next(runner->worker, LIBRING_FOREVER, &running, NULL) == RING_OK) {
    complete(runner->node, running);
    runner->completed++;
  }
  ENDS(runner->worker, LIBRING_END);
  return NULL;
}

static void threads_share_a_worker(ring_node_t *node) {
  libring_iter_t *worker = ITERATE(node, libring_op_queue_work("shared", THREADS));
  runner_t runners[THREADS];
  for (int i = 0; i < THREADS; i++) {
    runners[i] = (runner_t){.node = node, .worker = worker};
    runners[i].thread = spawn(run_jobs, &runners[i]);
  }
  for (int i = 0; i < JOBS; i++) RUN(node, libring_op_job_add("shared", none()));
  RUN(node, libring_op_queue_wait("shared"));

  libring_iter_stop(worker);
  int completed = 0;
  for (int i = 0; i < THREADS; i++) {
    join(runners[i].thread);
    completed += runners[i].completed;
  }
  CHECK(completed == JOBS);
  libring_iter_free(worker);
}

int main(void) {
  ring_node_t *node = open_member();
  a_job_has_its_fields_and_is_answered_once(node);
  a_refused_answer_leaves_the_job_running(node);
  a_job_fails_with_its_last_reference(node);
  only_a_failure_is_counted(node);
  a_stop_lets_the_running_job_finish(node);
  the_concurrency_changes(node);
  the_concurrency_changes_before_the_start(node);
  a_stop_with_a_limit_cancels_the_running_job(node);
  a_free_cancels_the_running_job(node);
  a_cancellation_needs_no_further_read(node);
  a_processor_commits_its_output(node);
  threads_share_a_worker(node);
  libring_close(node);
  return 0;
}
