/* libring.h: mirrors, with blocking calls and in a loop. */
#include "typed_check.h"

static libring_op_t *mirror_of(const char *prefix) {
  return with_text(libring_op_mirror("test"), LIBRING_PREFIX, prefix);
}

static uint64_t revision_of(ring_node_t *node, libring_op_t *op) {
  libring_result_t *result = CALL(node, op);
  uint64_t revision = result->revision;
  libring_result_free(result);
  return revision;
}

static void reads_return_results(ring_node_t *node) {
  ring_error_t err;
  uint64_t first = revision_of(node, put("read/a", "apple"));
  libring_result_t *opened = CALL(node, mirror_of("read/"));
  const ring_mirror_t *mirror = opened->mirror;
  CHECK(opened->revision == first);
  uint64_t second = revision_of(node, put("read/b", "pear"));
  CHECK(revision_of(node, libring_op_mirror_refresh(mirror)) == second);

  libring_result_t *found;
  CHECK_ERROR(libring_mirror_get(mirror, ring_text("read/a"), &found, &err), err, RING_OK, "");
  CHECK(equal(found->value, "apple") && found->value_len == 5 && found->revision == first);
  libring_result_free(found);
  CHECK_STATUS(libring_mirror_get(mirror, ring_text("read/b"), NULL, NULL), RING_OK);
  CHECK_ERROR(libring_mirror_get(mirror, ring_text("read/c"), &found, &err), err, RING_NOT_FOUND,
              "no such key");
  CHECK(found == NULL);
  CHECK_ERROR(libring_mirror_get(mirror, ring_text("x"), &found, &err), err, RING_INVALID, "range");
  CHECK(err.detail == RING_CAUSE_MIRROR_OUT_OF_RANGE);

  CHECK(libring_mirror_size(mirror, &err) == 2 && err.code == RING_OK);
  CHECK(libring_mirror_revision(mirror, NULL) == (int64_t)second);
  int64_t staleness_ms = libring_mirror_staleness_ms(mirror, NULL);
  CHECK(staleness_ms >= 0 && staleness_ms < WAIT_MS);

  CHECK_ERROR(libring_mirror_scan(mirror, none(), none(), RING_REVERSE, 0, &found, &err), err,
              RING_OK, "");
  libring_result_free(opened);
  CHECK(found->revision == second && found->item_count == 2);
  CHECK(equal(found->items[0]->key, "read/b") && equal(found->items[0]->value, "pear"));
  CHECK(equal(found->items[1]->key, "read/a") && found->items[1]->revision == first);
  libring_result_free(found);
}

static void a_failed_open_has_its_cause(ring_node_t *node) {
  ring_error_t err;
  libring_result_t *opened;
  RUN(node, put("large", ""));
  libring_op_t *small = with_int(mirror_of("large"), LIBRING_MAX_BYTES, 100);
  CHECK_ERROR(libring_call(node, small, &opened, &err), err, RING_TOO_LARGE, "100 bytes");
  CHECK(err.detail == RING_CAUSE_MIRROR_TOO_LARGE);

  FAILS(node, with_int(mirror_of(""), LIBRING_MAX_STALENESS_MS, 999), RING_INVALID, "1 s");
  FAILS(node, libring_op_mirror(""), RING_INVALID, "partition");
  FAILS(node, libring_op_mirror_refresh(NULL), RING_INVALID, "mirror: NULL");
  CHECK_ERROR(libring_call(node, mirror_of(""), NULL, &err), err, RING_INVALID, "out must not");
}

static void a_loop_opens_a_mirror_and_waits_until_its_result_is_freed(ring_node_t *node) {
  libring_loop_t *loop = open_loop(node);
  outcome_t opened;
  start(loop, mirror_of("loop/"), &opened);
  DISPATCH_UNTIL(loop, opened.has_ended);
  const ring_mirror_t *mirror = opened.last->mirror;

  outcome_t changed;
  start(loop, libring_op_mirror_changed(mirror), &changed);
  uint64_t written = revision_of(node, put("loop/a", ""));
  DISPATCH_UNTIL(loop, changed.has_ended);
  CHECK(changed.last->revision == written);
  libring_result_free(changed.last);
  libring_op_t *again = libring_op_mirror_changed(mirror);
  CHECK(revision_of(node, with_int(again, LIBRING_AFTER_REVISION, 0)) == written);
  FAILS(node, with_int(libring_op_mirror_changed(mirror), LIBRING_TIMEOUT_MS, 10), RING_TIMEOUT,
        "no change");

  libring_loop_stop(loop, start(loop, libring_op_mirror_changed(mirror), &changed));
  DISPATCH_UNTIL(loop, changed.has_ended);
  CHECK_STATUS(changed.end.code, RING_CANCELLED);

  start(loop, libring_op_mirror_changed(mirror), &changed);
  libring_result_free(opened.last);
  DISPATCH_UNTIL(loop, changed.has_ended);
  CHECK(changed.end.code == RING_CLOSED && changed.end.detail == RING_CAUSE_MIRROR_CLOSED);

  start(loop, mirror_of("loop/"), &opened);
  libring_loop_free(loop);
  CHECK(opened.has_ended);
  libring_result_free(opened.last);
}

static void a_result_outlives_its_mirror_and_its_node(ring_node_t *node) {
  ring_error_t err;
  libring_result_t *closed = CALL(node, mirror_of("none/"));
  libring_result_t *open = CALL(node, mirror_of("none/"));
  libring_mirror_close(closed->mirror);
  FAILS(node, libring_op_mirror_changed(closed->mirror), RING_CLOSED, "closed");
  CHECK(libring_mirror_size(open->mirror, NULL) == 0);

  libring_close(node);
  CHECK_ERROR((ring_status_t)libring_mirror_staleness_ms(open->mirror, &err), err, RING_CLOSED, "");
  CHECK(err.detail == RING_CAUSE_MIRROR_CLOSED);
  libring_result_free(closed);
  libring_result_free(open);
}

int main(void) {
  ring_node_t *node = open_member();
  reads_return_results(node);
  a_failed_open_has_its_cause(node);
  a_loop_opens_a_mirror_and_waits_until_its_result_is_freed(node);
  a_result_outlives_its_mirror_and_its_node(node);
  return 0;
}
