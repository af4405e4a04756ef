/* The interface between the calls and the ways to run an operation: a part of conform.c. */

enum { NODES_MAX = 4, NAMED_MAX = 32, EVENTS_MAX = 4096, RESULTS_MAX = 256, WAIT_MS = 60 * 1000 };

/* A running operation with many results. Each runner casts it to a type of its own. */
typedef struct running running_t;

/* An operation that outlasts its call, such as a watch. An unused entry has no `running`. */
typedef struct {
  const char *kind;
  char name[NAME_BYTES];
  running_t *running;
} named_t;

typedef struct {
  char name[NAME_BYTES];
  ring_node_t *handle;
  libring_loop_t *loop;
  named_t named[NAMED_MAX];
  libring_result_t *events[EVENTS_MAX]; /* those that have been read so far */
  size_t event_count;
} node_t;

/* A step of a transaction, with the place of its conflict. */
typedef struct {
  libring_op_t *op;
  char partition[NAME_BYTES];
  uint8_t key[TEXT_MAX];
  size_t key_len;
} step_t;

/* Returns the operation that responds to a request or finishes a job. Any thread may call it. */
typedef libring_op_t *handler_t(const libring_result_t *delivery);

/* Fills `steps` from the value that a transaction has read, and returns their number. */
typedef size_t update_t(ring_bytes_t value, libring_op_t **steps);

/* A way to run operations. Each function waits for its outcome, and owns the operations that it is
 * given. It describes any other status than RING_OK in `last_error`. */
typedef struct {
  const char *name;
  ring_status_t (*open)(node_t *, const ring_options_t *);
  /* Returns the events of a node that has just opened, as an operation with many results. */
  running_t *(*events)(node_t *);
  /* Later operations on an ordinary node fail with RING_CLOSED. */
  void (*close)(node_t *);
  /* Runs the nodes until the next call arrives. NULL if they have threads of their own. */
  void (*await_input)(void);
  bool (*holds)(node_t *, const libring_lease_t *);
  /* Runs an operation with one result. */
  ring_status_t (*call)(node_t *, libring_op_t *, libring_result_t **out);
  /* Starts an operation with many results. If there is a handler, it receives them during later
   * calls, and `next` reports only the end. */
  ring_status_t (*start)(node_t *, libring_op_t *, handler_t *, running_t **out);
  ring_status_t (*next)(running_t *, libring_result_t **out);
  void (*stop)(running_t *);
  /* Frees an operation after `next` has reported its end. */
  void (*free)(running_t *);
  /* Commits steps, without a retry. After RING_CONFLICT, *failed is the index of a step. */
  ring_status_t (*commit)(node_t *, const step_t *, size_t count, size_t *failed);
  /* Reads a key and commits the steps for its value, and retries if the key has changed. */
  ring_status_t (*transact)(node_t *, const char *partition, ring_bytes_t key, update_t *);
  /* Runs an operation with one result, and cancels it when `await_moment` has returned. */
  ring_status_t (*cancel)(node_t *, libring_op_t *, void (*await_moment)(void));
} runner_t;

/* A call of the suite. One without a spelling is not in docs/reference/calls.md. */
typedef struct {
  const char *name;
  const char *spelling;
  void (*make)(node_t *);
} call_t;

static const runner_t *runner;
static ring_error_t last_error;
static node_t nodes[NODES_MAX];
static size_t node_count;
static libring_result_t *call_results[RESULTS_MAX];
static size_t call_result_count;

/* Keeps a result, which may be NULL, until the end of the current call. */
static const libring_result_t *keep_for_call(libring_result_t *result) {
  CHECK(call_result_count < RESULTS_MAX);
  call_results[call_result_count++] = result;
  return result;
}

static void free_call_results(void) {
  while (call_result_count > 0) libring_result_free(call_results[--call_result_count]);
}

/* Whether a runner has returned RING_OK. If not, the failure becomes the response. */
static bool succeeded(ring_status_t status) {
  if (status == RING_OK) return true;
  CHECK_STATUS(last_error.code, status);
  CHECK(last_error.text[0]);
  put_failure(status);
  if (status == RING_HANDLER_ERROR) {
    put_number("code", last_error.detail);
    put_text("text", last_error.text);
  }
  return false;
}

/* Runs an operation, and returns its result or NULL. A failure becomes the response, unless it is
 * the `allowed` one. */
static const libring_result_t *run_allowing(node_t *on, libring_op_t *op, ring_status_t allowed) {
  libring_result_t *result;
  ring_status_t status = runner->call(on, op, &result);
  CHECK((status == RING_OK) == (result != NULL));
  if (status != allowed) succeeded(status);
  return keep_for_call(result);
}

static const libring_result_t *run(node_t *on, libring_op_t *op) {
  return run_allowing(on, op, RING_OK);
}

/* These run an operation, and respond with one field of its result. */

static void report_count(node_t *on, const char *name, libring_op_t *op) {
  const libring_result_t *result = run(on, op);
  if (result) put_number(name, result->count);
}

static void report_changed(node_t *on, const char *name, libring_op_t *op) {
  const libring_result_t *result = run(on, op);
  if (result) put_flag(name, result->changed);
}

/* Starts an operation with many results. Returns NULL if it was refused. */
static running_t *start(node_t *on, libring_op_t *op, handler_t *handler) {
  running_t *running;
  return succeeded(runner->start(on, op, handler, &running)) ? running : NULL;
}

/* Returns the next result, or NULL at the end. A failure becomes the response. */
static const libring_result_t *next(running_t *running) {
  libring_result_t *result;
  ring_status_t status = runner->next(running, &result);
  if (status != LIBRING_END) succeeded(status);
  return keep_for_call(result);
}

/* Stops an operation, discards its remaining results, and frees it. Returns its last status. */
static ring_status_t finish(running_t *running) {
  libring_result_t *result;
  ring_status_t status;
  runner->stop(running);
  while ((status = runner->next(running, &result)) == RING_OK) libring_result_free(result);
  runner->free(running);
  return status;
}

/* Passes each result of an operation to `put`. Returns whether it has ended without a failure. */
static bool report_each(node_t *on, libring_op_t *op, void (*put)(const libring_result_t *)) {
  running_t *running = start(on, op, NULL);
  if (!running) return false;
  for (const libring_result_t *result; (result = next(running));) put(result);
  return finish(running) == LIBRING_END;
}

/* Keeps an operation for later calls, unless it is NULL. Returns it. */
static running_t *keep_named(node_t *on, const char *kind, const char *name, running_t *running) {
  named_t *entry = on->named;
  while (entry->running) CHECK(++entry < on->named + NAMED_MAX);
  entry->kind = kind;
  copy_name(entry->name, name);
  entry->running = running;
  return running;
}

static named_t *find_named(node_t *on, const char *kind, const char *name) {
  for (named_t *entry = on->named; entry < on->named + NAMED_MAX; entry++)
    if (entry->running && equal(entry->kind, kind) && equal(entry->name, name)) return entry;
  return NULL;
}

static running_t *named(node_t *on, const char *kind, const char *name) {
  named_t *entry = find_named(on, kind, name);
  CHECK(entry);
  return entry->running;
}

static void finish_named(node_t *on, const char *kind, const char *name) {
  CHECK_STATUS(finish(named(on, kind, name)), LIBRING_END);
  find_named(on, kind, name)->running = NULL;
}

/* Opens a node that has the library's own threads and sockets. */
static ring_status_t hosted_open(node_t *on, const ring_options_t *options) {
  if (!(options->flags & RING_CLIENT) || options->n_join != 1)
    return libring_open(options, &on->handle, &last_error);
  ring_options_t others = *options;
  others.n_join = 0;
  return libring_connect((const char *)options->join->ptr, &others, &on->handle, &last_error);
}

static running_t *hosted_events(node_t *on) { return start(on, libring_op_events(), NULL); }

static bool hosted_holds(node_t *on, const libring_lease_t *lease) {
  return libring_lease_held(on->handle, lease);
}

static void free_node(node_t *on) {
  for (size_t k = 0; k < NAMED_MAX; k++)
    if (on->named[k].running) finish(on->named[k].running);
  for (size_t k = 0; k < on->event_count; k++) libring_result_free(on->events[k]);
  libring_loop_free(on->loop);
  on->loop = NULL;
  libring_close(on->handle);
}
