/* Job queues: a part of conform.c. */

static ring_arg_t job_args[WORDS];

static void push_arg(ring_op_t *op, ring_arg_t arg, size_t index) {
  CHECK(op->n_args < WORDS);
  arg.index = (uint32_t)index;
  job_args[op->n_args++] = arg;
}

static void text_arg(ring_op_t *op, uint32_t name, const char *pair) {
  if (raw(pair)) push_arg(op, ring_arg_bytes(name, bytes(pair)), 0);
}

static void number_arg(ring_op_t *op, uint32_t name, const char *pair, int64_t unit) {
  if (!raw(pair)) return;
  int is_none = strcmp(raw(pair), "none") == 0;
  push_arg(op, ring_arg(name, is_none ? RING_UNLIMITED : strtoll(raw(pair), NULL, 10) * unit), 0);
}

static void rate_args(ring_op_t *op, const char *pair, uint32_t limit, uint32_t per, uint32_t burst) {
  long long ms, most;
  int parts = raw(pair) ? sscanf(raw(pair), "%*d,%lld,%lld", &ms, &most) : 0;
  number_arg(op, limit, pair, 1);
  if (parts >= 1) push_arg(op, ring_arg(per, ms * 1000000), 0);
  if (parts == 2) push_arg(op, ring_arg(burst, most), 0);
}

/* Returns the operation with an argument for each pair of the call that stands for one. */
static ring_op_t on_job_queue(uint16_t code) {
  const int64_t ms = 1000000;
  int is_on_key = code >= RING_OP_QUEUE_KEY_CONFIGURE && code <= RING_OP_QUEUE_KEY_RESET;
  ring_op_t op = ring_op(code);
  op.partition = bytes("queue");
  op.key = bytes(is_on_key ? "key" : raw("id") ? "id" : "name");
  op.value = bytes("body");
  op.args = job_args;
  if (!is_on_key) text_arg(&op, RING_ARG_KEY, "key");
  text_arg(&op, RING_ARG_PROC, "proc");
  text_arg(&op, RING_ARG_STATE, "state");
  text_arg(&op, RING_ARG_CRON, "cron");
  text_arg(&op, RING_ARG_TIME_ZONE, "time_zone");
  number_arg(&op, RING_ARG_EVERY, "every_ms", ms);
  number_arg(&op, RING_ARG_PRIORITY, "priority", 1);
  number_arg(&op, RING_ARG_CONCURRENCY, "concurrency", 1);
  number_arg(&op, RING_ARG_ATTEMPTS, "attempts", 1);
  number_arg(&op, RING_ARG_BACKOFF_MIN, "backoff_min_ms", ms);
  number_arg(&op, RING_ARG_BACKOFF_MAX, "backoff_max_ms", ms);
  number_arg(&op, RING_ARG_JITTER, "jitter_percent", 10000);
  number_arg(&op, RING_ARG_STALL_TIMEOUT, "stall_timeout_ms", ms);
  number_arg(&op, RING_ARG_MAX_RUNNING, "max_running", 1);
  number_arg(&op, RING_ARG_KEY_CONCURRENCY, "key_concurrency", 1);
  number_arg(&op, RING_ARG_KEEP_DEAD, "keep_dead_ms", ms);
  number_arg(&op, RING_ARG_KEEP_COMPLETED, "keep_completed_ms", ms);
  rate_args(&op, "rate", RING_ARG_RATE_LIMIT, RING_ARG_RATE_PER, RING_ARG_RATE_BURST);
  rate_args(&op, "key_rate", RING_ARG_KEY_RATE_LIMIT, RING_ARG_KEY_RATE_PER, RING_ARG_KEY_RATE_BURST);
  if (raw("overlap")) push_arg(&op, ring_arg(RING_ARG_OVERLAP, 1), 0);
  return op;
}

/* Returns the text from the value of the field `name` of the JSON object at `json` on. It skips
 * nested objects, which may have fields of the same name. */
static const char *field_of(const char *json, const char *name) {
  size_t len = strlen(name);
  for (int depth = 0;; json++) {
    depth += (*json == '{') - (*json == '}');
    CHECK(*json && depth > 0);
    if (depth == 1 && *json == '"' && !strncmp(json + 1, name, len) && !strncmp(json + 1 + len, "\":", 2))
      return json + len + 3;
  }
}

/* Adds `prefix` and the value of a JSON field to the response, unless the value is null. */
static void put_json(const char *prefix, const char *json, const char *name) {
  const char *at = field_of(json, name);
  int is_text = *at == '"';
  ring_bytes_t value = {(const uint8_t *)at + is_text, strcspn(at + is_text, is_text ? "\"" : ",}")};
  if (*at == 'n') return;
  put_text(prefix);
  put_encoded(value);
}

static void put_rate(const char *prefix, const char *json) {
  const char *rate = field_of(json, "rate");
  if (*rate == 'n') return;
  put_json(prefix, rate, "limit");
  put_json(",", rate, "per_ms");
  put_json(",", rate, "burst");
}

static void put_limits(const char *limits) {
  put_json(" key_concurrency=", limits, "concurrency");
  put_rate(" key_rate=", limits);
}

static void put_queue(const char *json) {
  static const char *const states[] = {"delayed", "waiting", "running", "retrying", "dead", "completed"};
  const char *options = field_of(json, "options"), *totals = field_of(json, "totals");
  if (!raw("options")) {
    put_json(" paused=", json, "paused");
    for (size_t k = 0; k < 6; k++) put_json(k ? "," : " counts=", field_of(json, "counts"), states[k]);
    put_json(" totals=", totals, "completed");
    put_json(",", totals, "failed");
    put_json(",", totals, "dead");
    return;
  }
  put_json(" attempts=", options, "attempts");
  put_json(" backoff=", field_of(options, "backoff"), "min_ms");
  put_json(",", field_of(options, "backoff"), "max_ms");
  put_number("jitter_percent", (uint64_t)(strtod(field_of(options, "jitter"), NULL) * 100 + 0.5));
  put_json(" stall_timeout_ms=", options, "stall_timeout_ms");
  put_json(" max_running=", options, "max_running");
  put_rate(" rate=", options);
  put_limits(field_of(options, "per_key"));
  put_json(" keep_dead_ms=", options, "keep_dead_ms");
  put_json(" keep_completed_ms=", options, "keep_completed_ms");
}

static void put_details(const ring_job_t *job) {
  char priority[32];
  snprintf(priority, sizeof priority, " priority=%d", (int)job->priority);
  if (job->key.len) put_bytes("key", job->key);
  if (job->priority) put_text(priority);
  if (job->last_error.len) put_bytes("error", job->last_error);
}

static ring_bytes_t id_text(ring_log_id_t id) {
  static char text[48];
  snprintf(text, sizeof text, "%llu-%llu", (unsigned long long)id.ms, (unsigned long long)id.seq);
  return ring_text(text);
}

/* Adds a record of a page to the response: a job, a key or a schedule. */
static void put_item(const ring_record_t *record) {
  ring_job_t job = ring_job(record);
  ring_bytes_t field = ring_field(record->headers, RING_FIELD_JSON);
  char *json = strndup(field.len ? (const char *)field.ptr : "", field.len);
  if (is("queue_keys")) {
    put_bytes("key", job.key);
    put_json(" counts=", json, "waiting");
    put_json(",", json, "running");
    put_json(",", json, "retrying");
    put_json(" paused=", json, "paused");
    put_limits(field_of(json, "limits"));
  } else if (is("schedules")) {
    put_json(" schedule=", json, "name");
    put_text(",");
    put_encoded(job.payload);
    put_json(" cron=", json, "cron");
    put_json(",", json, "time_zone");
    put_json(" every_ms=", json, "every_ms");
    job.priority = atoi(field_of(json, "priority"));
    put_details(&job);
    put_json(" overlap=", json, "overlap");
  } else {
    put_bytes("job", job.payload);
    put_text(",");
    put_encoded(job.state);
  }
  if (is("job_get")) {
    put_bytes("id", id_text(job.id));
    put_number("attempts", job.attempts);
    put_details(&job);
    if (job.due_ms) put_number("due", job.due_ms);
    put_headers(job.headers);
  }
  free(json);
}

/* Pages of two records, so that the suite's short lists need cursors. */
static void with_pages(member_t *on, uint16_t code) {
  ring_op_t op = on_job_queue(code);
  ring_event_t ev, previous = {0};
  ring_record_t record;
  op.limit = 2;
  do {
    if (!done(on, &op, &ev)) {
      ring_events_release(&ev, 1);
      break;
    }
    for (ring_bytes_t rest = ring_records(&ev); ring_record_next(&rest, &record);) put_item(&record);
    ring_events_release(&previous, 1);
    previous = ev;
    op.key = ring_event_cursor(&previous);
  } while (op.key.len);
  ring_events_release(&previous, 1);
}

static void with_new_jobs(member_t *on, uint16_t code) {
  ring_op_t op = on_job_queue(code);
  ring_pair_t jobs[WORDS];
  ring_event_t ev;
  for (size_t k = 1; k < n_words; k++) {
    if (strcmp(names[k], "job") != 0) continue;
    ring_bytes_t key = decoded(strchr(values[k], ',') + 1);
    if (key.len) push_arg(&op, ring_arg_bytes(RING_ARG_KEY, key), op.n_logs);
    push_arg(&op, ring_arg(RING_ARG_PRIORITY, atoi(strrchr(values[k], ',') + 1)), op.n_logs);
    jobs[op.n_logs].name = none();
    jobs[op.n_logs++].value = decoded(values[k]);
  }
  ring_write_options_t options = write_options();
  op.logs = jobs;
  op.write_options = &options;
  op.n_write_options = 1;
  op.dedupe = bytes("dedupe");
  done(on, &op, &ev);
  for (size_t k = 0; k < ring_event_log_count(&ev); k++) put_bytes("id", id_text(ring_event_log_id(&ev, k)));
  ring_events_release(&ev, 1);
}

static void with_job_queue(member_t *on, uint16_t code) {
  ring_op_t op = on_job_queue(code);
  if (is("queue_wait")) op.timeout_ns = time_ns("wait_ms");
  ring_event_t ev;
  if (done(on, &op, &ev)) {
    char *json = strndup(ev.data.len ? (const char *)ev.data.ptr : "", ev.data.len);
    if (is("queue_status") && *json == '{') put_queue(json);
    for (const char *at = json; is("queues") && (at = strstr(at, "{\"bytes\":")); at++) {
      put_json(" queue=", at, "name");
      put_json(",", at, "proc");
    }
    if (is("job_retry_dead")) put_number("retried", ev.a);
    if (is("job_retry")) put_text(ev.a ? " retried=true" : " retried=false");
    if (is("job_remove") || is("schedule_remove")) put_text(ev.a ? " removed=true" : " removed=false");
    if (is("queue_destroy")) put_text(ev.a ? " existed=true" : " existed=false");
    free(json);
  }
  ring_events_release(&ev, 1);
}

static ring_status_t status_of(member_t *on, ring_op_t op) {
  ring_event_t ev;
  ring_status_t status = ring_call(on->node, &op, &ev, NULL);
  ring_events_release(&ev, 1);
  return status;
}

static int does(const char *what) { return raw("does") && strcmp(raw("does"), what) == 0; }

/* Handles the job of a run. Returns 0 if the run was withdrawn. */
static int run_job(member_t *on, const ring_event_t *run) {
  ring_op_t op = ring_op(RING_OP_RUN_BEGIN);
  ring_bytes_t rest = ring_records(run);
  ring_record_t record;
  op.target = run->id;
  if (status_of(on, op) != RING_OK) return 0;
  CHECK(ring_record_next(&rest, &record));
  ring_job_t job = ring_job(&record);
  put_bytes("job", job.payload);
  put_number("attempt", job.attempts + 1);
  put_details(&job);
  if (job.schedule.len) {
    char at[32];
    snprintf(at, sizeof at, ",%llu", (unsigned long long)job.scheduled_ms);
    put_bytes("schedule", job.schedule);
    put_text(at);
  }
  put_headers(job.headers);
  if (does("remove")) {
    ring_op_t removal = on_job_queue(RING_OP_JOB_REMOVE);
    removal.key = id_text(job.id);
    if (status_of(on, removal) == RING_RUNNING) put_text(" refused=running");
  } else if (does("ack")) {
    ring_step_t both[] = {ring_step(RING_STEP_ACK, none(), ring_event_claim(run)),
                          ring_step(RING_STEP_PUT, ring_text("acked"), job.payload)};
    ring_op_t transaction = ring_op(RING_OP_TRANSACT);
    both[1].value = ring_text("yes");
    transaction.steps = both;
    transaction.n_steps = 2;
    CHECK_STATUS(status_of(on, transaction), RING_OK);
  }
  const char *error = does("fail") ? "no luck" : does("retry") ? "busy" : does("permanent") ? "gone" : NULL;
  op.op = RING_OP_RUN_FINISH;
  op.args = job_args;
  if (error) push_arg(&op, ring_arg_bytes(RING_ARG_ERROR, ring_text(error)), 0);
  if (does("retry")) push_arg(&op, ring_arg(RING_ARG_DELAY, 0), 0);
  if (does("permanent")) push_arg(&op, ring_arg(RING_ARG_PERMANENT, 1), 0);
  if (does("postpone")) push_arg(&op, ring_arg(RING_ARG_POSTPONE, 3600 * SECONDS), 0);
  CHECK_STATUS(status_of(on, op), RING_OK);
  return 1;
}

static void with_worker(member_t *on, uint16_t code) {
  ring_op_t op = on_job_queue(code), stop = ring_op(RING_OP_WORK_STOP);
  uint64_t left = raw("count") ? number("count") : 1;
  ring_event_t ev;
  if (!raw("concurrency")) push_arg(&op, ring_arg(RING_ARG_CONCURRENCY, 1), 0);
  if (!(stop.target = begin(on, &op))) return;
  for (; (ev = take(op.tag, 0)).kind != RING_EV_DONE; ring_events_release(&ev, 1)) {
    if (ev.kind == RING_EV_WORKING && is("worker_ended"))
      CHECK_STATUS(status_of(on, on_job_queue(RING_OP_QUEUE_DESTROY)), RING_OK);
    if (ev.kind == RING_EV_RUN && run_job(on, &ev) && --left == 0) CHECK_STATUS(status_of(on, stop), RING_OK);
  }
  if (ev.status != RING_OK) failed(&ev, ev.status);
  ring_events_release(&ev, 1);
}

static const struct listed_call JOB_CALLS[] = {
    LISTED("job_add", RING_OP_JOB_ADD, with_new_jobs),
    LISTED("job_add_many", RING_OP_JOB_ADD, with_new_jobs),
    LISTED("job_get", RING_OP_JOB_GET, with_pages),
    LISTED("jobs", RING_OP_JOB_LIST, with_pages),
    LISTED("job_retry", RING_OP_JOB_RETRY, with_job_queue),
    LISTED("job_retry_dead", RING_OP_JOB_RETRY_DEAD, with_job_queue),
    LISTED("job_remove", RING_OP_JOB_REMOVE, with_job_queue),
    LISTED("work", RING_OP_QUEUE_WORK, with_worker),
    {"worker_ended", "RING_EV_DONE", RING_OP_QUEUE_WORK, with_worker},
    LISTED("queue_configure", RING_OP_QUEUE_CONFIGURE, with_job_queue),
    LISTED("queue_status", RING_OP_QUEUE_STATUS, with_job_queue),
    LISTED("queues", RING_OP_QUEUE_LIST, with_job_queue),
    LISTED("queue_pause", RING_OP_QUEUE_PAUSE, with_job_queue),
    LISTED("queue_resume", RING_OP_QUEUE_RESUME, with_job_queue),
    LISTED("queue_clear", RING_OP_QUEUE_CLEAR, with_job_queue),
    LISTED("queue_wait", RING_OP_QUEUE_WAIT, with_job_queue),
    LISTED("queue_destroy", RING_OP_QUEUE_DESTROY, with_job_queue),
    LISTED("queue_keys", RING_OP_QUEUE_KEYS, with_pages),
    LISTED("key_configure", RING_OP_QUEUE_KEY_CONFIGURE, with_job_queue),
    LISTED("key_pause", RING_OP_QUEUE_KEY_PAUSE, with_job_queue),
    LISTED("key_resume", RING_OP_QUEUE_KEY_RESUME, with_job_queue),
    LISTED("key_reset", RING_OP_QUEUE_KEY_RESET, with_job_queue),
    LISTED("schedule_set", RING_OP_SCHEDULE_SET, with_job_queue),
    LISTED("schedule_remove", RING_OP_SCHEDULE_REMOVE, with_job_queue),
    LISTED("schedules", RING_OP_SCHEDULE_LIST, with_pages),
    {NULL, NULL, 0, NULL},
};
