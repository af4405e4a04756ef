/* ring.h: a taken job counts as received exactly if the host has drained it. */
#include "check.h"

static ring_node_t *node;
static ring_proc_t queue;

/* What a take has returned. */
typedef struct {
  ring_id_t run;
  uint32_t attempts;
  int was_delivered;
} taken_t;

static ring_status_t call(ring_op_t op) {
  ring_event_t done;
  ring_status_t status = ring_call(node, &op, &done, NULL);
  ring_events_release(&done, 1);
  return status;
}

static ring_op_t on_queue(uint16_t code) {
  ring_op_t op = ring_op(code);
  op.partition = queue.topic;
  return op;
}

/* Creates a queue with one job, which cannot return by a stall. */
static void create_queue(const char *name) {
  queue = ring_proc(ring_text(name), none());
  ring_arg_t stall = ring_arg(RING_ARG_STALL_TIMEOUT, 3600 * SECONDS);
  ring_op_t configure = on_queue(RING_OP_QUEUE_CONFIGURE);
  configure.args = &stall;
  configure.n_args = 1;
  CHECK_STATUS(call(configure), RING_OK);
  CHECK_STATUS(call(on_queue(RING_OP_JOB_ADD)), RING_OK);
}

static ring_op_t new_take(void) {
  ring_op_t op = ring_op(RING_OP_JOB_TAKE);
  op.procs = &queue;
  op.n_procs = 1;
  op.wait_ns = -1;
  return op;
}

/* Reads the single job of an event, and releases the event. */
static taken_t read_job(ring_event_t *event) {
  ring_record_t record;
  ring_bytes_t rest = ring_records(event);
  CHECK(event->status == RING_OK && ring_record_next(&rest, &record) && rest.len == 0);
  taken_t job = {ring_taken_run(&record), ring_job(&record).attempts,
                 ring_field(record.headers, RING_FIELD_WAS_DELIVERED).ptr != NULL};
  ring_events_release(event, 1);
  return job;
}

static taken_t take(void) {
  ring_op_t op = new_take();
  ring_event_t done;
  op.wait_ns = 60 * SECONDS;
  CHECK_STATUS(ring_call(node, &op, &done, NULL), RING_OK);
  return read_job(&done);
}

static ring_event_t drain_one(ring_cq_t *cq) {
  ring_event_t event;
  while (ring_cq_drain(cq, &event, 1) == 0) CHECK_STATUS(ring_cq_wait(cq, 60 * SECONDS), RING_OK);
  return event;
}

/* Returns a queue that holds the DONE of a take. */
static ring_cq_t *take_without_drain(void) {
  ring_cq_t *cq = new_queue();
  ring_op_t op = new_take();
  CHECK_STATUS(ring_submit(node, cq, &op, NULL), RING_OK);
  CHECK_STATUS(ring_cq_wait(cq, 60 * SECONDS), RING_OK);
  return cq;
}

static ring_status_t finish(ring_id_t run, int releases, int is_unreceived) {
  ring_arg_t args[] = {ring_arg(RING_ARG_RELEASE, releases),
                       ring_arg(RING_ARG_UNRECEIVED, is_unreceived)};
  ring_op_t op = ring_op(RING_OP_RUN_FINISH);
  op.target = run;
  op.args = args;
  op.n_args = 2;
  return call(op);
}

static void a_drained_job_outlives_its_completion_queue(void) {
  create_queue("drained");
  ring_cq_t *cq = take_without_drain();
  ring_event_t done = drain_one(cq);
  taken_t job = read_job(&done);
  ring_cq_free(cq);
  CHECK(!job.was_delivered && ring_run_is_held(node, job.run) == 1);

  CHECK_STATUS(finish(job.run, 1, 0), RING_OK);
  CHECK(ring_run_is_held(node, job.run) == 0);
  CHECK_STATUS(finish(job.run, 0, 0), RING_CANCELLED);
  job = take();
  CHECK(job.was_delivered && job.attempts == 0);
}

static void a_freed_queue_returns_its_jobs_unmarked(void) {
  create_queue("freed");
  ring_cq_free(take_without_drain());
  taken_t job = take();
  CHECK(!job.was_delivered && job.attempts == 0);
}

static void a_cancellation_loses_and_marks_no_job(void) {
  create_queue("cancelled");
  ring_cq_t *cq = new_queue();
  for (int i = 0; i < 50; i++) {
    ring_op_t op = new_take();
    ring_id_t id;
    CHECK_STATUS(ring_submit(node, cq, &op, &id), RING_OK);
    ring_cq_wait(cq, i * SECONDS / 50000);
    int is_cancelled = ring_cancel(node, id) == RING_OK;
    ring_event_t done = drain_one(cq);
    CHECK_STATUS(done.status, is_cancelled ? RING_CANCELLED : RING_OK);
    if (is_cancelled) ring_events_release(&done, 1);
    else CHECK_STATUS(finish(read_job(&done).run, 1, 1), RING_OK);
  }
  ring_cq_free(cq);
  taken_t job = take();
  CHECK(!job.was_delivered && job.attempts == 0);
}

static void only_a_taken_job_returns_as_unreceived(void) {
  create_queue("unreceived");
  ring_id_t run = take().run;
  CHECK_STATUS(finish(run, 0, 1), RING_INVALID);
  CHECK_STATUS(finish(run, 1, 1), RING_OK);
  taken_t job = take();
  CHECK(!job.was_delivered && job.run != run && ring_run_is_held(node, run) == 0);
  CHECK_STATUS(finish(job.run, 1, 0), RING_OK);

  ring_cq_t *cq = new_queue();
  ring_op_t work = on_queue(RING_OP_QUEUE_WORK);
  CHECK_STATUS(ring_submit(node, cq, &work, NULL), RING_OK);
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_WORKING);
  ring_event_t offer = drain_one(cq);
  CHECK(offer.kind == RING_EV_RUN);
  CHECK_STATUS(finish(offer.id, 1, 1), RING_MISUSE);
  job = read_job(&offer);
  CHECK(job.was_delivered && job.run == 0);
  ring_cq_free(cq);
}

static void misuse_is_refused(void) {
  create_queue("misused");
  ring_op_t begin = ring_op(RING_OP_RUN_BEGIN);
  begin.target = take().run;
  CHECK_STATUS(call(begin), RING_MISUSE);
  CHECK_STATUS(ring_run_is_held(node, 7), RING_INVALID);
  CHECK_STATUS(ring_run_is_held(NULL, begin.target), RING_INVALID);

  ring_op_t op = new_take();
  op.limit = UINT64_MAX;
  CHECK_STATUS(call(op), RING_INVALID);
  op = new_take();
  op.n_procs = 0;
  CHECK_STATUS(call(op), RING_INVALID);
  queue.flags = RING_PROC_SHARED;
  CHECK_STATUS(call(new_take()), RING_INVALID);
}

static void a_close_withdraws_the_jobs_that_are_not_drained(void) {
  create_queue("closed");
  ring_cq_t *cq = take_without_drain();
  CHECK_STATUS(ring_node_close(node, cq, 0, -1), RING_OK);
  ring_event_t done = next_event(cq, NULL, 0);
  CHECK(done.kind == RING_EV_DONE && done.status == RING_CANCELLED);
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_CLOSED);
  ring_cq_free(cq);
}

int main(void) {
  node = new_node();
  a_drained_job_outlives_its_completion_queue();
  a_freed_queue_returns_its_jobs_unmarked();
  a_cancellation_loses_and_marks_no_job();
  only_a_taken_job_returns_as_unreceived();
  misuse_is_refused();
  a_close_withdraws_the_jobs_that_are_not_drained();
  ring_node_free(node);
  return 0;
}
