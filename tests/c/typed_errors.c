/* libring.h: a mistake gets a status and a message, has no effect, and leaks nothing. */
#include "typed_check.h"

#define REFUSED(node, op, part) FAILS(node, op, RING_INVALID, part)

static ring_status_t commit_nothing(libring_txn_t *txn, void *arg) {
  (void)txn;
  (void)arg;
  return RING_OK;
}

static void a_put_takes_no_condition(ring_node_t *node) {
  RUN(node, put("guarded", "old"));
  REFUSED(node, with_int(put("guarded", "new"), LIBRING_AFTER_REVISION, 999),
          "libring_op_put: LIBRING_AFTER_REVISION does not apply");
  FAILS(node, libring_op_compare_and_set("test", ring_text("guarded"), 999, ring_text("new")),
        RING_CONFLICT, "libring_op_compare_and_set");
  CHECK(has_value(node, "guarded", "old"));
}

static void a_lock_has_a_name_and_one_holder(ring_node_t *node) {
  REFUSED(node, with_text(libring_op_lock(""), LIBRING_HOLDER, "backup"), "name must not be empty");
  RUN(node, libring_op_lock("backup"));
  FAILS(node, try_lock("backup"), RING_TAKEN, "backup");
}

static void a_range_deletion_takes_no_limit_and_needs_a_bound(ring_node_t *node) {
  RUN(node, put("range/1", "kept"));
  libring_op_t *op = with_text(libring_op_delete_range("test"), LIBRING_PREFIX, "range/");
  REFUSED(node, with_int(op, LIBRING_LIMIT, 1), "LIBRING_LIMIT does not apply");
  REFUSED(node, libring_op_delete_range("test"), "LIBRING_PREFIX");
  REFUSED(node, with_text(libring_op_delete_range("test"), LIBRING_PREFIX, ""), "libring_op_clear");
  REFUSED(node, with_text(libring_op_delete_range("test"), LIBRING_TO, ""), "LIBRING_TO");
  REFUSED(node, with_text(libring_op_clear("test"), LIBRING_PREFIX, "other/"), "LIBRING_PREFIX");
  CHECK(has_value(node, "range/1", "kept"));
}

static void constructors_refuse_null(ring_node_t *node) {
  REFUSED(node, libring_op_get(NULL, none()), "libring_op_get: partition");
  REFUSED(node, libring_op_get_many("test", NULL, 2), "keys");
  REFUSED(node, libring_op_lock(NULL), "libring_op_lock: name");
  REFUSED(node, libring_op_release(NULL), "libring_op_release: lease");
  REFUSED(node, libring_op_job_complete(NULL), "libring_op_job_complete: job");
  REFUSED(node, libring_op_respond(NULL, none()), "libring_op_respond: request");
  REFUSED(node, libring_op_atomic(NULL, 1), "owned");
  libring_op_t *op = libring_op_topic_commit("topic", none());
  libring_set_header(op, NULL, none());
  REFUSED(node, op, "a header's name");
}

static void functions_refuse_null(ring_node_t *node) {
  ring_error_t err;
  libring_iter_t *iter = (libring_iter_t *)&err;
  libring_loop_t *loop = (libring_loop_t *)&err;
  libring_result_t *result;
  REFUSED(node, NULL, "libring_op_t");
  REFUSED(NULL, get("key"), "ring_node_t");
  CHECK_ERROR(libring_iter_open(NULL, libring_op_events(), &iter, &err), err, RING_INVALID, "node");
  CHECK_ERROR(libring_iter_open(node, NULL, &iter, &err), err, RING_INVALID, "libring_op_t");
  CHECK_ERROR(libring_iter_open(node, libring_op_events(), NULL, &err), err, RING_INVALID, "out");
  CHECK_ERROR(libring_iter_next(NULL, 0, &result, &err), err, RING_INVALID, "libring_iter_t");
  CHECK_ERROR(libring_loop_open(NULL, &loop, &err), err, RING_INVALID, "ring_node_t");
  CHECK_ERROR(libring_loop_open(node, NULL, &err), err, RING_INVALID, "out");
  CHECK(iter == NULL && loop == NULL);
  CHECK_ERROR(libring_transact(NULL, commit_nothing, NULL, &err), err, RING_INVALID, "ring_node_t");
  CHECK_ERROR(libring_transact(node, NULL, NULL, &err), err, RING_INVALID, "body");
  CHECK_STATUS(libring_txn_call(NULL, get("key"), NULL), RING_INVALID);
  CHECK_STATUS(libring_loop_fd(NULL), RING_INVALID);
  CHECK_STATUS(libring_loop_dispatch(NULL), RING_INVALID);
  CHECK(libring_loop_start(NULL, get("key"), record, NULL) == 0);
  CHECK(!libring_lease_held(node, NULL));
  CHECK(libring_job_cancelled(NULL));
  CHECK(libring_request_cancelled(NULL));
}

static void functions_without_a_status_ignore_null(void) {
  libring_set_int(NULL, LIBRING_LIMIT, 1);
  libring_set_bytes(NULL, LIBRING_PREFIX, none());
  libring_set_header(NULL, "name", none());
  libring_op_free(NULL);
  libring_result_free(NULL);
  libring_iter_stop(NULL);
  libring_iter_free(NULL);
  libring_loop_stop(NULL, 1);
  libring_loop_free(NULL);
  libring_close(NULL);
}

static void an_open_checks_its_arguments(void) {
  ring_error_t err;
  ring_node_t *node = (ring_node_t *)&err;
  ring_options_t options = memory_options();
  CHECK_ERROR(libring_connect(NULL, NULL, &node, &err), err, RING_INVALID, "addresses");
  CHECK(node == NULL);
  CHECK_ERROR(libring_connect(" , ", NULL, &node, &err), err, RING_INVALID, "addresses");
  CHECK_ERROR(libring_open(NULL, &node, &err), err, RING_INVALID, "ring_options_t");
  CHECK_ERROR(libring_open(&options, NULL, &err), err, RING_INVALID, "out");
  options.size = 0;
  CHECK_ERROR(libring_open(&options, &node, &err), err, RING_INVALID, "size");
}

static void wrong_lengths_are_refused(ring_node_t *node) {
  ring_bytes_t key = ring_text("refused");
  REFUSED(node, libring_op_put("test", key, libring_bytes(NULL, 3)), "value");
  REFUSED(node, libring_op_put("test", key, libring_bytes("x", (size_t)-1)), "too large");
  REFUSED(node, libring_op_get_many("test", &key, (size_t)-1), "keys");
  REFUSED(node, libring_op_batch(NULL, 0), "count");
  libring_op_t *op = libring_op_partitions();
  libring_set_bytes(op, LIBRING_PREFIX, libring_bytes(NULL, 1));
  REFUSED(node, op, "LIBRING_PREFIX");
}

static void wrong_options_are_refused(ring_node_t *node) {
  REFUSED(node, with_int(put("refused", ""), LIBRING_TTL_MS, 0), "LIBRING_TTL_MS must be");
  REFUSED(node, with_int(put("refused", ""), LIBRING_TTL_MS, INT64_MAX), "too large");
  REFUSED(node, with_int(put("refused", ""), LIBRING_TIMEOUT_MS, -2), "LIBRING_FOREVER");
  REFUSED(node, with_int(put("refused", ""), LIBRING_EPHEMERAL, 2), "0 or 1");
  REFUSED(node, with_int(put("refused", ""), (libring_int_option_t)999, 1), "999");
  REFUSED(node, with_int(put("refused", ""), (libring_int_option_t)LIBRING_PREFIX, 1),
          "LIBRING_PREFIX is not an option of libring_set_int");
  REFUSED(node, with_int(libring_op_increment("test", ring_text("refused"), 1), LIBRING_MAX, 0),
          "outside a transaction");
  REFUSED(node, with_int(libring_op_job_add("queue", none()), LIBRING_DEDUPE_WINDOW_MS, 1000),
          "needs LIBRING_DEDUPE_KEY");

  libring_op_t *op = with_int(put("refused", ""), LIBRING_TTL_MS, 60000);
  REFUSED(node, with_int(op, LIBRING_EPHEMERAL, 1), "not both");

  REFUSED(node, with_int(put("refused", ""), LIBRING_MAX_BYTES, 4096), "needs LIBRING_TTL_MS");
  op = with_int(put("refused", ""), LIBRING_TTL_MS, 60000);
  REFUSED(node, with_int(op, LIBRING_MAX_BYTES, 0), "LIBRING_MAX_BYTES must be at least 1");
  libring_op_t *page = with_int(put("refused", ""), LIBRING_MAX_BYTES, 4096);
  libring_op_t *mixed[] = {with_int(put("session", ""), LIBRING_TTL_MS, 60000),
                           with_int(page, LIBRING_TTL_MS, 60000)};
  REFUSED(node, libring_op_batch(mixed, COUNT(mixed)), "differ in LIBRING_MAX_BYTES");

  op = put("refused", "");
  libring_set_header(op, "name", none());
  libring_set_int(op, LIBRING_LIMIT, 1);
  libring_set_int(op, LIBRING_TTL_MS, 60000);
  REFUSED(node, op, "libring_set_header does not apply"); /* the first error is kept */
}

static void a_refused_operation_frees_its_parts(ring_node_t *node) {
  libring_op_t *with_null[] = {put("refused", ""), NULL, put("other", "")};
  REFUSED(node, libring_op_atomic(with_null, COUNT(with_null)), "owned[1]");
  libring_op_t *part = put("refused", "");
  libring_op_t *repeated[] = {part, part};
  REFUSED(node, libring_op_atomic(repeated, COUNT(repeated)), "owned[1]");
  libring_op_t *with_read[] = {put("refused", ""), get("key")};
  REFUSED(node, libring_op_atomic(with_read, COUNT(with_read)), "owned[1]: libring_op_get");
  libring_op_t *mixed[] = {put("refused", ""), libring_op_delete("other", ring_text("key"))};
  REFUSED(node, libring_op_batch(mixed, COUNT(mixed)), "libring_op_atomic");
  part = with_int(put("refused", ""), LIBRING_TIMEOUT_MS, 1000);
  REFUSED(node, libring_op_batch(&part, 1), "LIBRING_TIMEOUT_MS does not apply");
  part = libring_op_topic_commit("topic", none());
  REFUSED(node, libring_op_ack_commit(NULL, &part, 1), "token");
  part = put("refused", "");
  libring_op_free(libring_op_atomic(&part, 1));
}

static void an_operation_needs_the_right_function(ring_node_t *node) {
  ring_error_t err;
  libring_iter_t *iter;
  REFUSED(node, libring_op_scan("test"), "libring_iter_open");
  REFUSED(node, libring_op_expect("test", ring_text("key"), 0), "transaction");
  CHECK_ERROR(libring_iter_open(node, put("refused", ""), &iter, &err), err, RING_INVALID,
              "libring_call");
}

static void a_lease_or_a_claim_needs_out(ring_node_t *node) {
  ring_error_t err;
  libring_op_t *ops[] = {libring_op_lock("unseen"), libring_op_claim("topic", "proc"),
                         libring_op_subscribe("topic")};
  for (size_t i = 0; i < COUNT(ops); i++) {
    CHECK_ERROR(libring_call(node, ops[i], NULL, &err), err, RING_INVALID, "out must not be NULL");
  }
  RUN(node, try_lock("unseen"));
}

static void a_closed_node_refuses_everything(void) {
  ring_node_t *node = open_member();
  libring_result_t *held = CALL(node, libring_op_lock("lock"));
  ring_cq_t *cq = new_queue();
  CHECK_STATUS(ring_node_close(node, cq, 0, -1), RING_OK);
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_CLOSED);

  ring_error_t err;
  libring_iter_t *iter;
  FAILS(node, put("key", "value"), RING_CLOSED, "closed");
  CHECK_ERROR(libring_iter_open(node, libring_op_events(), &iter, &err), err, RING_CLOSED, "");
  CHECK_ERROR(libring_iter_open(node, libring_op_scan("test"), &iter, &err), err, RING_CLOSED, "");
  CHECK_ERROR(libring_transact(node, commit_nothing, NULL, &err), err, RING_CLOSED, "");
  CHECK(!libring_lease_held(node, held->lease));
  libring_result_free(held);
  libring_close(node);
  ring_cq_free(cq);
}

static void handles_outlive_their_node(void (*end_node)(ring_node_t *)) {
  ring_node_t *node = open_member();
  RUN(node, libring_op_job_add("queue", ring_text("payload")));
  libring_iter_t *worker = ITERATE(node, libring_op_queue_work("queue", 1));
  libring_result_t *running = NEXT(worker);
  libring_loop_t *loop = open_loop(node);
  outcome_t watch;
  start(loop, libring_op_watch("test"), &watch);

  end_node(node);
  CHECK(equal(running->job->payload, "payload"));
  CHECK(libring_job_cancelled(running->job));
  ENDS(worker, RING_CLOSED);
  outcome_t completion;
  start(loop, libring_op_job_complete(running->job), &completion);
  DISPATCH_UNTIL(loop, watch.has_ended && completion.has_ended);
  CHECK_STATUS(watch.end.code, RING_CLOSED);
  CHECK_STATUS(completion.end.code, RING_CLOSED);

  libring_iter_stop(worker);
  libring_iter_free(worker);
  libring_loop_free(loop);
  libring_result_free(running);
}

int main(void) {
  ring_node_t *node = open_member();
  a_put_takes_no_condition(node);
  a_lock_has_a_name_and_one_holder(node);
  a_range_deletion_takes_no_limit_and_needs_a_bound(node);
  constructors_refuse_null(node);
  functions_refuse_null(node);
  wrong_lengths_are_refused(node);
  wrong_options_are_refused(node);
  a_refused_operation_frees_its_parts(node);
  an_operation_needs_the_right_function(node);
  a_lease_or_a_claim_needs_out(node);
  CHECK(is_missing(node, "refused"));
  libring_close(node);

  functions_without_a_status_ignore_null();
  an_open_checks_its_arguments();
  a_closed_node_refuses_everything();
  handles_outlive_their_node(libring_close);
  handles_outlive_their_node(ring_node_free);
  return 0;
}
