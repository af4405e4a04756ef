/* The runner that blocks, with a thread for each handler: a part of conform.c. */

typedef struct {
  ring_node_t *node;
  libring_iter_t *iter;
  handler_t *handler; /* set until `thread` has been joined */
  pthread_t thread;
} iterator_t;

typedef struct {
  const step_t *steps;
  size_t count;
  bool has_run;
} commit_body_t;

typedef struct {
  const char *partition;
  ring_bytes_t key;
  update_t *update;
} update_body_t;

/* The suite makes calls on a closed node, and libring_close() would free it. */
static void blocking_close(node_t *on) {
  ring_cq_t *queue = new_queue();
  CHECK_STATUS(ring_node_close(on->handle, queue, 0, -1), RING_OK);
  CHECK(next_event(queue, NULL, 0).kind == RING_EV_CLOSED);
  ring_cq_free(queue);
}

static ring_status_t blocking_call(node_t *on, libring_op_t *op, libring_result_t **out) {
  return libring_call(on->handle, op, out, &last_error);
}

static void *run_handler(void *arg) {
  const iterator_t *iterator = arg;
  libring_result_t *delivery;
  while (libring_iter_next(iterator->iter, LIBRING_FOREVER, &delivery, NULL) == RING_OK) {
    CHECK_STATUS(libring_call(iterator->node, iterator->handler(delivery), NULL, NULL), RING_OK);
    libring_result_free(delivery);
  }
  return NULL;
}

static ring_status_t blocking_start(node_t *on, libring_op_t *op, handler_t *handler,
                                    running_t **out) {
  libring_iter_t *iter;
  ring_status_t status = libring_iter_open(on->handle, op, &iter, &last_error);
  if (status != RING_OK) return status;
  iterator_t *iterator = malloc(sizeof *iterator);
  CHECK(iterator);
  *iterator = (iterator_t){.node = on->handle, .iter = iter, .handler = handler};
  if (handler) CHECK(pthread_create(&iterator->thread, NULL, run_handler, iterator) == 0);
  *out = (running_t *)iterator;
  return RING_OK;
}

static ring_status_t blocking_next(running_t *running, libring_result_t **out) {
  iterator_t *iterator = (iterator_t *)running;
  if (iterator->handler) {
    CHECK(pthread_join(iterator->thread, NULL) == 0);
    iterator->handler = NULL;
  }
  ring_status_t status = libring_iter_next(iterator->iter, WAIT_MS, out, &last_error);
  CHECK(status != RING_AGAIN);
  return status;
}

static void blocking_stop(running_t *running) { libring_iter_stop(((iterator_t *)running)->iter); }

static void blocking_free(running_t *running) {
  libring_iter_free(((iterator_t *)running)->iter);
  free(running);
}

/* The body reads nothing, so it runs once. A refused step fails the commit. */
static ring_status_t commit_body(libring_txn_t *txn, void *arg) {
  commit_body_t *body = arg;
  CHECK(!body->has_run);
  body->has_run = true;
  for (size_t k = 0; k < body->count; k++) libring_txn_call(txn, body->steps[k].op, NULL);
  return RING_OK;
}

/* libring_transact() names the place of a conflict in its message. */
static bool error_names(const step_t *step) {
  char place[4 * sizeof step->key + 2 * NAME_BYTES] = "\"";
  char *end = place + 1;
  for (size_t k = 0; k < step->key_len; k++)
    end += sprintf(end, isprint(step->key[k]) ? "%c" : "\\x%02x", step->key[k]);
  sprintf(end, "\" in \"%s\"", step->partition);
  return strstr(last_error.text, place) != NULL;
}

static ring_status_t blocking_commit(node_t *on, const step_t *steps, size_t count,
                                     size_t *failed) {
  commit_body_t body = {.steps = steps, .count = count};
  ring_status_t status = libring_transact(on->handle, commit_body, &body, &last_error);
  *failed = 0;
  while (status == RING_CONFLICT && *failed < count && !error_names(&steps[*failed])) ++*failed;
  return status;
}

static ring_status_t update_body(libring_txn_t *txn, void *arg) {
  const update_body_t *body = arg;
  const libring_result_t *found;
  ring_status_t status = libring_txn_call(txn, libring_op_get(body->partition, body->key), &found);
  if (status != RING_OK) return status;
  libring_op_t *steps[PAIRS_MAX];
  size_t count = body->update(libring_bytes(found->value, found->value_len), steps);
  for (size_t k = 0; k < count; k++) libring_txn_call(txn, steps[k], NULL);
  return RING_OK;
}

static ring_status_t blocking_transact(node_t *on, const char *partition, ring_bytes_t key,
                                       update_t *update) {
  update_body_t body = {partition, key, update};
  return libring_transact(on->handle, update_body, &body, &last_error);
}

static const runner_t BLOCKING_RUNNER = {
    .name = "blocking",
    .open = hosted_open,
    .events = hosted_events,
    .close = blocking_close,
    .holds = hosted_holds,
    .call = blocking_call,
    .start = blocking_start,
    .next = blocking_next,
    .stop = blocking_stop,
    .free = blocking_free,
    .commit = blocking_commit,
    .transact = blocking_transact,
    .cancel = loop_cancel, /* libring_call() cannot be cancelled */
};
