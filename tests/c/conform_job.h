/* Job queues: a part of conform.c. */

static libring_op_t *with_proc(libring_op_t *op) {
  bytes_option(op, LIBRING_PROC, "proc");
  return op;
}

static libring_op_t *with_job_options(libring_op_t *op) {
  bytes_option(op, LIBRING_JOB_KEY, "key");
  int_option(op, LIBRING_PRIORITY, "priority");
  return with_proc(op);
}

/* Builds a job from each pair with this name, and returns their number. */
static size_t list_jobs(const char *name, libring_op_t *jobs[PAIRS_MAX]) {
  size_t count = 0;
  FOR_EACH_PAIR(pair, name) {
    libring_op_t *job = libring_op_job_add(text("queue"), pair->parts[0]);
    if (pair->parts[1].len) libring_set_bytes(job, LIBRING_JOB_KEY, pair->parts[1]);
    libring_set_int(job, LIBRING_PRIORITY, part_int(pair, 2));
    jobs[count++] = job;
  }
  return count;
}

static libring_op_t *new_job(void) {
  libring_op_t *op = libring_op_job_add(text("queue"), bytes("body"));
  libring_op_t *children[PAIRS_MAX];
  size_t count = list_jobs("child", children);
  if (count) libring_set_children(op, children, count);
  bytes_option(op, LIBRING_JOB_REF, "ref");
  return with_record_options(with_job_options(op));
}

static libring_op_t *on_job(libring_op_t *(*construct)(const char *queue, const char *id)) {
  libring_op_t *op = construct(text("queue"), has("id") ? text("id") : NULL);
  bytes_option(op, LIBRING_JOB_REF, "ref");
  return with_proc(op);
}

static void call_job_add(node_t *on) {
  const libring_result_t *added = run(on, with_dedupe(new_job()));
  if (added) put_text("id", added->id);
}

static void call_job_add_many(node_t *on) {
  libring_op_t *jobs[PAIRS_MAX];
  size_t count = list_jobs("job", jobs);
  const libring_result_t *added = run(on, with_proc(libring_op_job_add_many(jobs, count)));
  if (!added) return;
  for (size_t k = 0; k < added->item_count; k++) put_text("id", added->items[k]->id);
}

static void put_job(const libring_result_t *item) {
  put_bytes("job", item->job->payload, item->job->payload_len);
  put_format(",%s", item->job->state);
}

static void put_details(const libring_job_t *job) {
  if (job->key) put_bytes("key", job->key, job->key_len);
  if (job->priority) put_format(" priority=%" PRId32, job->priority);
  if (job->last_error) put_text("error", job->last_error);
  if (job->ref) put_bytes("ref", job->ref, job->ref_len);
  if (job->parent) put_text("parent", job->parent);
  const libring_children_t *counts = job->children;
  if (!counts) return;
  put_format(" children=%u,%u,%u,%u,%u", counts->pending, counts->completed, counts->dead,
             counts->cancelled, counts->removed);
}

static void call_job_get(node_t *on) {
  libring_op_t *op = on_job(libring_op_job_get);
  const libring_result_t *found = run_allowing(on, op, RING_NOT_FOUND);
  if (!found) return;
  const libring_job_t *job = found->job;
  put_job(found);
  put_text("id", job->id);
  put_number("attempts", job->failures);
  put_details(job);
  if (job->due_ms) put_number("due", job->due_ms);
  put_headers(job->headers, job->header_count);
}

/* Reads pages of two items, so that the suite's short lists need cursors. */
static void report_pages(node_t *on, libring_op_t *(*new_list)(const char *queue),
                         void (*put)(const libring_result_t *)) {
  const libring_result_t *page = NULL;
  do {
    libring_op_t *op = with_proc(new_list(text("queue")));
    bytes_option(op, LIBRING_JOB_STATE, "state");
    bytes_option(op, LIBRING_JOB_KEY, "key");
    libring_set_int(op, LIBRING_LIMIT, 2);
    if (page) libring_set_bytes(op, LIBRING_CURSOR, libring_bytes(page->cursor, page->cursor_len));
    page = run(on, op);
    if (!page) return;
    for (size_t k = 0; k < page->item_count; k++) put(page->items[k]);
  } while (page->cursor);
}

static void call_jobs(node_t *on) { report_pages(on, libring_op_jobs, put_job); }

static void call_job_retry(node_t *on) {
  report_changed(on, "retried", on_job(libring_op_job_retry));
}

static void call_job_retry_dead(node_t *on) {
  report_count(on, "retried", with_proc(libring_op_job_retry_dead(text("queue"))));
}

static void call_job_remove(node_t *on) {
  report_changed(on, "removed", on_job(libring_op_job_remove));
}

static void call_job_cancel(node_t *on) {
  report_changed(on, "cancelled", on_job(libring_op_job_cancel));
}

static void call_job_wait(node_t *on) {
  libring_op_t *op = on_job(libring_op_job_wait);
  int_option(op, LIBRING_TIMEOUT_MS, "wait_ms");
  const libring_result_t *found = run_allowing(on, op, RING_NOT_FOUND);
  if (!found) return;
  const libring_job_t *job = found->job;
  put_job(found);
  put_flag("cancelled", job->cancelled);
  if (job->result) put_bytes("result", job->result, job->result_len);
  if (job->worker) put_text("worker", job->worker);
  for (size_t k = 0; k < job->last_failure_count; k++) {
    put_number("failure", job->last_failures[k].attempt);
    put_format(",%s", job->last_failures[k].worker);
  }
}

static void call_job_children(node_t *on) {
  const libring_result_t *page = run(on, on_job(libring_op_job_children));
  if (!page) return;
  CHECK(!page->cursor);
  for (size_t k = 0; k < page->item_count; k++) {
    const libring_result_t *child = page->items[k];
    put_format(" child=%s,%s", child->id, child->outcome);
    if (child->value) put_bytes("result", child->value, child->value_len);
  }
}

/* ---- Workers. ---- */

static void put_attempt(const libring_job_t *job) {
  put_bytes("job", job->payload, job->payload_len);
  if (job->queue) put_format(",%s", job->queue);
  put_number("attempt", job->failures + 1);
  put_details(job);
  if (job->schedule) {
    put_text("schedule", job->schedule);
    put_format(",%" PRIu64, job->occurrence_ms);
  }
  put_headers(job->headers, job->header_count);
}

static libring_op_t *new_outcome(const libring_job_t *job) {
  if (has_value("does", "postpone")) return libring_op_job_postpone(job, HOUR_MS);
  if (has_value("does", "fail")) return libring_op_job_fail(job, "no luck");
  if (has_value("does", "retry")) {
    libring_op_t *op = libring_op_job_fail(job, "busy");
    libring_set_int(op, LIBRING_DELAY_MS, 0);
    return op;
  }
  if (has_value("does", "permanent")) {
    libring_op_t *op = libring_op_job_fail(job, "gone");
    libring_set_int(op, LIBRING_PERMANENT, 1);
    return op;
  }
  return libring_op_job_complete(job);
}

static void complete_in_transaction(node_t *on, const libring_job_t *job) {
  ring_bytes_t key = libring_bytes(job->payload, job->payload_len);
  step_t both[] = {
      {.op = libring_op_job_complete(job)},
      {.op = libring_op_put("acked", key, ring_text("yes"))},
  };
  size_t failed;
  succeeded(runner->commit(on, both, COUNT(both), &failed));
}

static void report_progress(node_t *on, const libring_job_t *job) {
  CHECK_STATUS(libring_job_set_progress(job, bytes("progress"), NULL), RING_OK);
  for (bool is_stored = false; !is_stored;) {
    libring_result_t *found;
    libring_op_t *op = with_proc(libring_op_job_get(text("queue"), job->id));
    CHECK_STATUS(runner->call(on, op, &found), RING_OK);
    is_stored = found->job->progress != NULL;
    if (is_stored) put_bytes("progress", found->job->progress, found->job->progress_len);
    libring_result_free(found);
  }
}

static void run_job(node_t *on, const libring_job_t *job) {
  CHECK(!libring_job_cancelled(job));
  put_attempt(job);
  if (has("progress")) report_progress(on, job);
  if (has("result")) CHECK_STATUS(libring_job_set_result(job, bytes("result"), NULL), RING_OK);
  if (has_value("does", "remove")) {
    libring_op_t *op = with_proc(libring_op_job_remove(text("queue"), job->id));
    if (!run_allowing(on, op, RING_RUNNING)) put_text("refused", "running");
  }
  if (has_value("does", "ack")) complete_in_transaction(on, job);
  else run(on, new_outcome(job));
}

static libring_op_t *new_worker(void) {
  return with_proc(libring_op_queue_work(text("queue"), concurrency()));
}

static void call_work(node_t *on) {
  uint64_t left = has("count") ? number("count") : 1;
  running_t *worker = start(on, new_worker(), NULL);
  if (!worker) return;
  for (const libring_result_t *delivery; (delivery = next(worker));) {
    /* A stop after the last outcome could come too late to prevent another attempt. */
    if (--left == 0) runner->stop(worker);
    run_job(on, delivery->job);
  }
  runner->free(worker);
}

static void call_worker_ended(node_t *on) {
  libring_op_t *op = new_worker();
  libring_set_int(op, LIBRING_REPORT_START, 1);
  running_t *worker = start(on, op, NULL);
  if (!worker) return;
  const libring_result_t *first = next(worker);
  CHECK(first && first->started);
  CHECK(run(on, with_proc(libring_op_queue_destroy(text("queue")))));
  CHECK(!next(worker));
  runner->free(worker);
}

/* ---- Queues and their keys. ---- */

/* The options for the parts of a rate. */
static const libring_int_option_t QUEUE_RATE[PARTS_MAX] = {
    LIBRING_RATE_LIMIT, LIBRING_RATE_PER_MS, LIBRING_RATE_BURST};
static const libring_int_option_t KEY_RATE[PARTS_MAX] = {
    LIBRING_KEY_RATE_LIMIT, LIBRING_KEY_RATE_PER_MS, LIBRING_KEY_RATE_BURST};

static void rate_option(libring_op_t *op, const libring_int_option_t *parts, const char *name) {
  FOR_EACH_PAIR(pair, name) {
    for (size_t k = 0; k < pair->part_count; k++) libring_set_int(op, parts[k], part_int(pair, k));
  }
}

static libring_op_t *with_key_limits(libring_op_t *op) {
  int_option(op, LIBRING_KEY_CONCURRENCY, "key_concurrency");
  rate_option(op, KEY_RATE, "key_rate");
  return op;
}

static void call_queue_configure(node_t *on) {
  libring_op_t *op = with_proc(libring_op_queue_configure(text("queue")));
  int_option(op, LIBRING_ATTEMPTS, "attempts");
  int_option(op, LIBRING_JITTER_PERCENT, "jitter_percent");
  int_option(op, LIBRING_STALL_TIMEOUT_MS, "stall_timeout_ms");
  int_option(op, LIBRING_MAX_RUNNING, "max_running");
  int_option(op, LIBRING_KEEP_DEAD_MS, "keep_dead_ms");
  int_option(op, LIBRING_KEEP_COMPLETED_MS, "keep_completed_ms");
  rate_option(op, QUEUE_RATE, "rate");
  run(on, with_key_limits(with_backoff(op)));
}

static void put_rate(const char *prefix, const char *limits) {
  const char *rate = json_get(limits, "rate");
  put_json(prefix, rate, "limit");
  put_json(",", rate, "per_ms");
  put_json(",", rate, "burst");
}

static void put_key_limits(const char *limits) {
  put_json(" key_concurrency=", limits, "concurrency");
  put_rate(" key_rate=", limits);
}

static void put_queue_options(const char *options) {
  put_json(" attempts=", options, "attempts");
  put_backoff(options);
  put_format(" jitter_percent=%.0f", strtod(json_get(options, "jitter"), NULL) * 100);
  put_json(" stall_timeout_ms=", options, "stall_timeout_ms");
  put_json(" max_running=", options, "max_running");
  put_rate(" rate=", options);
  put_key_limits(json_get(options, "per_key"));
  put_json(" keep_dead_ms=", options, "keep_dead_ms");
  put_json(" keep_completed_ms=", options, "keep_completed_ms");
}

static void put_queue_counts(const char *queue) {
  const char *states[] = {"delayed", "waiting", "running", "retrying", "dead", "completed"};
  const char *totals = json_get(queue, "totals");
  put_json(" paused=", queue, "paused");
  for (size_t k = 0; k < COUNT(states); k++)
    put_json(k ? "," : " counts=", json_get(queue, "counts"), states[k]);
  put_json(" totals=", totals, "completed");
  put_json(",", totals, "failed");
  put_json(",", totals, "dead");
}

static void call_queue_status(node_t *on) {
  const libring_result_t *queue = run(on, with_proc(libring_op_queue_status(text("queue"))));
  if (!queue || json_is_null(queue->json)) return;
  if (has("options")) put_queue_options(json_get(queue->json, "options"));
  else put_queue_counts(queue->json);
}

static void call_queues(node_t *on) {
  const libring_result_t *list = run(on, libring_op_queues());
  if (!list) return;
  FOR_EACH_ELEMENT(queue, list->json) {
    put_json(" queue=", queue, "name");
    put_json(",", queue, "proc");
  }
}

static void call_queue_pause(node_t *on) {
  run(on, with_proc(libring_op_queue_pause(text("queue"))));
}

static void call_queue_resume(node_t *on) {
  run(on, with_proc(libring_op_queue_resume(text("queue"))));
}

static void call_queue_clear(node_t *on) {
  run(on, with_proc(libring_op_queue_clear(text("queue"))));
}

static void call_queue_wait(node_t *on) {
  libring_op_t *op = with_proc(libring_op_queue_wait(text("queue")));
  int_option(op, LIBRING_TIMEOUT_MS, "wait_ms");
  run(on, op);
}

static void call_queue_destroy(node_t *on) {
  report_changed(on, "existed", with_proc(libring_op_queue_destroy(text("queue"))));
}

static void put_queue_key(const libring_result_t *item) {
  put_bytes("key", item->key, item->key_len);
  put_json(" counts=", item->json, "waiting");
  put_json(",", item->json, "running");
  put_json(",", item->json, "retrying");
  put_json(" paused=", item->json, "paused");
  put_key_limits(json_get(item->json, "limits"));
}

static void call_queue_keys(node_t *on) { report_pages(on, libring_op_queue_keys, put_queue_key); }

static void call_key_configure(node_t *on) {
  run(on, with_key_limits(with_proc(libring_op_queue_key_configure(text("queue"), bytes("key")))));
}

static void call_key_pause(node_t *on) {
  run(on, with_proc(libring_op_queue_key_pause(text("queue"), bytes("key"))));
}

static void call_key_resume(node_t *on) {
  run(on, with_proc(libring_op_queue_key_resume(text("queue"), bytes("key"))));
}

static void call_key_reset(node_t *on) {
  run(on, with_proc(libring_op_queue_key_reset(text("queue"), bytes("key"))));
}

/* ---- Schedules. ---- */

static void call_schedule_set(node_t *on) {
  libring_op_t *op = libring_op_schedule_set(text("queue"), text("name"), bytes("body"));
  bytes_option(op, LIBRING_CRON, "cron");
  bytes_option(op, LIBRING_TIME_ZONE, "time_zone");
  int_option(op, LIBRING_EVERY_MS, "every_ms");
  int_option(op, LIBRING_OVERLAP, "overlap");
  run(on, with_job_options(op));
}

static void call_schedule_remove(node_t *on) {
  report_changed(on, "removed", with_proc(libring_op_schedule_remove(text("queue"), text("name"))));
}

static void put_schedule(const libring_result_t *item) {
  put_json(" schedule=", item->json, "name");
  put_part(item->value, item->value_len);
  put_json(" cron=", item->json, "cron");
  put_json(",", item->json, "time_zone");
  put_json(" every_ms=", item->json, "every_ms");
  if (item->key) put_bytes("key", item->key, item->key_len);
  if (atoi(json_get(item->json, "priority")) != 0) put_json(" priority=", item->json, "priority");
  put_json(" overlap=", item->json, "overlap");
}

static void call_schedules(node_t *on) {
  const libring_result_t *list = run(on, with_proc(libring_op_schedules(text("queue"))));
  if (!list) return;
  for (size_t k = 0; k < list->item_count; k++) put_schedule(list->items[k]);
}

static const call_t JOB_CALLS[] = {
    {"job_add", "libring_op_job_add", call_job_add},
    {"job_add_many", "libring_op_job_add_many", call_job_add_many},
    {"job_get", "libring_op_job_get", call_job_get},
    {"jobs", "libring_op_jobs", call_jobs},
    {"job_retry", "libring_op_job_retry", call_job_retry},
    {"job_retry_dead", "libring_op_job_retry_dead", call_job_retry_dead},
    {"job_remove", "libring_op_job_remove", call_job_remove},
    {"job_cancel", "libring_op_job_cancel", call_job_cancel},
    {"job_wait", "libring_op_job_wait", call_job_wait},
    {"job_children", "libring_op_job_children", call_job_children},
    {"work", "libring_op_queue_work", call_work},
    {"worker_ended", "libring_iter_next", call_worker_ended},
    {"queue_configure", "libring_op_queue_configure", call_queue_configure},
    {"queue_status", "libring_op_queue_status", call_queue_status},
    {"queues", "libring_op_queues", call_queues},
    {"queue_pause", "libring_op_queue_pause", call_queue_pause},
    {"queue_resume", "libring_op_queue_resume", call_queue_resume},
    {"queue_clear", "libring_op_queue_clear", call_queue_clear},
    {"queue_wait", "libring_op_queue_wait", call_queue_wait},
    {"queue_destroy", "libring_op_queue_destroy", call_queue_destroy},
    {"queue_keys", "libring_op_queue_keys", call_queue_keys},
    {"key_configure", "libring_op_queue_key_configure", call_key_configure},
    {"key_pause", "libring_op_queue_key_pause", call_key_pause},
    {"key_resume", "libring_op_queue_key_resume", call_key_resume},
    {"key_reset", "libring_op_queue_key_reset", call_key_reset},
    {"schedule_set", "libring_op_schedule_set", call_schedule_set},
    {"schedule_remove", "libring_op_schedule_remove", call_schedule_remove},
    {"schedules", "libring_op_schedules", call_schedules},
    {NULL, NULL, NULL},
};
