/* Work queues, expiries and counters: cases specific to the C API. tests/conformance covers the
 * calls themselves. */
#include "check.h"

static ring_node_t *node;

/* Runs an operation. The event is valid until the next call. */
static ring_event_t call(ring_op_t op, ring_status_t expected) {
  static ring_event_t ev;
  ring_error_t err = {sizeof err, RING_OK, 0, ""};
  ring_events_release(&ev, 1);
  if (ring_call(node, &op, &ev, &err) != expected) {
    fprintf(stderr, "op %d: %s, not %s: %s\n", op.op, ring_status_name(err.code), ring_status_name(expected), err.text);
    exit(1);
  }
  return ev;
}

static void refused(ring_op_t op, const char *words) {
  ring_event_t ev;
  ring_error_t err = {sizeof err, RING_OK, 0, ""};
  if (ring_call(node, &op, &ev, &err) != RING_INVALID || !strstr(err.text, words)) {
    fprintf(stderr, "op %d: expected \"%s\", got %s: %s\n", op.op, words, ring_status_name(err.code), err.text);
    exit(1);
  }
  ring_events_release(&ev, 1);
}

static int is(ring_bytes_t data, const char *text) {
  return data.len == strlen(text) && (data.len == 0 || memcmp(data.ptr, text, data.len) == 0);
}

static ring_op_t on(uint16_t code, const char *name, const char *key, const char *value) {
  ring_op_t op = new_op(code, 0, key, value);
  op.partition = ring_text(name);
  return op;
}

static ring_op_t with(ring_op_t op, const ring_write_options_t *options, size_t count) {
  op.write_options = options;
  op.n_write_options = count;
  return op;
}

static ring_op_t with_proc(uint16_t code, const ring_proc_t *proc, const ring_proc_options_t *more) {
  ring_op_t op = ring_op(code);
  op.procs = proc;
  op.n_procs = 1;
  op.proc_options = more;
  op.n_proc_options = more != NULL;
  return op;
}

static void fields_of_other_operations_are_refused(void) {
  ring_op_t get = new_op(RING_OP_GET, 0, "k", ""), op;
  refused(with(get, NULL, 1), "write_options: only");
  op = get, op.n_proc_options = 1, refused(op, "proc_options");
  op = get, op.n_keys = 1, refused(op, "keys: only");
  op = get, op.dedupe = ring_text("k"), refused(op, "dedupe: only");
  op = get, op.amount = 1, refused(op, "amount: only");
  op = get, op.ahead = 1, refused(op, "ahead: only");
  op = get, op.reserved3 = 1, refused(op, "reserved");
  op = get, op.more_flags = RING_WITH_HEADERS, refused(op, "more_flags");
}

static void wrong_records_are_refused(void) {
  static char large[8193];
  ring_op_t commit = new_op(RING_OP_COMMIT, 0, "", "a"), op;
  ring_pair_t twice[] = {{ring_text("h"), none()}, {ring_text("h"), none()}};
  ring_pair_t huge = {ring_text("h"), {(const uint8_t *)large, sizeof large}}, odd = {ring_text("\xff"), none()};
  const struct {
    ring_write_options_t options;
    const char *words;
  } cases[] = {
      {{.flags = 1}, "unknown flags"},
      {{.reserved = 1}, "reserved"},
      {{.ttl_ns = SECONDS}, "no expiry"},
      {{.delay_ns = -1}, "negative"},
      {{.delay_ns = INT64_MAX}, "10 years"},
      {{.flags = RING_DELAYED, .at_ms = 1}, "at_ms"},
      {{.at_ms = UINT64_MAX}, "2999"},
      {{.n_headers = 1}, "NULL"},
      {{.headers = twice, .n_headers = 2}, "same name"},
      {{.headers = &huge, .n_headers = 1}, "headers of a record"},
      {{.headers = &odd, .n_headers = 1}, "UTF-8"},
  };
  for (size_t k = 0; k < sizeof cases / sizeof *cases; k++) refused(with(commit, &cases[k].options, 1), cases[k].words);
  refused(with(commit, NULL, 1), "NULL");
  refused(with(commit, &cases[0].options, 2), "n_write_options");
  op = commit, op.headers = twice, op.n_headers = 1, refused(op, "write_options");
  op = commit, op.dedupe_window_ns = SECONDS, refused(op, "requires `dedupe`");
  op.dedupe = ring_text("k"), op.dedupe_window_ns = INT64_MAX, refused(op, "24 h");

  ring_pair_t logs[] = {{ring_text("one"), none()}, {ring_text("two"), none()}};
  op = ring_op(RING_OP_COMMIT), op.logs = logs, op.n_logs = 2, op.dedupe = ring_text("k");
  refused(op, "one topic");
  op.op = RING_OP_ACK, refused(op, "dedupe: only");
  call(new_op(RING_OP_TOPICS, 0, "", ""), RING_NO_TOPIC);
}

static void ignored_conditions_are_refused(void) {
  static const uint16_t writes[] = {RING_OP_PUT, RING_OP_DELETE, RING_OP_BATCH, RING_OP_INCREMENT,
                                    RING_OP_DELETE_RANGE};
  for (size_t k = 0; k < sizeof writes / sizeof *writes; k++) {
    ring_op_t write = new_op(writes[k], 0, "k", "v");
    write.expect = 1, refused(write, "no condition");
    write.expect = 0, write.compare = ring_text("old"), refused(write, "no condition");
    write.compare = none(), write.limit = 1, refused(write, "no limit");
  }
  ring_op_t op = new_op(RING_OP_CAS, 0, "k", "v");
  op.compare = ring_text("old"), refused(op, "only with RING_IF_VALUE");

  ring_step_t step = ring_step(RING_STEP_PUT, op.partition, op.key);
  step.expect = 1;
  op = ring_op(RING_OP_TRANSACT), op.steps = &step, op.n_steps = 1;
  refused(op, "add a RING_STEP_EXPECT");
}

static void wrong_changes_of_expiries_and_permits_are_refused(void) {
  ring_op_t op = new_op(RING_OP_EXPIRE, 0, "k", "v");
  refused(op, "neither sets nor compares");
  op.value = none(), op.compare = ring_text("old"), refused(op, "neither sets nor compares");
  op.compare = none(), op.lease_ns = -1, refused(op, "negative");
  op.lease_ns = 0, op.more_flags = RING_KEEP_TTL, refused(op, "more_flags");

  ring_step_t step = ring_step(RING_STEP_EXPIRE, op.partition, op.key);
  step.expect = 1;
  op = ring_op(RING_OP_TRANSACT), op.steps = &step, op.n_steps = 1;
  refused(op, "add a RING_STEP_EXPECT");

  ring_arg_t create = ring_arg(RING_ARG_CREATE, 0);
  op = new_op(RING_OP_RESIZE, 0, "", ""), op.limit = 1ULL << 32, refused(op, "too many");
  op.limit = 1, op.args = &create, op.n_args = 1, refused(op, "RING_ARG_CREATE");
  create.number = 1LL << 32, refused(op, "RING_ARG_CREATE");
}

static void wrong_expiries_are_refused(void) {
  ring_op_t op = new_op(RING_OP_PUT, 0, "k", "v");
  op.lease_ns = -1, refused(op, "negative");
  op.lease_ns = 0;
  op.more_flags = RING_KEEP_TTL | RING_WHILE_UP, refused(op, "at most one");
  op.more_flags = RING_KEEP_TTL, op.lease_ns = SECONDS, refused(op, "at most one");
  op.op = RING_OP_INCREMENT, refused(op, "more_flags");
  op.more_flags = 0, op.lease_ns = -1, refused(op, "negative");
  op.op = RING_OP_CAS, op.lease_ns = SECONDS, op.flags = RING_REMOVE, refused(op, "RING_REMOVE");

  ring_write_options_t ttl = {.ttl_ns = SECONDS}, delay = {.delay_ns = SECONDS};
  ring_change_t change = {RING_OP_DELETE, 0, ring_text("k"), none()};
  op = new_op(RING_OP_BATCH, 0, "", ""), op.changes = &change, op.n_changes = 1;
  refused(with(op, &ttl, 1), "only a put, an increment, an expire or a record");
  change.op = RING_OP_PUT, refused(with(op, &delay, 1), "no due time");
  ring_step_t step = ring_step(RING_STEP_EXPECT, op.partition, change.key);
  op = ring_op(RING_OP_TRANSACT), op.steps = &step, op.n_steps = 1;
  refused(with(op, &ttl, 1), "steps[0]: write_options");

  op = new_op(RING_OP_GET_MANY, 0, "", ""), op.n_keys = 1, refused(op, "NULL");
  op.keys = &change.key, op.n_keys = 4097, refused(op, "4096");
  op = new_op(RING_OP_DELETE_RANGE, 0, "a", "b"), op.flags = RING_PREFIX, refused(op, "RING_PREFIX");
  call(new_op(RING_OP_TTL, 0, "k", ""), RING_NOT_FOUND);
}

static void wrong_procs_are_refused(void) {
  ring_proc_t proc = ring_proc(ring_text("test"), ring_text("p"));
  const ring_proc_options_t half = {.backoff_min_ns = 1}, reversed = {.backoff_min_ns = 2, .backoff_max_ns = 1},
                            reserved = {.reserved = 1};
  ring_op_t op = with_proc(RING_OP_PROC_CREATE, &proc, NULL);
  refused(with_proc(RING_OP_PROC_CREATE, &proc, &half), "backoff_max_ns");
  refused(with_proc(RING_OP_PROC_CREATE, &proc, &reversed), "backoff");
  refused(with_proc(RING_OP_CLAIM, &proc, &reserved), "reserved");
  proc.flags = RING_PROC_SHARED | RING_PROC_SERIAL, refused(op, "both");
  proc.flags = RING_PROC_CONTINUE | RING_PROC_DISABLE, refused(op, "at most one");
  proc.flags = RING_PROC_SHARED | RING_PROC_DISABLE, refused(op, "shared proc");
  proc.flags = RING_PROC_SHARED, op.n_proc_options = 2, refused(op, "one for each");
  proc.offset = ring_text(":1"), refused(with_proc(RING_OP_PROC_UPDATE, &proc, NULL), "seek");
  proc.name = none(), refused(with_proc(RING_OP_SUBSCRIBE, &proc, NULL), "shared subscription");
  refused(new_op(RING_OP_PROC_SEEK, 0, "p", ""), "offset");
  refused(new_op(RING_OP_EXTEND, 0, "1.1.p@test", ""), "100 ms");
  op = new_op(RING_OP_RECLAIM, 0, "1.1.p@test", ""), op.wait_ns = -1, refused(op, "negative");
  CHECK(call(ring_op(RING_OP_PROCS), RING_OK).a == 0);
}

/* A program that does not ask for headers gets events in the format of release 0.2.0. */
static void headers_come_only_on_request(void) {
  ring_pair_t header = {ring_text("to"), ring_text("ada")};
  ring_pair_t logs[] = {{ring_text("mail"), ring_text("a")}, {ring_text("mail"), ring_text("b")}};
  ring_write_options_t options[] = {{0}, {.headers = &header, .n_headers = 1}};
  ring_op_t op = ring_op(RING_OP_COMMIT);
  op.logs = logs;
  op.n_logs = 2;
  call(with(op, options, 2), RING_OK);

  ring_cq_t *cq = new_queue();
  char text[8];
  op = on(RING_OP_RANGE, "mail", ":1", "");
  CHECK_STATUS(ring_submit(node, cq, &op, NULL), RING_OK);
  CHECK(next_event(cq, text, sizeof text).kind == RING_EV_LOG && strcmp(text, "b") == 0);
  ring_cq_free(cq);

  ring_proc_t proc = ring_proc(ring_text("mail"), ring_text("old"));
  proc.flags = RING_PROC_SHARED;
  op = with_proc(RING_OP_CLAIM, &proc, NULL);
  op.limit = 2;
  ring_event_t ev = call(op, RING_OK);
  ring_bytes_t rest = ring_logs(&ev), value;
  ring_log_t log;
  CHECK(ev.a == 0 && ring_records(&ev).len == 0);
  CHECK(ring_log_next(&rest, &log) && ring_log_next(&rest, &log) && is(log.body, "b") && rest.len == 0);

  proc.name = ring_text("new");
  op.more_flags = RING_WITH_HEADERS;
  ev = call(op, RING_OK);
  ring_record_t record;
  rest = ring_records(&ev);
  CHECK(ring_event_reclaims(&ev) == 0 && (ev.a & RING_CLAIM_BACKOFF) && ring_logs(&ev).len == 0);
  CHECK(ring_record_next(&rest, &record) && is(record.body, "a") && record.headers.len == 0);
  CHECK(ring_record_next(&rest, &record) && is(record.body, "b") && rest.len == 0);
  CHECK(ring_header(record.headers, header.name, &value) && is(value, "ada"));
  CHECK(!ring_header(record.headers, ring_text("t"), &value));
}

static void one_commit_appends_and_schedules(void) {
  const uint64_t far = 4102444800000;
  ring_pair_t logs[] = {{ring_text("mixed"), none()}, {ring_text("mixed"), none()}, {ring_text("mixed"), none()}};
  ring_write_options_t options[] = {{0}, {.at_ms = far}, {0}};
  ring_op_t op = ring_op(RING_OP_COMMIT);
  op.logs = logs;
  op.n_logs = 3;
  ring_event_t ev = call(with(op, options, 3), RING_OK);
  CHECK(ring_event_log_id(&ev, 1).ms == far && ring_event_log_id(&ev, 2).seq == 1);
  ev = call(on(RING_OP_SCHEDULED, "mixed", "", ""), RING_OK);
  CHECK(ev.a == 1 && ev.b == far);
}

static void a_tail_ends_with_its_topic(void) {
  ring_cq_t *cq = new_queue();
  ring_op_t tail = on(RING_OP_TAIL, "mixed", ":0", "");
  CHECK_STATUS(ring_submit(node, cq, &tail, NULL), RING_OK);
  while (next_event(cq, NULL, 0).kind != RING_EV_LOG) {
  }
  call(on(RING_OP_TOPIC_DELETE, "mixed", "", ""), RING_OK);
  CHECK_STATUS(next_event(cq, NULL, 0).status, RING_DELETED);
  ring_cq_free(cq);
}

static void partitions_come_in_pages(void) {
  char last[16] = "";
  call(on(RING_OP_PUT, "page-a", "k", ""), RING_OK);
  call(on(RING_OP_PUT, "page-b", "k", ""), RING_OK);
  call(on(RING_OP_PUT, "other", "k", ""), RING_OK);
  for (uint64_t page = 0; page < 3; page++) {
    ring_op_t op = on(RING_OP_PARTITIONS, "page-", last, "");
    op.limit = 1;
    ring_event_t ev = call(op, RING_OK);
    CHECK(ev.a == (page < 2));
    if (ev.a) snprintf(last, sizeof last, "%.*s", (int)ev.data.len - 4, (const char *)ev.data.ptr + 2);
  }
}

/* A worker has claimed a dead letter, and the claim never times out. This blocks the replay of dead
 * letters, which therefore ends only when it is cancelled or the node closes. */
static void a_loop_ends_by_cancel_and_by_close(void) {
  ring_proc_t proc = ring_proc(ring_text("dead"), ring_text("replay:dead"));
  proc.reclaim_timeout_ns = -1;
  call(on(RING_OP_COMMIT, "dead", "", "a"), RING_OK);
  call(with_proc(RING_OP_CLAIM, &proc, NULL), RING_OK);
  call(new_op(RING_OP_GET, 0, "k", ""), RING_NOT_FOUND); /* releases the claim's event */

  ring_cq_t *cq = new_queue();
  ring_id_t id;
  ring_op_t replay = on(RING_OP_REPLAY, "dead", "alive", "");
  CHECK_STATUS(ring_submit(node, cq, &replay, &id), RING_OK);
  CHECK_STATUS(ring_cancel(node, id), RING_OK);
  CHECK_STATUS(next_event(cq, NULL, 0).status, RING_OUTCOME_UNKNOWN);
  CHECK_STATUS(ring_submit(node, cq, &replay, NULL), RING_OK);
  CHECK_STATUS(ring_node_close(node, cq, 99, -1), RING_OK);
  CHECK_STATUS(next_event(cq, NULL, 0).status, RING_OUTCOME_UNKNOWN);
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_CLOSED);
  ring_cq_free(cq);
}

int main(void) {
  node = new_node();
  fields_of_other_operations_are_refused();
  wrong_records_are_refused();
  ignored_conditions_are_refused();
  wrong_expiries_are_refused();
  wrong_changes_of_expiries_and_permits_are_refused();
  wrong_procs_are_refused();
  headers_come_only_on_request();
  one_commit_appends_and_schedules();
  a_tail_ends_with_its_topic();
  partitions_come_in_pages();
  a_loop_ends_by_cancel_and_by_close();
  ring_node_free(node);
  return 0;
}
