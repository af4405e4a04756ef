/* libring.h: the results, failures, cancellation and children of jobs. */
#include "typed_check.h"

#define CHILDREN_MAX 999
/* With results of the maximum size, these need several pages. */
#define LARGE_CHILDREN 20

static ring_node_t *node;
static const char *queue;
static const char zeros[RING_RESULT_BYTES_MAX + 1];

static void create_queue(const char *name) {
  queue = name;
  RUN(node, with_int(libring_op_queue_configure(queue), LIBRING_KEEP_COMPLETED_MS, 600000));
}

static libring_op_t *named(libring_op_t *op) { return with_text(op, LIBRING_JOB_REF, "name"); }

static libring_op_t *new_job(void) { return libring_op_job_add(queue, ring_text("payload")); }

static libring_op_t *with_child(libring_op_t *parent, libring_op_t *child) {
  libring_set_children(parent, &child, 1);
  return parent;
}

static libring_op_t *new_family(size_t count) {
  libring_op_t *children[CHILDREN_MAX + 1];
  for (size_t i = 0; i < count; i++) children[i] = new_job();
  libring_op_t *parent = named(new_job());
  libring_set_children(parent, count ? children : NULL, count);
  return parent;
}

static libring_iter_t *start_worker(void) { return ITERATE(node, libring_op_queue_work(queue, 1)); }

static libring_result_t *wait_for_end(void) {
  return CALL(node, named(libring_op_job_wait(queue, NULL)));
}

static void *set_empty_result(void *job) {
  CHECK_STATUS(libring_job_set_result(job, none(), NULL), RING_OK);
  return NULL;
}

static void a_result_is_set_once_and_within_its_limit(void) {
  create_queue("results");
  RUN(node, named(new_job()));
  libring_result_t *again = CALL(node, named(new_job()));
  libring_iter_t *worker = start_worker();
  libring_result_t *running = NEXT(worker);
  const libring_job_t *job = running->job;
  CHECK(again->duplicate && equal(again->id, job->id) && equal(job->ref, "name"));
  CHECK(!job->parent && !job->children && !job->result);

  ring_error_t err;
  ring_bytes_t large = libring_bytes(zeros, sizeof zeros);
  CHECK_ERROR(libring_job_set_result(job, large, &err), err, RING_INVALID, "limit of 65536");
  large.len = RING_PROGRESS_BYTES_MAX + 1;
  CHECK_ERROR(libring_job_set_progress(job, large, &err), err, RING_INVALID, "limit of 1024");
  join(spawn(set_empty_result, (void *)job));
  CHECK_ERROR(libring_job_set_result(job, none(), &err), err, RING_OK, "");
  CHECK_ERROR(libring_job_set_result(job, large, &err), err, RING_INVALID, "second");
  RUN(node, libring_op_job_complete(job));
  CHECK_ERROR(libring_job_set_result(job, none(), &err), err, RING_FENCED, "ended");
  CHECK_ERROR(libring_job_set_progress(job, none(), &err), err, RING_OK, "");

  libring_result_t *ended = wait_for_end();
  job = ended->job;
  CHECK(equal(job->state, "completed") && equal(job->result, "") && !job->progress);
  CHECK(job->worker && job->started_ms > 0 && job->ended_ms >= job->started_ms);
  CHECK_ERROR(libring_job_set_result(job, none(), &err), err, RING_INVALID, "worker");
  CHECK_ERROR(libring_job_set_progress(NULL, none(), &err), err, RING_INVALID, "job");
  libring_result_free(ended);
  libring_result_free(running);
  libring_result_free(again);
  libring_iter_free(worker);
}

static void a_failure_keeps_its_type_and_stack(void) {
  create_queue("failures");
  RUN(node, named(new_job()));
  libring_iter_t *worker = start_worker();
  libring_result_t *running = NEXT(worker);
  libring_op_t *op = with_int(libring_op_job_fail(running->job, "gone"), LIBRING_PERMANENT, 1);
  RUN(node, with_text(with_text(op, LIBRING_ERROR_TYPE, "ENOENT"), LIBRING_STACK, "open\nmain"));

  libring_result_t *ended = wait_for_end();
  CHECK(equal(ended->job->state, "dead") && ended->job->last_failure_count == 1);
  const libring_failure_t *failure = ended->job->last_failures;
  CHECK(failure->attempt == 1 && equal(failure->error, "gone") && failure->worker);
  CHECK(equal(failure->error_type, "ENOENT") && equal(failure->stack, "open\nmain"));
  CHECK(failure->started_ms > 0 && failure->ended_ms >= failure->started_ms);
  libring_result_free(ended);
  libring_result_free(running);
  libring_iter_free(worker);
}

static void a_cancelled_job_commits_nothing(void) {
  create_queue("cancelled");
  RUN(node, named(new_job()));
  libring_iter_t *worker = start_worker();
  libring_result_t *running = NEXT(worker);
  RUN(node, libring_op_job_cancel(queue, running->job->id));
  libring_op_t *steps[] = {libring_op_job_complete(running->job), put("charged", "yes")};
  FAILS(node, libring_op_atomic(steps, COUNT(steps)), RING_FENCED, "");
  CHECK_STATUS(libring_job_set_progress(running->job, ring_text("half"), NULL), RING_OK);
  EVENTUALLY(libring_job_cancelled(running->job));
  libring_result_free(running);

  libring_result_t *ended = wait_for_end();
  CHECK(equal(ended->job->state, "dead") && ended->job->cancelled && is_missing(node, "charged"));
  CHECK(ended->job->last_failure_count == 0);
  libring_result_free(ended);
  libring_iter_free(worker);
}

static void a_wait_ends_with_a_stop_or_with_its_job(void) {
  create_queue("waits");
  RUN(node, named(new_job()));
  libring_loop_t *loop = open_loop(node);
  outcome_t stopped;
  outcome_t cleared;
  start(loop, named(libring_op_job_wait(queue, NULL)), &cleared);
  libring_loop_stop(loop, start(loop, named(libring_op_job_wait(queue, NULL)), &stopped));
  DISPATCH_UNTIL(loop, stopped.has_ended);
  CHECK(stopped.end.code == RING_CANCELLED && !cleared.has_ended);
  RUN(node, libring_op_queue_clear(queue));
  DISPATCH_UNTIL(loop, cleared.has_ended);
  CHECK_STATUS(cleared.end.code, RING_NOT_FOUND);
  libring_loop_free(loop);
}

static libring_op_t *children_from(const char *cursor) {
  return with_text(named(libring_op_job_children(queue, NULL)), LIBRING_CURSOR, cursor);
}

static void pages_cover_the_children_of_one_parent(void) {
  create_queue("pages");
  libring_result_t *added = CALL(node, new_family(LARGE_CHILDREN));
  CHECK(added->item_count == 1 && !added->duplicate);
  libring_iter_t *worker = start_worker();
  for (int i = 0; i <= LARGE_CHILDREN; i++) {
    libring_result_t *running = NEXT(worker);
    const libring_job_t *job = running->job;
    if (i < LARGE_CHILDREN) CHECK(equal(job->parent, added->id));
    else CHECK(job->children->completed == LARGE_CHILDREN);
    ring_bytes_t result = libring_bytes(zeros, RING_RESULT_BYTES_MAX);
    CHECK_STATUS(libring_job_set_result(job, result, NULL), RING_OK);
    RUN(node, libring_op_job_complete(job));
    libring_result_free(running);
  }
  libring_iter_free(worker);

  char cursor[64] = "";
  size_t count = 0;
  for (bool has_more = true; has_more;) {
    libring_result_t *page = CALL(node, children_from(cursor));
    for (size_t i = 0; i < page->item_count; i++, count++) {
      CHECK(equal(page->items[i]->outcome, "completed"));
      CHECK(page->items[i]->value_len == RING_RESULT_BYTES_MAX);
    }
    has_more = page->cursor != NULL;
    if (has_more) snprintf(cursor, sizeof cursor, "%s", page->cursor);
    libring_result_free(page);
  }
  CHECK(count == LARGE_CHILDREN && cursor[0]);

  /* The cursor does not follow the ref to another job. */
  RUN(node, libring_op_job_remove(queue, added->id));
  RUN(node, new_family(LARGE_CHILDREN));
  FAILS(node, children_from(cursor), RING_INTERRUPTED, "");
  libring_result_free(added);
}

static void a_family_is_one_step(void) {
  create_queue("steps");
  ring_error_t err;
  libring_op_t *failing[] = {new_family(3), libring_op_expect("test", ring_text("absent"), 1)};
  CHECK_STATUS(libring_call(node, libring_op_atomic(failing, 2), NULL, &err), RING_CONFLICT);
  CHECK(err.detail == 1);

  libring_op_t *steps[] = {with_child(new_job(), new_job()), new_family(0)};
  libring_result_t *added = CALL(node, libring_op_atomic(steps, COUNT(steps)));
  libring_result_t *found = CALL(node, named(libring_op_job_get(queue, NULL)));
  CHECK(added->item_count == 2 && equal(added->items[1]->id, found->job->id));
  CHECK(equal(found->job->state, "waiting") && found->job->children->pending == 0);
  libring_result_free(found);
  libring_result_free(added);
}

static void a_ref_stays_taken_while_a_seek_indexes_the_queue(void) {
  create_queue("seek");
  for (int batch = 0; batch < 5; batch++) {
    libring_op_t *jobs[1000];
    for (size_t i = 0; i < COUNT(jobs); i++) jobs[i] = with_text(new_job(), LIBRING_JOB_KEY, "key");
    RUN(node, libring_op_job_add_many(jobs, COUNT(jobs)));
  }
  RUN(node, named(new_job()));
  RUN(node, libring_op_proc_seek(queue, "queue:seek", ">"));
  libring_result_t *again = CALL(node, named(new_job()));
  CHECK(again->duplicate);
  libring_result_free(again);
}

static ring_status_t add_named_job(libring_txn_t *txn, void *arg) {
  (void)arg;
  return libring_txn_call(txn, named(new_job()), NULL);
}

static void a_taken_ref_is_named(void) {
  create_queue("taken");
  RUN(node, named(new_job()));
  const char *text = "the ref \"name\" is taken";
  ring_error_t error;
  CHECK(libring_transact(node, add_named_job, NULL, &error) == RING_NAME_TAKEN);
  CHECK(strstr(error.text, text) && !strstr(error.text, "proc"));
  libring_op_t *step = named(new_job());
  FAILS(node, libring_op_atomic(&step, 1), RING_NAME_TAKEN, text);
}

static void bad_names_and_families_change_nothing(void) {
  create_queue("refusals");
  FAILS(node, libring_op_job_cancel(queue, NULL), RING_INVALID, "LIBRING_JOB_REF");
  FAILS(node, named(libring_op_job_cancel(queue, "1-1")), RING_INVALID, "LIBRING_JOB_REF");
  FAILS(node, children_from("1-1"), RING_INVALID, "cursor");
  FAILS(node, new_family(CHILDREN_MAX + 1), RING_INVALID, "999");
  FAILS(node, with_child(put("k", "v"), new_job()), RING_INVALID, "libring_set_children");
  FAILS(node, with_child(new_job(), NULL), RING_INVALID, "NULL");
  FAILS(node, with_child(new_job(), named(new_job())), RING_INVALID, "a child with a ref");
  FAILS(node, with_child(new_job(), new_family(1)), RING_INVALID, "without children");
  FAILS(node, with_child(new_job(), libring_op_job_add("other", none())), RING_INVALID, "queue");
  FAILS(node, with_child(new_job(), libring_op_jobs(queue)), RING_INVALID, "expected");
  libring_op_t *own_child = new_job();
  FAILS(node, with_child(own_child, own_child), RING_INVALID, "twice");

  libring_result_t *page = CALL(node, libring_op_jobs(queue));
  CHECK(page->item_count == 0);
  libring_result_free(page);
}

int main(void) {
  node = open_member();
  a_result_is_set_once_and_within_its_limit();
  a_failure_keeps_its_type_and_stack();
  a_cancelled_job_commits_nothing();
  a_wait_ends_with_a_stop_or_with_its_job();
  pages_cover_the_children_of_one_parent();
  a_family_is_one_step();
  a_ref_stays_taken_while_a_seek_indexes_the_queue();
  a_taken_ref_is_named();
  bad_names_and_families_change_nothing();
  libring_close(node);
  return 0;
}
