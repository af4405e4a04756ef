/* The runner with a loop for each node, all on one thread: a part of conform.c. */

/* An operation in a loop, with a circular buffer of the results that await `next`. */
typedef struct {
  libring_loop_t *loop;
  ring_id_t id;
  handler_t *handler;
  libring_result_t *results[EVENTS_MAX];
  size_t received, taken;
  bool has_ended;
  ring_error_t end;
} task_t;

static libring_loop_t *loop_of(node_t *on) {
  if (!on->loop) CHECK_STATUS(libring_loop_open(on->handle, &on->loop, NULL), RING_OK);
  return on->loop;
}

/* Dispatches the loops that become readable in time. Returns false if none does. */
static bool dispatch_loops(int timeout_ms) {
  struct pollfd polled[NODES_MAX];
  for (size_t k = 0; k < node_count; k++) {
    polled[k].fd = nodes[k].loop ? libring_loop_fd(nodes[k].loop) : -1;
    polled[k].events = POLLIN;
  }
  int ready = poll(polled, node_count, timeout_ms);
  CHECK(ready >= 0);
  for (size_t k = 0; k < node_count; k++)
    if (polled[k].revents) CHECK(libring_loop_dispatch(nodes[k].loop) >= 0);
  return ready > 0;
}

static void on_handled(void *arg, libring_result_t *result, const ring_error_t *end) {
  (void)arg;
  CHECK(end);
  CHECK_STATUS(end->code, RING_OK);
  libring_result_free(result);
}

static void on_progress(void *arg, libring_result_t *result, const ring_error_t *end) {
  task_t *task = arg;
  CHECK(!task->has_ended && (result || end));
  if (result && task->handler) {
    CHECK(libring_loop_start(task->loop, task->handler(result), on_handled, NULL));
    libring_result_free(result);
  } else if (result) {
    CHECK(task->received - task->taken < COUNT(task->results));
    task->results[task->received++ % COUNT(task->results)] = result;
  }
  if (end) {
    task->end = *end;
    task->has_ended = true;
  }
}

static task_t *start_task(node_t *on, libring_op_t *op, handler_t *handler) {
  task_t *task = calloc(1, sizeof *task);
  CHECK(task);
  task->loop = loop_of(on);
  task->handler = handler;
  task->id = libring_loop_start(task->loop, op, on_progress, task);
  CHECK(task->id != 0);
  CHECK(task->received == 0 && !task->has_ended); /* callbacks run only in a dispatch */
  return task;
}

/* Waits for the end of a task that has at most one result, and frees the task. */
static ring_status_t await_task(task_t *task, libring_result_t **out) {
  while (!task->has_ended) CHECK(dispatch_loops(WAIT_MS));
  CHECK(task->received <= 1);
  *out = task->results[0];
  last_error = task->end;
  free(task);
  return last_error.code;
}

/* The loop outlives its node, and refuses later operations. */
static void loop_close(node_t *on) {
  libring_close(on->handle);
  on->handle = NULL;
}

static ring_status_t loop_call(node_t *on, libring_op_t *op, libring_result_t **out) {
  return await_task(start_task(on, op, NULL), out);
}

static ring_status_t loop_start(node_t *on, libring_op_t *op, handler_t *handler, running_t **out) {
  task_t *task = start_task(on, op, handler);
  /* The callback of a refusal is due at once. */
  while (!task->has_ended && dispatch_loops(0)) continue;
  if (task->has_ended && task->received == 0 && task->end.code != LIBRING_END) {
    libring_result_t *absent;
    return await_task(task, &absent);
  }
  *out = (running_t *)task;
  return RING_OK;
}

static ring_status_t loop_next(running_t *running, libring_result_t **out) {
  task_t *task = (task_t *)running;
  while (task->taken == task->received && !task->has_ended) CHECK(dispatch_loops(WAIT_MS));
  if (task->taken < task->received) {
    *out = task->results[task->taken++ % COUNT(task->results)];
    return RING_OK;
  }
  *out = NULL;
  last_error = task->end;
  return last_error.code;
}

static void loop_stop(running_t *running) {
  task_t *task = (task_t *)running;
  libring_loop_stop(task->loop, task->id);
}

static void loop_free(running_t *running) {
  CHECK(((task_t *)running)->has_ended);
  free(running);
}

static ring_status_t loop_cancel(node_t *on, libring_op_t *op, void (*await_moment)(void)) {
  libring_result_t *result;
  task_t *task = start_task(on, op, NULL);
  await_moment();
  libring_loop_stop(task->loop, task->id);
  ring_status_t status = await_task(task, &result);
  libring_result_free(result);
  return status;
}

/* ---- Transactions, for any runner that has `call`. ---- */

static ring_status_t run_atomic(node_t *on, libring_op_t *const *ops, size_t count) {
  libring_result_t *result;
  ring_status_t status = runner->call(on, libring_op_atomic(ops, count), &result);
  libring_result_free(result);
  return status;
}

static ring_status_t atomic_commit(node_t *on, const step_t *steps, size_t count, size_t *failed) {
  libring_op_t *ops[PAIRS_MAX] = {NULL};
  for (size_t k = 0; k < count; k++) ops[k] = steps[k].op;
  ring_status_t status = run_atomic(on, ops, count);
  *failed = (size_t)last_error.detail;
  return status;
}

static ring_status_t atomic_transact(node_t *on, const char *partition, ring_bytes_t key,
                                     update_t *update) {
  ring_status_t status;
  do {
    libring_result_t *found;
    status = runner->call(on, libring_op_get(partition, key), &found);
    if (status != RING_OK) return status;
    libring_op_t *ops[PAIRS_MAX] = {libring_op_expect(partition, key, found->revision)};
    size_t count = 1 + update(libring_bytes(found->value, found->value_len), ops + 1);
    libring_result_free(found);
    status = run_atomic(on, ops, count);
  } while (status == RING_CONFLICT);
  return status;
}

static const runner_t LOOP_RUNNER = {
    .name = "loop",
    .open = hosted_open,
    .events = hosted_events,
    .close = loop_close,
    .holds = hosted_holds,
    .call = loop_call,
    .start = loop_start,
    .next = loop_next,
    .stop = loop_stop,
    .free = loop_free,
    .commit = atomic_commit,
    .transact = atomic_transact,
    .cancel = loop_cancel,
};
