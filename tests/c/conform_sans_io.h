/* The runner whose nodes are sans-IO members and clients: a part of conform.c. */

/* An operation, whose tag is its address. Its results wait in a task, as in a loop. */
typedef struct {
  task_t task;
  host_t *host;
  handler_t *handler;
} core_task_t;

enum { OWN_TAG = 0, HANDLED_TAG = 1 };

/* For each host, the task that collects the events with OWN_TAG. */
static core_task_t *own_events[NODES_MAX];
static bool has_become_ready;

static host_t *host_of(node_t *on) { return &hosts[on - nodes]; }

static core_task_t *new_core_task(node_t *on, handler_t *handler) {
  core_task_t *made = calloc(1, sizeof *made);
  CHECK(made);
  made->host = host_of(on);
  made->handler = handler;
  return made;
}

static void on_core_event(host_t *host, const ring_event_t *event) {
  libring_result_t *result;
  ring_error_t error;
  ring_status_t status = libring_core_result(host->core, &result, &error);
  const ring_error_t *end = event->kind == RING_EV_DONE ? &error : NULL;
  CHECK((status == RING_OK) == (result != NULL));
  if (!result && !end) {
    CHECK_STATUS(status, RING_AGAIN);
    return;
  }
  if (event->tag == HANDLED_TAG) {
    on_handled(NULL, result, end);
    return;
  }
  if (event->kind == RING_EV_READY && result->event->up) has_become_ready = true;
  core_task_t *owner =
      event->tag == OWN_TAG ? own_events[host - hosts] : (core_task_t *)(uintptr_t)event->tag;
  if (result && owner->handler) {
    libring_op_t *op = owner->handler(result);
    CHECK_STATUS(libring_core_submit(host->core, now_ns(), op, HANDLED_TAG, NULL, NULL), RING_OK);
    libring_result_free(result);
  } else {
    on_progress(&owner->task, result, end);
  }
}

static ring_status_t core_open(node_t *on, const ring_options_t *options) {
  own_events[on - nodes] = new_core_task(on, NULL);
  host_of(on)->on_event = on_core_event;
  has_become_ready = false;
  ring_status_t status = open_host(host_of(on), options);
  while (status == RING_OK && !has_become_ready) run_hosts(-1);
  return status;
}

static running_t *core_events(node_t *on) { return (running_t *)own_events[on - nodes]; }

static void core_close(node_t *on) { close_host(host_of(on)); }

static void core_await_input(void) {
  while (!run_hosts(STDIN_FILENO)) continue;
}

static bool core_holds(node_t *on, const libring_lease_t *lease) {
  return libring_core_lease_held(host_of(on)->core, now_ns(), lease);
}

static ring_status_t core_start(node_t *on, libring_op_t *op, handler_t *handler, running_t **out) {
  core_task_t *started = new_core_task(on, handler);
  ring_status_t status = libring_core_submit(started->host->core, now_ns(), op, (uintptr_t)started,
                                             &started->task.id, &last_error);
  if (status != RING_OK) {
    free(started);
    return status;
  }
  carry_out_all(started->host);
  *out = (running_t *)started;
  return RING_OK;
}

static ring_status_t await_core_task(running_t *running, libring_result_t **out) {
  task_t *task = (task_t *)running;
  while (!task->has_ended) run_hosts(-1);
  return await_task(task, out);
}

static ring_status_t core_call(node_t *on, libring_op_t *op, libring_result_t **out) {
  running_t *running;
  *out = NULL;
  ring_status_t status = core_start(on, op, NULL, &running);
  return status == RING_OK ? await_core_task(running, out) : status;
}

static ring_status_t core_next(running_t *running, libring_result_t **out) {
  task_t *task = (task_t *)running;
  while (task->taken == task->received && !task->has_ended) run_hosts(-1);
  ring_status_t status = loop_next(running, out);
  /* The DONE of a tracked key has a result, so no event is left for LIBRING_END. */
  return status == RING_OK && !*out ? LIBRING_END : status;
}

static void core_stop(running_t *running) {
  core_task_t *stopped = (core_task_t *)running;
  if (stopped->task.has_ended) return;
  if (!stopped->host->core) {
    on_progress(&stopped->task, NULL, &(ring_error_t){.code = RING_CLOSED});
    return;
  }
  CHECK_STATUS(ring_core_cancel(stopped->host->core, now_ns(), stopped->task.id), RING_OK);
  carry_out_all(stopped->host);
}

static ring_status_t core_cancel(node_t *on, libring_op_t *op, void (*await_moment)(void)) {
  running_t *running;
  libring_result_t *result;
  CHECK_STATUS(core_start(on, op, NULL, &running), RING_OK);
  await_moment();
  core_stop(running);
  ring_status_t status = await_core_task(running, &result);
  libring_result_free(result);
  return status;
}

static const runner_t SANS_IO_RUNNER = {
    .name = "sans-io",
    .open = core_open,
    .events = core_events,
    .close = core_close,
    .await_input = core_await_input,
    .holds = core_holds,
    .call = core_call,
    .start = core_start,
    .next = core_next,
    .stop = core_stop,
    .free = loop_free,
    .commit = atomic_commit,
    .transact = atomic_transact,
    .cancel = core_cancel,
};
