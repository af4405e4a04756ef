/* libring.h: transactions with a body, and libring_op_atomic(). */
#include "typed_check.h"

#define STEP(txn, op) CHECK_STATUS(libring_txn_call(txn, op, NULL), RING_OK)

/* A body that sets a key, adds `step` without checking it, and returns `status`. It reads nothing,
 * so it runs once. */
typedef struct {
  const char *key;
  libring_op_t *step;
  ring_status_t status;
} script_t;

static ring_status_t follow_script(libring_txn_t *txn, void *arg) {
  script_t *script = arg;
  STEP(txn, put(script->key, "written"));
  libring_txn_call(txn, script->step, NULL);
  script->step = NULL;
  return script->status;
}

/* Commits a write of `key` together with `step`. */
typedef ring_status_t commit_t(ring_node_t *node, const char *key, libring_op_t *step,
                               ring_error_t *err);

static ring_status_t commit_with_body(ring_node_t *node, const char *key, libring_op_t *step,
                                      ring_error_t *err) {
  script_t script = {key, step, RING_OK};
  return libring_transact(node, follow_script, &script, err);
}

static ring_status_t commit_with_atomic(ring_node_t *node, const char *key, libring_op_t *step,
                                        ring_error_t *err) {
  libring_op_t *steps[] = {put(key, "written"), step};
  return libring_call(node, libring_op_atomic(steps, COUNT(steps)), NULL, err);
}

static void any_status_of_the_body_aborts(ring_node_t *node) {
  ring_status_t statuses[] = {LIBRING_ABORTED, RING_NOT_FOUND, RING_CONFLICT, 42};
  for (size_t i = 0; i < COUNT(statuses); i++) {
    script_t script = {"aborted", put("other", ""), statuses[i]};
    ring_error_t err;
    CHECK_ERROR(libring_transact(node, follow_script, &script, &err), err, statuses[i], "body");
    CHECK(is_missing(node, "aborted"));
  }
}

static void a_refused_or_failed_step_commits_nothing(ring_node_t *node, commit_t *commit) {
  ring_bytes_t key = ring_text("missing");
  struct {
    libring_op_t *step;
    ring_status_t status;
    const char *part;
  } cases[] = {
      {NULL, RING_INVALID, "NULL"},
      {libring_op_put(NULL, key, none()), RING_INVALID, "partition"},
      {libring_op_lock("lock"), RING_INVALID, "libring_op_lock"},
      {with_int(put("key", ""), LIBRING_TIMEOUT_MS, 1), RING_INVALID, "LIBRING_TIMEOUT_MS"},
      {with_int(get("key"), LIBRING_LOCAL, 1), RING_INVALID, "libring_op_get"},
      {libring_op_expect("test", key, 999), RING_CONFLICT, "missing"},
      {with_int(libring_op_increment("test", key, -1), LIBRING_MIN, 0), RING_OUT_OF_BOUNDS, ""},
  };
  for (size_t i = 0; i < COUNT(cases); i++) {
    ring_error_t err;
    CHECK_ERROR(commit(node, "refused", cases[i].step, &err), err, cases[i].status, cases[i].part);
    CHECK(is_missing(node, "refused"));
  }
}

static libring_op_t *evictable(libring_op_t *op, int64_t max_bytes) {
  return with_int(with_int(op, LIBRING_TTL_MS, 600000), LIBRING_MAX_BYTES, max_bytes);
}

static void a_step_has_an_expiry_and_a_budget(ring_node_t *node, commit_t *commit) {
  ring_error_t err;
  libring_op_t *step = evictable(libring_op_increment("test", ring_text("hits"), 1), 1024);
  CHECK_ERROR(commit(node, "lasting", step, &err), err, RING_OK, "");
  libring_result_t *expiry = CALL(node, libring_op_ttl("test", ring_text("hits")));
  CHECK(expiry->ttl_ms > 0 && expiry->ttl_ms <= 600000);
  libring_result_free(expiry);

  step = evictable(put("page", ""), 1023);
  CHECK_ERROR(commit(node, "lasting", step, &err), err, RING_TOO_LARGE, "budget");
  CHECK_ERROR(commit(node, "other", evictable(put("page", ""), 1024), &err), err, RING_OK, "");
  CHECK(is_missing(node, "hits") && has_value(node, "lasting", "written"));

  CHECK_ERROR(commit(node, "other", libring_op_persist("test", ring_text("page")), &err), err, RING_OK, "");
  expiry = CALL(node, libring_op_ttl("test", ring_text("page")));
  CHECK(expiry->ttl_ms == LIBRING_FOREVER && !expiry->evictable);
  libring_result_free(expiry);
  step = evictable(libring_op_expire("test", ring_text("page")), 1024);
  CHECK_ERROR(commit(node, "other", step, &err), err, RING_OK, "");
  expiry = CALL(node, libring_op_ttl("test", ring_text("page")));
  CHECK(expiry->ttl_ms > 0 && expiry->evictable && !expiry->ephemeral);
  libring_result_free(expiry);
}

static void a_lease_fences_a_commit(ring_node_t *node, commit_t *commit) {
  ring_error_t err;
  RUN(node, libring_op_clear("test"));
  libring_result_t *held = CALL(node, libring_op_lock("fence"));
  CHECK_ERROR(commit(node, "held", libring_op_expect_held(held->lease), &err), err, RING_OK, "");
  CHECK(libring_lease_held(node, held->lease));
  CHECK_ERROR(commit(node, "released", libring_op_release(held->lease), &err), err, RING_OK, "");
  CHECK(!libring_lease_held(node, held->lease) && has_value(node, "released", "written"));

  libring_result_t *successor = CALL(node, try_lock("fence"));
  CHECK_ERROR(commit(node, "fenced", libring_op_release(held->lease), &err), err, RING_NOT_HELD, "");
  CHECK(is_missing(node, "fenced"));
  RUN(node, libring_op_release(successor->lease));
  libring_result_free(successor);
  libring_result_free(held);
}

static void only_a_commit_completes_a_job(ring_node_t *node, commit_t *commit) {
  libring_iter_t *worker = ITERATE(node, libring_op_queue_work("queue", 1));
  ring_error_t err;
  /* The second job arrives only if the commit has freed the worker's slot. */
  for (int i = 0; i < 2; i++) {
    CHECK_ERROR(commit(node, "added", libring_op_job_add("queue", none()), &err), err, RING_OK, "");
    libring_result_t *running = NEXT(worker);
    const libring_job_t *job = running->job;
    CHECK(job->failures == 0);

    script_t script = {"aborted", libring_op_job_complete(job), LIBRING_ABORTED};
    CHECK_STATUS(libring_transact(node, follow_script, &script, NULL), LIBRING_ABORTED);
    libring_op_t *steps[] = {libring_op_job_complete(job),
                             libring_op_expect("test", ring_text("missing"), 999)};
    CHECK_STATUS(libring_call(node, libring_op_atomic(steps, 2), NULL, &err), RING_CONFLICT);
    CHECK(err.detail == 1);

    CHECK_ERROR(commit(node, "done", libring_op_job_complete(job), &err), err, RING_OK, "");
    CHECK_ERROR(commit(node, "twice", libring_op_job_complete(job), &err), err, RING_MISUSE, "");
    CHECK(is_missing(node, "twice"));
    libring_result_free(running);
    RUN(node, with_int(libring_op_queue_wait("queue"), LIBRING_TIMEOUT_MS, WAIT_MS));
  }
  libring_iter_stop(worker);
  ENDS(worker, LIBRING_END);
  libring_iter_free(worker);
}

static ring_status_t read_own_writes(libring_txn_t *txn, void *caller) {
  CHECK(pthread_equal(pthread_self(), *(pthread_t *)caller));
  const libring_result_t *before;
  CHECK_STATUS(libring_txn_call(txn, get("own/a"), &before), RING_OK);
  STEP(txn, libring_op_delete("test", ring_text("own/a")));
  STEP(txn, put("own/b", "2"));
  STEP(txn, with_int(put("own/c", "3"), LIBRING_TTL_MS, 600000));

  const libring_result_t *after = before;
  CHECK_STATUS(libring_txn_call(txn, get("own/a"), &after), RING_NOT_FOUND);
  CHECK(after == NULL);
  libring_op_t *scan = with_text(libring_op_scan("test"), LIBRING_PREFIX, "own/");
  CHECK_STATUS(libring_txn_call(txn, with_int(scan, LIBRING_REVERSE, 1), &after), RING_OK);
  CHECK(after->item_count == 2);
  CHECK(equal(after->items[0]->key, "own/c") && equal(after->items[1]->value, "2"));
  CHECK(equal(before->value, "1"));
  STEP(txn, libring_op_increment("test", ring_text("own/b"), 5));
  return RING_OK;
}

static void a_body_reads_its_own_writes(ring_node_t *node) {
  RUN(node, put("own/a", "1"));
  pthread_t caller = pthread_self();
  CHECK_STATUS(libring_transact(node, read_own_writes, &caller, NULL), RING_OK);
  CHECK(is_missing(node, "own/a") && has_value(node, "own/b", "7"));
  libring_result_t *expiry = CALL(node, libring_op_ttl("test", ring_text("own/c")));
  CHECK(expiry->ttl_ms > 0);
  libring_result_free(expiry);
}

typedef struct {
  ring_node_t *node;
  int attempts;
} race_t;

static ring_status_t copy_during_a_write(libring_txn_t *txn, void *arg) {
  race_t *race = arg;
  const libring_result_t *source;
  CHECK_STATUS(libring_txn_call(txn, get("source"), &source), RING_OK);
  if (++race->attempts == 1) {
    RUN(race->node, put("source", "new"));
    STEP(txn, put("discarded", ""));
  }
  return libring_txn_call(txn, put("copy", source->value), NULL);
}

static void a_stale_read_repeats_the_body(ring_node_t *node) {
  RUN(node, put("source", "old"));
  race_t race = {node, 0};
  CHECK_STATUS(libring_transact(node, copy_during_a_write, &race, NULL), RING_OK);
  CHECK(race.attempts == 2 && has_value(node, "copy", "new") && is_missing(node, "discarded"));
}

static ring_status_t add_one(libring_txn_t *txn, void *arg) {
  (void)arg;
  const libring_result_t *total;
  CHECK_STATUS(libring_txn_call(txn, get("total"), &total), RING_OK);
  char sum[16];
  snprintf(sum, sizeof sum, "%d", atoi(total->value) + 1);
  return libring_txn_call(txn, put("total", sum), NULL);
}

static void *add_ten(void *node) {
  for (int i = 0; i < 10; i++) CHECK_STATUS(libring_transact(node, add_one, NULL, NULL), RING_OK);
  return NULL;
}

static void concurrent_bodies_lose_no_update(ring_node_t *node) {
  RUN(node, put("total", "0"));
  pthread_t threads[4];
  for (size_t i = 0; i < COUNT(threads); i++) threads[i] = spawn(add_ten, node);
  for (size_t i = 0; i < COUNT(threads); i++) join(threads[i]);
  CHECK(has_value(node, "total", "40"));
}

int main(void) {
  ring_node_t *node = open_member();
  commit_t *commits[] = {commit_with_body, commit_with_atomic};
  for (size_t i = 0; i < COUNT(commits); i++) {
    a_refused_or_failed_step_commits_nothing(node, commits[i]);
    only_a_commit_completes_a_job(node, commits[i]);
    a_lease_fences_a_commit(node, commits[i]);
    a_step_has_an_expiry_and_a_budget(node, commits[i]);
  }
  any_status_of_the_body_aborts(node);
  a_body_reads_its_own_writes(node);
  a_stale_read_repeats_the_body(node);
  concurrent_bodies_lose_no_update(node);
  libring_close(node);
  return 0;
}
