/* Job queues: additions, each outcome of a run, cancellations, transactions and bad arguments. */
#include "check.h"

#define HOUR (3600 * SECONDS)
#define COUNT(array) (sizeof(array) / sizeof *(array))

static ring_node_t *node;
static const char *queue;
/* The DONE of the last call. */
static ring_event_t done;

static int is(ring_bytes_t view, const char *text) {
  return view.len == strlen(text) && (view.len == 0 || memcmp(view.ptr, text, view.len) == 0);
}

static ring_arg_t text_arg(uint32_t name, const char *text) { return ring_arg_bytes(name, ring_text(text)); }

static ring_op_t on_queue(uint16_t code, const char *key, const ring_arg_t *args, size_t count) {
  ring_op_t op = ring_op(code);
  op.partition = ring_text(queue);
  op.key = ring_text(key);
  op.args = args;
  op.n_args = count;
  return op;
}

static void expect(ring_op_t op, ring_status_t expected, const char *words) {
  ring_error_t err = {sizeof err, RING_OK, 0, ""};
  ring_events_release(&done, 1);
  if (ring_call(node, &op, &done, &err) != expected || !strstr(err.text, words)) {
    fprintf(stderr, "op %d on %s: expected %s \"%s\", got %s: %s\n", op.op, queue, ring_status_name(expected), words,
            ring_status_name(err.code), err.text);
    exit(1);
  }
}

static void call(ring_op_t op) { expect(op, RING_OK, ""); }

typedef struct {
  char text[48];
} job_id_t;

static job_id_t text_of(ring_log_id_t id) {
  job_id_t out;
  snprintf(out.text, sizeof out.text, "%llu-%llu", (unsigned long long)id.ms, (unsigned long long)id.seq);
  return out;
}

static job_id_t add(const char *payload) {
  ring_op_t op = on_queue(RING_OP_JOB_ADD, "", NULL, 0);
  op.value = ring_text(payload);
  call(op);
  CHECK(ring_event_log_count(&done) == 1 && !ring_event_duplicate(&done));
  return text_of(ring_event_log_id(&done, 0));
}

static ring_job_t only_job(const ring_event_t *ev) {
  ring_bytes_t rest = ring_records(ev);
  ring_record_t record;
  CHECK(ring_record_next(&rest, &record) && rest.len == 0);
  return ring_job(&record);
}

/* Its views are valid until the next call. */
static ring_job_t get(job_id_t id) {
  call(on_queue(RING_OP_JOB_GET, id.text, NULL, 0));
  return only_job(&done);
}

static ring_id_t start(ring_cq_t *cq, const ring_arg_t *args, size_t count) {
  ring_id_t id;
  ring_op_t op = on_queue(RING_OP_QUEUE_WORK, "", args, count);
  CHECK_STATUS(ring_submit(node, cq, &op, &id), RING_OK);
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_WORKING);
  return id;
}

static ring_op_t on_run(uint16_t code, ring_id_t target, const ring_arg_t *args, size_t count) {
  ring_op_t op = on_queue(code, "", args, count);
  op.target = target;
  return op;
}

/* Begins the next run. The caller releases its event. */
static ring_event_t begin_run(ring_cq_t *cq) {
  for (;;) {
    ring_event_t ev, begun;
    while (ring_cq_drain(cq, &ev, 1) != 1) CHECK_STATUS(ring_cq_wait(cq, 60 * SECONDS), RING_OK);
    CHECK(ev.kind == RING_EV_RUN);
    ring_op_t op = on_run(RING_OP_RUN_BEGIN, ev.id, NULL, 0);
    ring_status_t status = ring_call(node, &op, &begun, NULL);
    ring_events_release(&begun, 1);
    if (status == RING_OK) return ev;
    CHECK_STATUS(status, RING_CANCELLED);
    ring_events_release(&ev, 1);
  }
}

static void run_once(ring_cq_t *cq, uint32_t attempts, const char *last_error, const ring_arg_t *args, size_t count) {
  ring_event_t run = begin_run(cq);
  ring_job_t job = only_job(&run);
  CHECK(job.attempts == attempts && is(job.last_error, last_error) && is(job.payload, "mail"));
  call(on_run(RING_OP_RUN_FINISH, run.id, args, count));
  ring_events_release(&run, 1);
}

static void retry(job_id_t id) {
  call(on_queue(RING_OP_JOB_RETRY, id.text, NULL, 0));
  CHECK(done.a == 1);
}

static void each_outcome_has_its_effect(void) {
  queue = "outcomes";
  ring_cq_t *cq = new_queue();
  ring_arg_t keep = ring_arg(RING_ARG_KEEP_COMPLETED, HOUR), release = ring_arg(RING_ARG_RELEASE, 1);
  ring_arg_t postpone = ring_arg(RING_ARG_POSTPONE, HOUR), full = ring_arg(RING_ARG_DISK_FULL, 1);
  ring_arg_t failed[] = {text_arg(RING_ARG_ERROR, "busy"), ring_arg(RING_ARG_DELAY, HOUR)};
  ring_arg_t permanent[] = {text_arg(RING_ARG_ERROR, "gone"), ring_arg(RING_ARG_PERMANENT, 1)};
  call(on_queue(RING_OP_QUEUE_CONFIGURE, "", &keep, 1));
  job_id_t id = add("mail");
  ring_id_t work = start(cq, NULL, 0);

  run_once(cq, 0, "", &release, 1);
  run_once(cq, 0, "", &postpone, 1);
  ring_job_t job = get(id);
  CHECK(is(job.state, "retrying") && job.attempts == 0 && job.due_ms > job.id.ms + 3000000);
  retry(id);
  run_once(cq, 0, "", failed, 2);
  job = get(id);
  CHECK(is(job.state, "retrying") && job.attempts == 1 && job.due_ms > job.id.ms + 3000000);
  retry(id);
  run_once(cq, 1, "busy", &full, 1);
  call(on_queue(RING_OP_JOB_RETRY, id.text, NULL, 0)); /* it is due by itself after 5 s */
  run_once(cq, 1, "busy", permanent, 2);
  job = get(id);
  CHECK(is(job.state, "dead") && job.attempts == 2 && is(job.last_error, "gone"));
  retry(id);
  ring_event_t run = begin_run(cq);
  CHECK(only_job(&run).attempts == 0);
  expect(on_queue(RING_OP_JOB_REMOVE, id.text, NULL, 0), RING_RUNNING, "removal of a job from queue");
  call(on_run(RING_OP_RUN_FINISH, run.id, NULL, 0));
  ring_events_release(&run, 1);
  CHECK(is(get(id).state, "completed"));

  call(on_run(RING_OP_WORK_STOP, work, NULL, 0));
  ring_event_t ev = next_event(cq, NULL, 0);
  CHECK(ev.kind == RING_EV_DONE && ev.status == RING_OK);
  ring_cq_free(cq);
}

static void a_run_is_cancelled_and_a_worker_ends_with_its_queue(void) {
  queue = "slow";
  ring_cq_t *cq = new_queue();
  ring_arg_t once = ring_arg(RING_ARG_ATTEMPTS, 1), limit = ring_arg(RING_ARG_MAX_RUN_TIME, SECONDS / 10);
  call(on_queue(RING_OP_QUEUE_CONFIGURE, "", &once, 1));
  add("mail");
  ring_id_t work = start(cq, &limit, 1);
  ring_event_t run = begin_run(cq), ev = next_event(cq, NULL, 0);
  CHECK(ev.kind == RING_EV_RUN_CANCELLED && ev.id == run.id && ev.status == RING_TIMEOUT);
  expect(on_run(RING_OP_RUN_FINISH, run.id, NULL, 0), RING_CANCELLED, "");
  ring_events_release(&run, 1);
  call(on_queue(RING_OP_QUEUE_DESTROY, "", NULL, 0));
  CHECK(done.a == 1);
  ev = next_event(cq, NULL, 0);
  CHECK(ev.kind == RING_EV_DONE && ev.id == work && ev.status == RING_NO_PROC);
  ring_cq_free(cq);
}

static void additions_keep_their_order_and_pages_cover_them(void) {
  enum { JOBS = 50 };
  queue = "order";
  ring_cq_t *cq = new_queue();
  for (uint8_t place = 0; place < JOBS; place++) {
    ring_op_t op = on_queue(RING_OP_JOB_ADD, "", NULL, 0);
    op.value.ptr = &place, op.value.len = 1;
    CHECK_STATUS(ring_submit(node, cq, &op, NULL), RING_OK);
  }
  for (int place = 0; place < JOBS; place++) CHECK_STATUS(next_event(cq, NULL, 0).status, RING_OK);
  ring_cq_free(cq);
  char cursor[64] = "";
  int seen = 0, pages = 0;
  do {
    ring_op_t op = on_queue(RING_OP_JOB_LIST, cursor, NULL, 0);
    ring_record_t record;
    op.limit = 20;
    call(op), pages++;
    for (ring_bytes_t rest = ring_records(&done); ring_record_next(&rest, &record); seen++) {
      CHECK(record.body.len == 1 && record.body.ptr[0] == seen);
    }
    ring_bytes_t next = ring_event_cursor(&done);
    snprintf(cursor, sizeof cursor, "%.*s", (int)next.len, (const char *)next.ptr);
  } while (*cursor);
  CHECK(seen == JOBS && pages == 3);
}

static void each_job_of_an_addition_has_its_own_options(void) {
  queue = "options";
  ring_pair_t logs[] = {{none(), ring_text("first")}, {none(), ring_text("second")}};
  ring_pair_t header = {ring_text("trace"), ring_text("7")};
  ring_write_options_t options[2] = {{0, 0, 0, 0, 0, &header, 1}, {0, 0, 0, HOUR, 0, NULL, 0}};
  ring_arg_t args[] = {ring_arg(RING_ARG_PRIORITY, -5), text_arg(RING_ARG_KEY, "\xFF")};
  args[1].index = 1;
  ring_op_t op = on_queue(RING_OP_JOB_ADD, "", args, 2);
  op.logs = logs, op.n_logs = 2, op.write_options = options, op.n_write_options = 2;
  op.dedupe = ring_text("once");
  call(op);
  job_id_t first = text_of(ring_event_log_id(&done, 0)), second = text_of(ring_event_log_id(&done, 1));
  call(op);
  CHECK(ring_event_duplicate(&done) && !strcmp(text_of(ring_event_log_id(&done, 1)).text, second.text));
  ring_bytes_t value;
  ring_job_t job = get(first);
  CHECK(job.priority == -5 && job.key.len == 0 && is(job.state, "waiting") && job.due_ms == 0);
  CHECK(ring_header(job.headers, header.name, &value) && is(value, "7"));
  job = get(second);
  CHECK(job.priority == 0 && is(job.key, "\xFF") && is(job.state, "delayed") && is(job.payload, "second"));
}

static void a_transaction_completes_a_job_and_adds_the_next(void) {
  queue = "first";
  ring_cq_t *cq = new_queue();
  job_id_t id = add("mail");
  start(cq, NULL, 0);
  ring_event_t run = begin_run(cq);
  ring_step_t steps[] = {ring_step(RING_STEP_ACK, none(), ring_event_claim(&run)),
                         ring_step(RING_STEP_ADD, ring_text("next"), none()),
                         ring_step(RING_STEP_APPEND, ring_text("audit"), none())};
  ring_arg_t args[] = {text_arg(RING_ARG_KEY, "ada"), text_arg(RING_ARG_PROC, "own")};
  ring_op_t op = on_queue(RING_OP_TRANSACT, "", args, 2);
  op.steps = steps, op.n_steps = COUNT(steps), steps[1].value = ring_text("receipt");
  expect(op, RING_INVALID, "steps[0]");
  args[0].index = args[1].index = 1;
  call(op);
  CHECK(ring_event_log_count(&done) == 2);
  job_id_t next = text_of(ring_event_log_id(&done, 0));
  call(on_run(RING_OP_RUN_FINISH, run.id, NULL, 0));
  ring_events_release(&run, 1);
  ring_cq_free(cq);
  call(on_queue(RING_OP_JOB_GET, id.text, NULL, 0));
  CHECK(ring_records(&done).len == 0);

  queue = "next";
  args[1].index = 0;
  call(on_queue(RING_OP_JOB_GET, next.text, &args[1], 1));
  CHECK(is(only_job(&done).key, "ada") && is(only_job(&done).payload, "receipt"));
  expect(on_queue(RING_OP_JOB_ADD, "", NULL, 0), RING_HAS_WORKERS, "next");
  steps[1].key = ring_text("ada"), op.steps = &steps[1], op.n_steps = 1, op.n_args = 0;
  expect(op, RING_INVALID, "steps[0]: key: must be empty");
}

static void create_keeping_queue(const char *name) {
  ring_arg_t args[] = {ring_arg(RING_ARG_KEEP_COMPLETED, HOUR),
                       ring_arg(RING_ARG_STALL_TIMEOUT, HOUR)};
  queue = name;
  call(on_queue(RING_OP_QUEUE_CONFIGURE, "", args, COUNT(args)));
}

static void a_cancelled_job_differs_from_a_lost_claim(void) {
  create_keeping_queue("cancelled-jobs");
  ring_cq_t *cq = new_queue();
  start(cq, NULL, 0);
  for (int has_progress = 0; has_progress < 2; has_progress++) {
    job_id_t id = add("mail");
    ring_event_t run = begin_run(cq);
    call(on_queue(RING_OP_JOB_CANCEL, id.text, NULL, 0));
    CHECK(done.a == 1);
    if (has_progress) {
      CHECK_STATUS(ring_run_set_progress(node, run.id, ring_text("half"), NULL), RING_OK);
      ring_event_t ev = next_event(cq, NULL, 0);
      CHECK(ev.kind == RING_EV_RUN_CANCELLED && ev.status == RING_FENCED && ev.b == 1);
    }
    expect(on_run(RING_OP_RUN_FINISH, run.id, NULL, 0), RING_CANCELLED, "");
    /* On a slow machine, an extension can reveal the cancellation first. */
    CHECK(has_progress || done.b == 1 || next_event(cq, NULL, 0).b == 1);
    call(on_queue(RING_OP_JOB_WAIT, id.text, NULL, 0));
    CHECK(ring_field(only_job(&done).headers, RING_FIELD_CANCELLED).ptr);
    ring_events_release(&run, 1);
  }
  ring_cq_free(cq);
}

static void an_ack_publishes_only_an_earlier_result(void) {
  enum { SET, STAGED, LATE };
  create_keeping_queue("results");
  ring_cq_t *cq = new_queue();
  start(cq, NULL, 0);
  ring_bytes_t result = ring_text("sent");
  for (int how = SET; how <= LATE; how++) {
    job_id_t id = add("mail");
    ring_event_t run = begin_run(cq);
    ring_op_t stage = ring_op(RING_OP_JOB_STAGE_RESULT);
    ring_op_t ack = ring_op(RING_OP_ACK);
    stage.key = ack.key = ring_event_claim(&run);
    stage.value = result;
    if (how == SET) CHECK_STATUS(ring_run_set_result(node, run.id, result, NULL), RING_OK);
    if (how == STAGED) call(stage);
    CHECK(!ring_field(get(id).headers, RING_FIELD_RESULT).ptr);
    call(ack);
    if (how == LATE) CHECK_STATUS(ring_run_set_result(node, run.id, result, NULL), RING_OK);
    expect(on_run(RING_OP_RUN_FINISH, run.id, NULL, 0), how == LATE ? RING_ACKED : RING_OK, "");
    CHECK(is(ring_field(get(id).headers, RING_FIELD_RESULT), how == LATE ? "" : "sent"));
    ring_events_release(&run, 1);
  }
  CHECK_STATUS(ring_run_set_result(node, 0, result, NULL), RING_INVALID);
  CHECK_STATUS(ring_run_set_progress(NULL, 0, result, NULL), RING_INVALID);
  ring_cq_free(cq);
}

static void additions_with_refs_keep_their_order(void) {
  enum { JOBS = 40 };
  create_keeping_queue("refs");
  ring_cq_t *cq = new_queue();
  for (uint64_t tag = 0; tag < JOBS; tag++) {
    ring_bytes_t name = {(const uint8_t *)&tag, sizeof tag};
    ring_arg_t ref = ring_arg_bytes(RING_ARG_REF, name);
    ring_op_t op = on_queue(RING_OP_JOB_ADD, "", &ref, tag % 2);
    op.tag = tag;
    CHECK_STATUS(ring_submit(node, cq, &op, NULL), RING_OK);
  }
  for (int count = 0; count < JOBS; count++) {
    ring_event_t ev;
    while (ring_cq_drain(cq, &ev, 1) != 1) CHECK_STATUS(ring_cq_wait(cq, 60 * SECONDS), RING_OK);
    CHECK(ev.status == RING_OK && ring_event_log_id(&ev, 0).seq == ev.tag);
    ring_events_release(&ev, 1);
  }
  ring_cq_free(cq);
}

static void children_must_follow_their_parent(void) {
  ring_step_t steps[] = {{.kind = RING_STEP_ADD, .partition = ring_text("parents")},
                         {.kind = RING_STEP_ADD, .partition = ring_text("other")}};
  ring_arg_t children = ring_arg(RING_ARG_CHILDREN, 1);
  ring_op_t op = ring_op(RING_OP_TRANSACT);
  op.args = &children;
  op.n_args = 1;
  op.steps = steps;
  for (op.n_steps = 1; op.n_steps <= 2; op.n_steps++) expect(op, RING_INVALID, "must follow");
  op.n_steps = 2;
  steps[1].partition = steps[0].partition;
  call(op);
  CHECK(ring_event_log_count(&done) == 1);
  steps[1].kind = RING_STEP_APPEND;
  expect(op, RING_INVALID, "must follow");
}

static void bad_arguments_are_refused(void) {
  const int64_t wraps = (1LL << 32) + 1; /* 1 as a uint32_t or an int8_t */
  const struct {
    uint16_t op;
    const char *key;
    ring_arg_t arg;
    const char *words;
  } cases[] = {
      {RING_OP_JOB_ADD, "", ring_arg(RING_ARG_PRIORITY, wraps), "priority"},
      {RING_OP_JOB_ADD, "", text_arg(RING_ARG_KEY, ""), "key"},
      {RING_OP_JOB_ADD, "ada", ring_arg(RING_ARG_PRIORITY, 0), "RING_ARG_KEY"},
      {RING_OP_JOB_ADD, "", {RING_ARG_PRIORITY, 1, 0, {NULL, 0}}, "logs[1] is missing"},
      {RING_OP_JOB_ADD, "", ring_arg(RING_ARG_ATTEMPTS, 1), "only with RING_OP_QUEUE_CONFIGURE"},
      {RING_OP_JOB_GET, "17", text_arg(RING_ARG_PROC, "p"), "MS-SEQ"},
      {RING_OP_JOB_GET, "1-1", text_arg(RING_ARG_PROC, "\xFF"), "RING_ARG_PROC: not UTF-8"},
      {RING_OP_JOB_LIST, "", text_arg(RING_ARG_STATE, "done"), "state"},
      {RING_OP_JOB_LIST, "page 2", text_arg(RING_ARG_STATE, "dead"), "cursor"},
      {RING_OP_QUEUE_CONFIGURE, "", ring_arg(RING_ARG_ATTEMPTS, -1), "attempts"},
      {RING_OP_QUEUE_CONFIGURE, "", ring_arg(RING_ARG_ATTEMPTS, wraps), "attempts"},
      {RING_OP_QUEUE_CONFIGURE, "", ring_arg(RING_ARG_JITTER, wraps), "jitter"},
      {RING_OP_QUEUE_CONFIGURE, "", ring_arg(RING_ARG_MAX_RUNNING, wraps), "running"},
      {RING_OP_QUEUE_CONFIGURE, "", ring_arg(RING_ARG_BACKOFF_MIN, 1), "backoff"},
      {RING_OP_QUEUE_CONFIGURE, "", ring_arg(RING_ARG_RATE_LIMIT, 5), "period"},
      {RING_OP_QUEUE_CONFIGURE, "", ring_arg(RING_ARG_KEEP_DEAD, -1), "negative"},
      {RING_OP_QUEUE_CONFIGURE, "", {RING_ARG_ATTEMPTS, 1, 3, {NULL, 0}}, "`index`"},
      {RING_OP_QUEUE_KEY_CONFIGURE, "ada", ring_arg(RING_ARG_KEY_CONCURRENCY, 0), "concurrency"},
      {RING_OP_QUEUE_KEY_CONFIGURE, "", ring_arg(RING_ARG_KEY_CONCURRENCY, 1), "key"},
      {RING_OP_SCHEDULE_SET, "s", text_arg(RING_ARG_TIME_ZONE, "UTC"), "give `cron`"},
      {RING_OP_SCHEDULE_SET, "s", text_arg(RING_ARG_CRON, "61 * * * *"), "61 * * * *"},
      {RING_OP_SCHEDULE_SET, "s", ring_arg(RING_ARG_EVERY, 1), "1 s"},
      {RING_OP_RUN_FINISH, "", ring_arg(RING_ARG_PERMANENT, 1), "RING_ARG_ERROR"},
      {RING_OP_RUN_FINISH, "", text_arg(RING_ARG_STACK, "main"), "RING_ARG_ERROR"},
      {RING_OP_JOB_ADD, "", text_arg(RING_ARG_REF, ""), "1 to 255"},
      {RING_OP_JOB_ADD, "", text_arg(RING_ARG_REF, "name"), "keep_completed"},
      {RING_OP_JOB_ADD, "", ring_arg(RING_ARG_CHILDREN, 1), "do not follow"},
      {RING_OP_JOB_ADD, "", ring_arg(RING_ARG_CHILDREN, RING_UNLIMITED), "999"},
      {RING_OP_JOB_WAIT, "", text_arg(RING_ARG_REF, ""), "1 to 255"},
      {RING_OP_JOB_CANCEL, "1-1", text_arg(RING_ARG_REF, "name"), "one of them"},
      {RING_OP_JOB_STAGE_RESULT, "1-1", ring_arg(RING_ARG_ELAPSED, 1), "token"},
  };
  queue = "refusals";
  for (size_t place = 0; place < COUNT(cases); place++) {
    expect(on_queue(cases[place].op, cases[place].key, &cases[place].arg, 1), RING_INVALID, cases[place].words);
  }
  ring_arg_t both[] = {ring_arg(RING_ARG_POSTPONE, 0), text_arg(RING_ARG_ERROR, "busy")};
  expect(on_run(RING_OP_RUN_FINISH, 0, both, 2), RING_INVALID, "RING_ARG_POSTPONE");
  ring_pair_t named = {ring_text("other"), none()};
  ring_op_t op = on_queue(RING_OP_JOB_ADD, "", NULL, 0);
  op.logs = &named, op.n_logs = 1;
  expect(op, RING_INVALID, "without names");
  call(on_queue(RING_OP_QUEUE_STATUS, "", NULL, 0));
  CHECK(is(done.data, "null"));
}

int main(void) {
  node = new_node();
  each_outcome_has_its_effect();
  a_run_is_cancelled_and_a_worker_ends_with_its_queue();
  additions_keep_their_order_and_pages_cover_them();
  each_job_of_an_addition_has_its_own_options();
  a_transaction_completes_a_job_and_adds_the_next();
  a_cancelled_job_differs_from_a_lost_claim();
  an_ack_publishes_only_an_earlier_result();
  additions_with_refs_keep_their_order();
  children_must_follow_their_parent();
  bad_arguments_are_refused();
  ring_events_release(&done, 1);
  ring_node_free(node);
  return 0;
}
