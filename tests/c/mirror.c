/* ring.h: the handle of a mirror, its operations and its reads. */
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

/* Checks a failure that is reported to `err`. */
#define CHECK_CAUSE(call, status, cause) \
  do { \
    ring_error_t err = {.size = sizeof err}; \
    CHECK((call) == (status)); \
    CHECK(err.code == (status) && err.detail == (cause) && err.text[0] != 0); \
  } while (0)

#define KEYS 200
#define ROUNDS 30

static ring_node_t *node;
static ring_cq_t *cq;

static ring_status_t call_explained(ring_op_t op, uint64_t *a, ring_error_t *err) {
  ring_event_t done;
  op.timeout_ns = op.timeout_ns ? op.timeout_ns : 60 * SECONDS;
  ring_status_t status = ring_call(node, &op, &done, err);
  if (a) *a = done.a;
  ring_events_release(&done, 1);
  return status;
}

/* Runs an operation that must succeed, and returns its revision. */
static uint64_t call(ring_op_t op) {
  uint64_t revision;
  CHECK_STATUS(call_explained(op, &revision, NULL), RING_OK);
  return revision;
}

static ring_id_t submit(ring_op_t op) {
  ring_id_t id;
  CHECK_STATUS(ring_submit(node, cq, &op, &id), RING_OK);
  return id;
}

static uint64_t put(const char *key, const char *value) {
  return call(new_op(RING_OP_PUT, 0, key, value));
}

static ring_op_t on_mirror(uint16_t code, const ring_mirror_t *mirror) {
  ring_op_t op = ring_op(code);
  op.target = ring_mirror_id(mirror);
  return op;
}

static ring_op_t open_op(const ring_mirror_t *mirror, const char *prefix) {
  ring_op_t op = new_op(RING_OP_MIRROR_OPEN, 0, prefix, NULL);
  op.flags = RING_PREFIX;
  op.target = ring_mirror_id(mirror);
  return op;
}

static ring_mirror_t *new_mirror(void) {
  ring_mirror_t *mirror;
  CHECK_STATUS(ring_mirror_new(node, &mirror, NULL), RING_OK);
  return mirror;
}

static ring_mirror_t *open_mirror(const char *prefix) {
  ring_mirror_t *mirror = new_mirror();
  int64_t revision = (int64_t)call(open_op(mirror, prefix));
  CHECK(revision == ring_mirror_revision(mirror, NULL));
  return mirror;
}

static void refresh(const ring_mirror_t *mirror) {
  call(on_mirror(RING_OP_MIRROR_REFRESH, mirror));
}

static int64_t length_of(const ring_mirror_t *mirror, const char *key, ring_error_t *err) {
  return ring_mirror_get(mirror, key, strlen(key), NULL, 0, NULL, err);
}

static void check_done(ring_status_t status, uint64_t cause) {
  ring_event_t done = next_event(cq, NULL, 0);
  CHECK_STATUS(done.status, status);
  CHECK(done.kind == RING_EV_DONE && done.b == cause);
}

static void check_ended(const ring_mirror_t *mirror, ring_status_t status, uint64_t cause) {
  ring_mirror_iter_t *iter;
  CHECK_CAUSE(ring_mirror_size(mirror, &err), status, cause);
  CHECK_CAUSE(ring_mirror_revision(mirror, &err), status, cause);
  CHECK_CAUSE(ring_mirror_staleness(mirror, &err), status, cause);
  CHECK_CAUSE(ring_mirror_scan(mirror, none(), none(), 0, 0, &iter, &err), status, cause);
}

/* Returns the keys of a scan, each followed by a space. */
static const char *keys_of(const ring_mirror_t *mirror, const char *from, const char *to,
                           uint32_t flags, uint64_t limit) {
  static char keys[100];
  ring_mirror_iter_t *iter;
  ring_mirror_item_t item;
  CHECK_STATUS(ring_mirror_scan(mirror, ring_text(from), ring_text(to), flags, limit, &iter, NULL),
               RING_OK);
  keys[0] = 0;
  while (ring_mirror_iter_next(iter, &item, 1, NULL) == 1) {
    strncat(keys, (const char *)item.key.ptr, item.key.len);
    strcat(keys, " ");
  }
  ring_mirror_iter_free(iter);
  return keys;
}

static void a_get_copies_a_value_that_fits(void) {
  uint64_t written = put("get/a", "apple");
  put("get/empty", "");
  ring_mirror_t *mirror = open_mirror("get/");
  CHECK(ring_mirror_size(mirror, NULL) == 2 && ring_mirror_staleness(mirror, NULL) > 0);

  char value[] = "------";
  uint64_t revision = 0;
  CHECK(ring_mirror_get(mirror, "get/a", 5, value, 4, &revision, NULL) == 5);
  CHECK(strcmp(value, "------") == 0 && revision == written);
  CHECK(ring_mirror_get(mirror, "get/a", 5, value, 5, NULL, NULL) == 5);
  CHECK(strcmp(value, "apple-") == 0);
  CHECK(length_of(mirror, "get/empty", NULL) == 0);

  ring_error_t untouched = {.size = sizeof untouched};
  CHECK(length_of(mirror, "get/b", &untouched) == RING_NOT_FOUND && untouched.code == RING_OK);
  CHECK_CAUSE(length_of(mirror, "other", &err), RING_INVALID, RING_CAUSE_MIRROR_OUT_OF_RANGE);

  call(new_op(RING_OP_DELETE, 0, "get/a", NULL));
  refresh(mirror);
  CHECK(length_of(mirror, "get/a", NULL) == RING_NOT_FOUND);
  ring_mirror_free(mirror);
}

static void a_scan_takes_a_range(void) {
  put("s/a", "");
  put("s/b1", "");
  put("s/b2", "");
  put("s/c", "");
  ring_mirror_t *mirror = open_mirror("s/");
  CHECK(strcmp(keys_of(mirror, NULL, NULL, 0, 0), "s/a s/b1 s/b2 s/c ") == 0);
  CHECK(strcmp(keys_of(mirror, "s/b1", "s/c", 0, 0), "s/b1 s/b2 ") == 0);
  CHECK(strcmp(keys_of(mirror, "s/b", NULL, RING_PREFIX | RING_REVERSE, 0), "s/b2 s/b1 ") == 0);
  CHECK(strcmp(keys_of(mirror, NULL, NULL, RING_REVERSE, 1), "s/c ") == 0);
  CHECK(strcmp(keys_of(mirror, "s/c", "s/a", 0, 0), "") == 0);
  ring_mirror_free(mirror);
}

/* Sets KEYS keys to one value, in one batch. */
static uint64_t put_all(uint8_t value) {
  char keys[KEYS][20];
  ring_change_t changes[KEYS];
  for (int i = 0; i < KEYS; i++) {
    snprintf(keys[i], sizeof keys[i], "all/%03d", i);
    changes[i] = (ring_change_t){RING_OP_PUT, 0, ring_text(keys[i]), {&value, 1}};
  }
  ring_op_t batch = new_op(RING_OP_BATCH, 0, NULL, NULL);
  batch.changes = changes;
  batch.n_changes = KEYS;
  return call(batch);
}

static void an_iteration_sees_one_state_and_outlives_its_mirror(void) {
  uint64_t written = put_all(0);
  ring_mirror_t *mirror = open_mirror("all/");
  ring_mirror_iter_t *iter;
  CHECK_STATUS(ring_mirror_scan(mirror, none(), none(), 0, 0, &iter, NULL), RING_OK);
  CHECK(ring_mirror_iter_revision(iter) == written);

  ring_mirror_item_t items[70];
  const int64_t pages[] = {70, 70, 60, 0, 0};
  for (uint8_t page = 0; page < 5; page++) {
    CHECK(ring_mirror_iter_next(iter, items, 70, NULL) == pages[page]);
    if (page == 0) {
      put_all(1);
      refresh(mirror);
    } else if (page == 1) {
      ring_mirror_free(mirror);
    }
    for (int64_t i = 0; i < pages[page]; i++) {
      char key[30];
      snprintf(key, sizeof key, "all/%03d", page * 70 + (int)i);
      CHECK(items[i].key.len == 7 && memcmp(items[i].key.ptr, key, 7) == 0);
      CHECK(items[i].value.len == 1 && items[i].value.ptr[0] == 0 && items[i].revision == written);
    }
  }
  ring_mirror_iter_free(iter);
}

/* Scans after each change, until the mirror is closed. */
static void *check_states(void *mirror) {
  ring_mirror_item_t items[KEYS];
  ring_mirror_iter_t *iter;
  uint8_t last = 0;
  ring_status_t status;
  while ((status = ring_mirror_scan(mirror, none(), none(), 0, 0, &iter, NULL)) == RING_OK) {
    CHECK(ring_mirror_iter_next(iter, items, KEYS, NULL) == KEYS);
    CHECK(items[0].value.ptr[0] >= last);
    last = items[0].value.ptr[0];
    for (int i = 0; i < KEYS; i++) CHECK(items[i].value.ptr[0] == last);

    ring_op_t changed = on_mirror(RING_OP_MIRROR_CHANGED, mirror);
    changed.flags = RING_AFTER;
    changed.expect = ring_mirror_iter_revision(iter);
    ring_mirror_iter_free(iter);
    status = call_explained(changed, NULL, NULL);
    CHECK(status == RING_OK || status == RING_CLOSED);
  }
  CHECK_STATUS(status, RING_CLOSED);
  return NULL;
}

static void threads_see_whole_batches_until_the_close(void) {
  put_all(0);
  ring_mirror_t *mirror = open_mirror("all/");
  pthread_t threads[2];
  for (int i = 0; i < 2; i++) CHECK(pthread_create(&threads[i], NULL, check_states, mirror) == 0);
  for (uint8_t round = 1; round <= ROUNDS; round++) put_all(round);
  refresh(mirror);
  ring_mirror_close(mirror);
  for (int i = 0; i < 2; i++) CHECK(pthread_join(threads[i], NULL) == 0);
  ring_mirror_free(mirror);
}

static void a_wait_reports_each_state_once(void) {
  ring_mirror_t *mirror = open_mirror("wait/");
  ring_op_t changed = on_mirror(RING_OP_MIRROR_CHANGED, mirror);
  ring_op_t brief = changed;
  brief.timeout_ns = SECONDS / 50;
  ring_op_t after = changed;
  after.flags = RING_AFTER;
  after.expect = (uint64_t)ring_mirror_revision(mirror, NULL);
  CHECK_CAUSE(call_explained(brief, NULL, &err), RING_TIMEOUT, 0);

  submit(changed);
  uint64_t first = put("wait/a", "1");
  CHECK(next_event(cq, NULL, 0).a == first);
  CHECK_CAUSE(call_explained(brief, NULL, &err), RING_TIMEOUT, 0);
  CHECK(call(after) == first);

  /* Neither a cancelled wait nor one with RING_AFTER moves the position. */
  CHECK_STATUS(ring_cancel(node, submit(changed)), RING_OK);
  check_done(RING_CANCELLED, 0);
  uint64_t second = put("wait/a", "2");
  after.expect = first;
  CHECK(call(after) == second);
  CHECK(call(changed) == second);
  ring_mirror_free(mirror);
}

static void a_mirror_ends_when_it_outgrows_its_maximum(void) {
  ring_arg_t max_bytes = ring_arg(RING_ARG_MAX_BYTES, 200);
  ring_mirror_t *mirror = new_mirror();
  ring_op_t open = open_op(mirror, "large/");
  open.args = &max_bytes;
  open.n_args = 1;
  put("large/a", "");
  call(open);

  submit(on_mirror(RING_OP_MIRROR_CHANGED, mirror));
  put("large/b", "");
  check_done(RING_TOO_LARGE, RING_CAUSE_MIRROR_TOO_LARGE);
  check_ended(mirror, RING_TOO_LARGE, RING_CAUSE_MIRROR_TOO_LARGE);
  CHECK_CAUSE(length_of(mirror, "large/a", &err), RING_TOO_LARGE, RING_CAUSE_MIRROR_TOO_LARGE);
  ring_mirror_free(mirror);

  mirror = new_mirror();
  open.target = ring_mirror_id(mirror);
  CHECK_CAUSE(call_explained(open, NULL, &err), RING_TOO_LARGE, RING_CAUSE_MIRROR_TOO_LARGE);
  ring_mirror_free(mirror);
}

static void mistakes_are_refused(void) {
  ring_mirror_t *mirror = new_mirror();
  check_ended(mirror, RING_MISUSE, 0);
  ring_op_t op = on_mirror(RING_OP_MIRROR_REFRESH, mirror);
  CHECK_CAUSE(call_explained(op, NULL, &err), RING_MISUSE, 0);
  call(open_op(mirror, "none/"));
  CHECK_CAUSE(call_explained(open_op(mirror, "none/"), NULL, &err), RING_MISUSE, 0);

  ring_mirror_iter_t *iter;
  ring_mirror_item_t item;
  ring_bytes_t key = ring_text("none/a");
  CHECK_CAUSE(ring_mirror_get(mirror, NULL, 1, NULL, 0, NULL, &err), RING_INVALID, 0);
  CHECK_CAUSE(ring_mirror_get(mirror, "none/", 5, NULL, 1, NULL, &err), RING_INVALID, 0);
  CHECK_CAUSE(ring_mirror_scan(mirror, key, key, RING_LOCAL, 0, &iter, &err), RING_INVALID, 0);
  CHECK_CAUSE(ring_mirror_scan(mirror, key, key, RING_PREFIX, 0, &iter, &err), RING_INVALID, 0);
  CHECK_CAUSE(ring_mirror_scan(mirror, key, key, 0, 0, NULL, &err), RING_INVALID, 0);
  CHECK_STATUS(ring_mirror_scan(mirror, key, key, 0, 0, &iter, NULL), RING_OK);
  CHECK_CAUSE(ring_mirror_iter_next(iter, &item, 0, &err), RING_INVALID, 0);
  CHECK_CAUSE(ring_mirror_iter_next(iter, NULL, 1, &err), RING_INVALID, 0);
  ring_mirror_iter_free(iter);

  ring_node_t *other = new_node();
  CHECK_CAUSE(ring_submit_explained(other, cq, &op, NULL, &err), RING_INVALID, 0);
  ring_node_free(other);
  ring_mirror_free(mirror);
  CHECK_CAUSE(call_explained(op, NULL, &err), RING_INVALID, 0);

  check_ended(NULL, RING_INVALID, 0);
  CHECK_CAUSE(ring_mirror_new(node, NULL, &err), RING_INVALID, 0);
  CHECK_CAUSE(ring_mirror_iter_next(NULL, &item, 1, &err), RING_INVALID, 0);
  CHECK(ring_mirror_id(NULL) == 0 && ring_mirror_iter_revision(NULL) == 0);
  ring_mirror_close(NULL);
  ring_mirror_free(NULL);
  ring_mirror_iter_free(NULL);
}

static void a_close_or_a_free_ends_the_waits(void) {
  ring_mirror_t *mirror = open_mirror("none/");
  ring_op_t changed = on_mirror(RING_OP_MIRROR_CHANGED, mirror);
  submit(changed);
  ring_mirror_close(mirror);
  ring_mirror_close(mirror);
  check_done(RING_CLOSED, RING_CAUSE_MIRROR_CLOSED);
  check_ended(mirror, RING_CLOSED, RING_CAUSE_MIRROR_CLOSED);
  CHECK_CAUSE(call_explained(changed, NULL, &err), RING_CLOSED, RING_CAUSE_MIRROR_CLOSED);
  ring_mirror_free(mirror);

  mirror = open_mirror("none/");
  submit(on_mirror(RING_OP_MIRROR_CHANGED, mirror));
  ring_mirror_free(mirror);
  check_done(RING_CLOSED, RING_CAUSE_MIRROR_CLOSED);
}

/* Valgrind finds any leak. Each open may complete before it is abandoned. */
static void an_abandoned_open_ends_once(void) {
  ring_mirror_t *mirror = new_mirror();
  submit(open_op(mirror, "all/"));
  ring_mirror_free(mirror);
  ring_status_t status = next_event(cq, NULL, 0).status;
  CHECK(status == RING_CLOSED || status == RING_OK);

  mirror = new_mirror();
  ring_cancel(node, submit(open_op(mirror, "all/")));
  status = next_event(cq, NULL, 0).status;
  CHECK(status == RING_CANCELLED || status == RING_OK);
  ring_mirror_free(mirror);

  mirror = new_mirror();
  ring_cq_t *undrained = new_queue();
  ring_op_t open = open_op(mirror, "all/");
  CHECK_STATUS(ring_submit(node, undrained, &open, NULL), RING_OK);
  ring_cq_free(undrained);
  ring_mirror_free(mirror);

  ring_event_t none_left;
  CHECK(ring_cq_drain(cq, &none_left, 1) == 0);
}

static void a_child_cannot_read_and_may_free(void) {
  ring_mirror_t *mirror = open_mirror("all/");
  ring_mirror_iter_t *iter;
  CHECK_STATUS(ring_mirror_scan(mirror, none(), none(), 0, 0, &iter, NULL), RING_OK);
  pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    ring_mirror_item_t item;
    check_ended(mirror, RING_FORKED, RING_CAUSE_MIRROR_FORKED);
    CHECK_CAUSE(length_of(mirror, "all/000", &err), RING_FORKED, RING_CAUSE_MIRROR_FORKED);
    CHECK_CAUSE(ring_mirror_iter_next(iter, &item, 1, &err), RING_FORKED, RING_CAUSE_MIRROR_FORKED);
    ring_mirror_iter_free(iter);
    ring_mirror_close(mirror);
    ring_mirror_free(mirror);
    /* A leak checker must not count the memory of the parent's threads. */
    execlp("true", "true", (char *)NULL);
    _exit(1);
  }
  int status = 1;
  CHECK(waitpid(child, &status, 0) == child && status == 0);
  CHECK(length_of(mirror, "all/000", NULL) == 1);
  ring_mirror_iter_free(iter);
  ring_mirror_free(mirror);
}

static void a_mirror_ends_with_its_node(int is_graceful) {
  ring_mirror_t *mirror = open_mirror("none/");
  ring_op_t changed = on_mirror(RING_OP_MIRROR_CHANGED, mirror);
  submit(changed);
  if (is_graceful) {
    ring_mirror_t *late;
    CHECK_STATUS(ring_node_close(node, cq, 0, -1), RING_OK);
    check_done(RING_CLOSED, RING_CAUSE_MIRROR_CLOSED);
    CHECK(next_event(cq, NULL, 0).kind == RING_EV_CLOSED);
    CHECK_CAUSE(call_explained(changed, NULL, &err), RING_CLOSED, RING_CAUSE_MIRROR_CLOSED);
    CHECK_CAUSE(ring_mirror_new(node, &late, &err), RING_CLOSED, RING_CAUSE_MIRROR_CLOSED);
    ring_node_free(node);
  } else {
    ring_node_free(node);
    check_done(RING_CLOSED, RING_CAUSE_MIRROR_CLOSED);
  }
  check_ended(mirror, RING_CLOSED, RING_CAUSE_MIRROR_CLOSED);
  ring_mirror_free(mirror);
}

static void a_mirror_ends_when_its_node_halts(void) {
  ring_mirror_t *mirror = open_mirror("none/");
  submit(on_mirror(RING_OP_MIRROR_CHANGED, mirror));
  CHECK_STATUS(call_explained(ring_op(TEST_PANIC_THERE), NULL, NULL), RING_PANICKED);
  check_done(RING_PANICKED, 0);
  check_ended(mirror, RING_PANICKED, 0);
  ring_mirror_free(mirror);
  ring_node_free(node);
}

int main(void) {
  node = new_node();
  cq = new_queue();
  a_get_copies_a_value_that_fits();
  a_scan_takes_a_range();
  an_iteration_sees_one_state_and_outlives_its_mirror();
  threads_see_whole_batches_until_the_close();
  a_wait_reports_each_state_once();
  a_mirror_ends_when_it_outgrows_its_maximum();
  mistakes_are_refused();
  a_close_or_a_free_ends_the_waits();
  an_abandoned_open_ends_once();
  a_child_cannot_read_and_may_free();
  a_mirror_ends_with_its_node(1);

  node = new_node();
  a_mirror_ends_with_its_node(0);

  node = new_node();
  a_mirror_ends_when_its_node_halts();
  ring_cq_free(cq);
  return 0;
}
