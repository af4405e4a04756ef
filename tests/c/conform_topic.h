/* Topics and procs: a part of conform.c. */

static libring_op_t *with_record_options(libring_op_t *op) {
  int_option(op, LIBRING_DELAY_MS, "delay_ms");
  int_option(op, LIBRING_DUE_AT_MS, "at_ms");
  return with_headers(op);
}

static libring_op_t *with_dedupe(libring_op_t *op) {
  bytes_option(op, LIBRING_DEDUPE_KEY, "dedupe");
  int_option(op, LIBRING_DEDUPE_WINDOW_MS, "window_ms");
  return op;
}

static libring_op_t *new_record(const char *topic, ring_bytes_t body) {
  return with_record_options(libring_op_topic_commit(topic, body));
}

/* Constructs a commit for each `body` and each `log`, and returns their number. */
static size_t new_records(libring_op_t *records[PAIRS_MAX]) {
  size_t count = 0;
  FOR_EACH_PAIR(pair, "body") records[count++] = new_record(text("topic"), pair->parts[0]);
  FOR_EACH_PAIR(pair, "log") records[count++] = new_record(part_text(pair, 0), pair->parts[1]);
  return count;
}

/* Returns the second part of the id MS-SEQ. */
static const char *sequence_of(const char *id) {
  const char *dash = strchr(id, '-');
  CHECK(dash);
  return dash + 1;
}

static void report_ids(node_t *on, libring_op_t *op) {
  const libring_result_t *added = run(on, with_dedupe(op));
  if (!added) return;
  bool is_scheduled = has("dedupe") ? added->scheduled : has("delay_ms") || has("at_ms");
  for (size_t k = 0; k < added->item_count; k++) {
    const char *id = added->items[k]->id;
    if (is_scheduled) put_text("scheduled", id);
    else put_format(" id=%s,%llu,%s", id, strtoull(id, NULL, 10), sequence_of(id));
  }
  if (has("dedupe")) put_flag("duplicate", added->duplicate);
}

static void call_commit(node_t *on) { report_ids(on, new_record(text("topic"), bytes("body"))); }

static void call_commit_many(node_t *on) {
  libring_op_t *records[PAIRS_MAX];
  size_t count = new_records(records);
  report_ids(on, libring_op_topic_commit_many(records, count));
}

static void call_publish(node_t *on) {
  libring_op_t *records[PAIRS_MAX];
  size_t count = new_records(records);
  report_ids(on, count == 1 ? records[0] : libring_op_topic_commit_many(records, count));
}

static void call_unschedule(node_t *on) {
  report_changed(on, "removed", libring_op_topic_cancel(text("topic"), text("id")));
}

static void call_scheduled(node_t *on) {
  const libring_result_t *scheduled = run(on, libring_op_topic_scheduled(text("topic")));
  if (!scheduled) return;
  put_number("records", scheduled->count);
  if (scheduled->count) put_number("next_due", scheduled->due_ms);
}

static void put_record(const libring_result_t *record) {
  put_text("log", sequence_of(record->id));
  put_part(record->value, record->value_len);
  if (has("headers")) put_headers(record->headers, record->header_count);
}

static void call_range(node_t *on) {
  libring_op_t *op = libring_op_topic_range(text("topic"));
  bytes_option(op, has("exclusive") ? LIBRING_AFTER_ID : LIBRING_FIRST_ID, "start");
  bytes_option(op, has("exclusive") ? LIBRING_BEFORE_ID : LIBRING_LAST_ID, "end");
  int_option(op, LIBRING_LIMIT, "limit");
  libring_set_int(op, LIBRING_REVERSE, is_call("revrange"));
  report_each(on, op, put_record);
}

static void call_tail(node_t *on) {
  libring_op_t *op = libring_op_topic_tail(text("topic"));
  bytes_option(op, LIBRING_OFFSET, "offset");
  int_option(op, LIBRING_LIMIT, "limit");
  report_each(on, op, put_record);
}

static void call_length(node_t *on) {
  report_count(on, "length", libring_op_topic_info(text("topic")));
}

static void call_topics(node_t *on) {
  const libring_result_t *list = run(on, libring_op_topics());
  if (list) put_json_of_each(" name=", list->json, "topic");
}

static libring_op_t *with_retention(libring_op_t *op) {
  int_option(op, LIBRING_MAX_AGE_MS, "age_ms");
  int_option(op, LIBRING_MAX_BYTES, "bytes");
  int_option(op, LIBRING_MAX_RECORDS, "count");
  return op;
}

static void call_gc(node_t *on) {
  libring_op_t *op = has("topic") ? libring_op_topic_gc(text("topic")) : libring_op_gc();
  report_count(on, "removed", with_retention(op));
}

static void call_retain(node_t *on) {
  libring_op_t *op = with_retention(libring_op_topic_retain(text("topic")));
  libring_set_int(op, LIBRING_INTERVAL_MS, 100);
  run(on, op);
}

static void call_topic_delete(node_t *on) {
  libring_op_t *op = libring_op_topic_delete(text("topic"));
  int_option(op, LIBRING_FORCE, "force");
  run(on, op);
}

static void call_replay(node_t *on) {
  libring_op_t *op = libring_op_topic_replay(text("topic"));
  bytes_option(op, LIBRING_OUTPUT_TOPIC, "to");
  report_count(on, "moved", op);
}

/* ---- Procs. ---- */

static libring_op_t *with_backoff(libring_op_t *op) {
  int_option(op, LIBRING_BACKOFF_MIN_MS, "backoff_min_ms");
  int_option(op, LIBRING_BACKOFF_MAX_MS, "backoff_max_ms");
  return op;
}

static libring_op_t *with_proc_options(libring_op_t *op) {
  bytes_option(op, LIBRING_OFFSET, "offset");
  bytes_option(op, LIBRING_DEAD_LETTER, "dead_letter");
  int_option(op, LIBRING_MAX_RECLAIMS, "max_reclaims");
  int_option(op, LIBRING_RECLAIM_TIMEOUT_MS, "timeout_ms");
  int_option(op, LIBRING_CONTINUE_ON_FAILURE, "continue");
  int_option(op, LIBRING_SHARED, "shared");
  int_option(op, LIBRING_MAX_PENDING, "max_pending");
  return with_backoff(op);
}

static void call_proc_create(node_t *on) {
  run(on, with_proc_options(libring_op_proc_create(text("topic"), text("name"))));
}

static void call_proc_update(node_t *on) {
  run(on, with_proc_options(libring_op_proc_update(text("topic"), text("name"))));
}

static void call_seek(node_t *on) {
  run(on, libring_op_proc_seek(text("topic"), text("name"), text("offset")));
}

static void call_disable(node_t *on) {
  run(on, libring_op_proc_disable(text("topic"), text("name")));
}

static void call_resume(node_t *on) {
  run(on, libring_op_proc_resume(text("topic"), text("name")));
}

static void call_proc_destroy(node_t *on) {
  run(on, libring_op_proc_destroy(text("topic"), text("name")));
}

static void call_inspect(node_t *on) {
  const libring_result_t *proc = run(on, libring_op_proc_inspect(text("topic"), text("name")));
  if (!proc) return;
  put_number("lag", proc->count);
  put_json(" disabled=", proc->json, "disabled");
}

static void put_backoff(const char *options) {
  const char *backoff = json_get(options, "backoff");
  put_json(" backoff=", backoff, "min_ms");
  put_json(",", backoff, "max_ms");
}

static void call_proc_status(node_t *on) {
  const libring_result_t *proc = run(on, libring_op_proc_inspect(text("topic"), text("name")));
  if (!proc) return;
  put_json(" shared=", proc->json, "shared");
  put_json(" max_pending=", proc->json, "max_pending");
  put_backoff(proc->json);
  put_json(" pending=", proc->json, "pending");
  put_json(" retries=", proc->json, "retries");
}

static void call_find_proc(node_t *on) {
  const libring_result_t *proc = run(on, libring_op_proc_find(text("name")));
  if (proc) put_json(" topic=", proc->json, "topic");
}

static void call_procs(node_t *on) {
  libring_op_t *op = libring_op_procs();
  bytes_option(op, LIBRING_TOPIC, "topic");
  const libring_result_t *list = run(on, op);
  if (list) put_json_of_each(" name=", list->json, "name");
}

static void call_wait_for_procs(node_t *on) {
  libring_op_t *op = libring_op_wait_for_procs();
  bytes_option(op, LIBRING_PROC, "name");
  int_option(op, LIBRING_TIMEOUT_MS, "wait_ms");
  run(on, op);
}

/* ---- Claims. ---- */

static void report_claim(node_t *on, libring_op_t *op) {
  int_option(op, LIBRING_LIMIT, "count");
  int_option(op, LIBRING_WAIT_MS, "wait_ms");
  const libring_result_t *claimed = run_allowing(on, op, RING_NOT_FOUND);
  if (!claimed) return;
  put_text("token", claimed->claim->token);
  put_number("reclaims", claimed->claim->failures);
  for (size_t k = 0; k < claimed->item_count; k++) put_record(claimed->items[k]);
}

static void call_claim(node_t *on) {
  report_claim(on, with_proc_options(libring_op_claim(text("topic"), text("name"))));
}

static void call_available(node_t *on) {
  libring_op_t *claims[PAIRS_MAX];
  size_t count = 0;
  FOR_EACH_PAIR(pair, "proc") {
    claims[count] = libring_op_claim(part_text(pair, 0), part_text(pair, 1));
    libring_set_int(claims[count++], LIBRING_MUST_EXIST, 1);
  }
  libring_op_t *op = libring_op_claim_any(claims, count);
  libring_set_int(op, LIBRING_SKIP_DISABLED, 1);
  report_claim(on, op);
}

static void call_subscribe(node_t *on) {
  const char *topic = text("topic");
  const libring_result_t *proc = run(on, with_proc_options(libring_op_subscribe(topic)));
  if (!proc) return;
  libring_op_t *op = libring_op_claim(topic, proc->name);
  libring_set_int(op, LIBRING_WAIT_MS, WAIT_MS);
  report_claim(on, op);
  run(on, libring_op_proc_destroy(topic, proc->name));
}

static void call_ack(node_t *on) { run(on, libring_op_ack(text("token"))); }

static void call_ack_commit(node_t *on) {
  libring_op_t *records[PAIRS_MAX];
  size_t count = new_records(records);
  report_ids(on, libring_op_ack_commit(text("token"), records, count));
}

static void call_reclaim(node_t *on) {
  libring_op_t *op = libring_op_reclaim(text("token"), text("error"));
  int_option(op, LIBRING_DELAY_MS, "delay_ms");
  run(on, op);
}

static void call_give_back(node_t *on) { run(on, libring_op_give_back(text("token"))); }

static void call_extend(node_t *on) {
  run(on, libring_op_extend(text("token"), signed_number("ms")));
}

static uint32_t concurrency(void) {
  return has("concurrency") ? (uint32_t)number("concurrency") : 1;
}

static libring_op_t *output_in_upper_case(const libring_result_t *delivery) {
  const libring_job_t *job = delivery->job;
  uint8_t buffer[TEXT_MAX];
  libring_op_t *op = libring_op_job_complete(job);
  libring_set_bytes(op, LIBRING_OUTPUT, upper_case(job->payload, job->payload_len, buffer));
  return op;
}

static void call_processor(node_t *on) {
  libring_op_t *op = libring_op_topic_work(text("topic"), text("name"), concurrency());
  bytes_option(op, LIBRING_OUTPUT_TOPIC, "to");
  running_t *processor = start(on, with_proc_options(op), output_in_upper_case);
  if (!processor) return;
  call_wait_for_procs(on);
  CHECK_STATUS(finish(processor), LIBRING_END);
}

static const call_t TOPIC_CALLS[] = {
    {"commit", "libring_op_topic_commit", call_commit},
    {"commit_all", "libring_op_topic_commit_many", call_commit_many},
    {"commit_many", "libring_op_topic_commit_many", call_commit_many},
    {"publish", "libring_op_topic_commit_many", call_publish},
    {"unschedule", "libring_op_topic_cancel", call_unschedule},
    {"scheduled", "libring_op_topic_scheduled", call_scheduled},
    {"range", "libring_op_topic_range", call_range},
    {"revrange", "LIBRING_REVERSE", call_range},
    {"tail", "libring_op_topic_tail", call_tail},
    {"length", "libring_op_topic_info", call_length},
    {"topics", "libring_op_topics", call_topics},
    {"gc", "libring_op_topic_gc", call_gc},
    {"retain", "libring_op_topic_retain", call_retain},
    {"topic_delete", "libring_op_topic_delete", call_topic_delete},
    {"replay", "libring_op_topic_replay", call_replay},
    {"proc_create", "libring_op_proc_create", call_proc_create},
    {"proc_update", "libring_op_proc_update", call_proc_update},
    {"seek", "libring_op_proc_seek", call_seek},
    {"disable", "libring_op_proc_disable", call_disable},
    {"resume", "libring_op_proc_resume", call_resume},
    {"proc_destroy", "libring_op_proc_destroy", call_proc_destroy},
    {"inspect", "libring_op_proc_inspect", call_inspect},
    {"proc_status", "libring_op_proc_inspect", call_proc_status},
    {"find_proc", "libring_op_proc_find", call_find_proc},
    {"procs", "libring_op_procs", call_procs},
    {"wait_for_procs", "libring_op_wait_for_procs", call_wait_for_procs},
    {"claim", "libring_op_claim", call_claim},
    {"available", "libring_op_claim_any", call_available},
    {"subscribe", "libring_op_subscribe", call_subscribe},
    {"ack", "libring_op_ack", call_ack},
    {"ack_commit", "libring_op_ack_commit", call_ack_commit},
    {"reclaim", "libring_op_reclaim", call_reclaim},
    {"give_back", "libring_op_give_back", call_give_back},
    {"extend", "libring_op_extend", call_extend},
    {"processor", "libring_op_topic_work", call_processor},
    {NULL, NULL, NULL},
};
