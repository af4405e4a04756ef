/* Helpers for the tests of libring.h. */
#ifndef TYPED_CHECK_H
#define TYPED_CHECK_H
#include <poll.h>
#include "check.h"
#include "libring.h"

/* The longest wait for something that must happen. */
#define WAIT_MS 60000

#define COUNT(array) (sizeof(array) / sizeof *(array))

/* Runs an operation that must succeed, and returns its result. */
#define CALL(node, op) call_at(__FILE__, __LINE__, node, op, RING_OK, "")
/* Runs an operation that must succeed, and frees its result. */
#define RUN(node, op) libring_result_free(CALL(node, op))
/* Runs an operation that must fail with `status`, and with a message that contains `part`. */
#define FAILS(node, op, status, part) call_at(__FILE__, __LINE__, node, op, status, part)
#define ITERATE(node, op) iterate_at(__FILE__, __LINE__, node, op)
#define NEXT(iter) next_at(__FILE__, __LINE__, iter, WAIT_MS, RING_OK)
#define ENDS(iter, status) next_at(__FILE__, __LINE__, iter, WAIT_MS, status)
#define IS_IDLE(iter) next_at(__FILE__, __LINE__, iter, 0, RING_AGAIN)

/* Checks a function that reports to the ring_error_t `err`, which it must initialize. */
#define CHECK_ERROR(call, err, status, part) \
  do { \
    memset(&(err), 0xAA, sizeof(err)); \
    check_error_at(__FILE__, __LINE__, call, &(err), status, part); \
  } while (0)

/* Polls a state whose change has no event. */
#define EVENTUALLY(condition) \
  for (int waited_ms = 0; !(condition); waited_ms++) { \
    CHECK(waited_ms < WAIT_MS); \
    poll(NULL, 0, 1); \
  }

static inline void check_error_at(const char *file, int line, ring_status_t status,
                                  const ring_error_t *err, ring_status_t expected,
                                  const char *part) {
  bool has_message = err->text[0] != 0;
  if (status == expected && err->code == expected && has_message == (expected != RING_OK) &&
      strstr(err->text, part)) {
    return;
  }
  fprintf(stderr, "%s:%d: expected %s \"%s\", got %s \"%s\"\n", file, line,
          ring_status_name(expected), part, ring_status_name(status), err->text);
  exit(1);
}

static inline libring_result_t *call_at(const char *file, int line, ring_node_t *node,
                                        libring_op_t *op, ring_status_t expected,
                                        const char *part) {
  static libring_result_t stale;
  libring_result_t *result = &stale;
  ring_error_t err;
  check_error_at(file, line, libring_call(node, op, &result, &err), &err, expected, part);
  CHECK(result != &stale && (result != NULL) == (expected == RING_OK));
  return result;
}

static inline libring_iter_t *iterate_at(const char *file, int line, ring_node_t *node,
                                         libring_op_t *op) {
  libring_iter_t *iter;
  ring_error_t err;
  check_error_at(file, line, libring_iter_open(node, op, &iter, &err), &err, RING_OK, "");
  return iter;
}

static inline libring_result_t *next_at(const char *file, int line, libring_iter_t *iter,
                                        int64_t timeout_ms, ring_status_t expected) {
  static libring_result_t stale;
  libring_result_t *result = &stale;
  ring_error_t err;
  ring_status_t status = libring_iter_next(iter, timeout_ms, &result, &err);
  check_error_at(file, line, status, &err, expected, "");
  CHECK(result != &stale && (result != NULL) == (expected == RING_OK));
  return result;
}

/* The options of a cluster of one in memory, with a timeout that suffices under valgrind. */
static inline ring_options_t memory_options(void) {
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY;
  options.shards = 4;
  options.timeout_ns = 60 * SECONDS;
  return options;
}

static inline ring_node_t *open_member(void) {
  ring_options_t options = memory_options();
  ring_node_t *node;
  ring_error_t err;
  CHECK_ERROR(libring_open(&options, &node, &err), err, RING_OK, "");
  return node;
}

static inline libring_op_t *with_int(libring_op_t *op, libring_int_option_t option, int64_t value) {
  libring_set_int(op, option, value);
  return op;
}

static inline libring_op_t *with_text(libring_op_t *op, libring_bytes_option_t option,
                                      const char *value) {
  libring_set_bytes(op, option, ring_text(value));
  return op;
}

static inline libring_op_t *put(const char *key, const char *value) {
  return libring_op_put("test", ring_text(key), ring_text(value));
}

static inline libring_op_t *get(const char *key) {
  return libring_op_get("test", ring_text(key));
}

static inline libring_op_t *try_lock(const char *name) {
  return with_int(libring_op_lock(name), LIBRING_WAIT_MS, 0);
}

static inline bool equal(const char *text, const char *expected) {
  return text && strcmp(text, expected) == 0;
}

static inline bool has_value(ring_node_t *node, const char *key, const char *expected) {
  libring_result_t *result = CALL(node, get(key));
  bool matches = equal(result->value, expected);
  libring_result_free(result);
  return matches;
}

static inline bool is_missing(ring_node_t *node, const char *key) {
  return libring_call(node, get(key), NULL, NULL) == RING_NOT_FOUND;
}

static inline pthread_t spawn(void *(*body)(void *), void *arg) {
  pthread_t thread;
  CHECK(pthread_create(&thread, NULL, body, arg) == 0);
  return thread;
}

static inline void join(pthread_t thread) {
  CHECK(pthread_join(thread, NULL) == 0);
}

/* What the callbacks of one operation have received. */
typedef struct {
  int results;
  /* The latest result, which the test frees. */
  libring_result_t *last;
  bool has_ended;
  ring_error_t end;
} outcome_t;

/* A callback whose argument is an outcome_t. */
static inline void record(void *arg, libring_result_t *result, const ring_error_t *end) {
  outcome_t *outcome = arg;
  CHECK(!outcome->has_ended);
  CHECK(result || end);
  if (result) {
    libring_result_free(outcome->last);
    outcome->last = result;
    outcome->results++;
  }
  if (end) {
    CHECK(end->code == RING_OK ? result != NULL : end->text[0] != 0);
    outcome->has_ended = true;
    outcome->end = *end;
  }
}

static inline libring_loop_t *open_loop(ring_node_t *node) {
  libring_loop_t *loop;
  CHECK_STATUS(libring_loop_open(node, &loop, NULL), RING_OK);
  return loop;
}

static inline ring_id_t start(libring_loop_t *loop, libring_op_t *op, outcome_t *outcome) {
  memset(outcome, 0, sizeof *outcome);
  ring_id_t id = libring_loop_start(loop, op, record, outcome);
  CHECK(id != 0);
  return id;
}

static inline bool is_readable(libring_loop_t *loop, int timeout_ms) {
  struct pollfd descriptor = {.fd = libring_loop_fd(loop), .events = POLLIN};
  return poll(&descriptor, 1, timeout_ms) == 1;
}

#define DISPATCH_UNTIL(loop, condition) \
  while (!(condition)) { \
    CHECK(is_readable(loop, WAIT_MS)); \
    CHECK(libring_loop_dispatch(loop) >= 0); \
  }
#endif
