/* Topics: cases specific to the C API. tests/conformance covers the calls themselves. */
#include "check.h"

static ring_node_t *node;
static ring_proc_t proc;

/* Runs an operation, and returns its completion event with the data already released. */
static ring_event_t call(ring_op_t op, ring_status_t expected) {
  ring_event_t ev;
  CHECK_STATUS(ring_call(node, &op, &ev, NULL), expected);
  ring_events_release(&ev, 1);
  return ev;
}

static ring_op_t with_proc(uint16_t code, const ring_proc_t *one) {
  ring_op_t op = ring_op(code);
  op.procs = one;
  op.n_procs = 1;
  if (code == RING_OP_CLAIM) op.wait_ns = INT64_MAX;
  return op;
}

static void wrong_fields_are_refused(void) {
  ring_pair_t one = {ring_text("test"), none()};
  ring_op_t op = new_op(RING_OP_COMMIT, 0, "", "a");
  op.n_logs = 1;
  call(op, RING_INVALID); /* `logs` is NULL */
  op.logs = &one;
  call(op, RING_INVALID); /* `logs` together with `value` */
  op = new_op(RING_OP_GC, 0, "", "");
  op.limit = 5;
  call(op, RING_INVALID); /* `limit` without its flag */
  ring_proc_t odd = proc;
  odd.flags = 1u << 31;
  call(with_proc(RING_OP_CLAIM, &odd), RING_INVALID);
  call(with_proc(RING_OP_SUBSCRIBE, &proc), RING_INVALID);
  call(ring_op(RING_OP_CLAIM), RING_INVALID);
  call(ring_op(RING_OP_PROC_CREATE), RING_INVALID);
  call(ring_op(RING_OP_ACK), RING_INVALID);
  call(new_op(RING_OP_RANGE, 0, "", ""), RING_INVALID); /* it needs a queue */

  op = new_op(RING_OP_PUT, 0, "k", "v");
  op.n_logs = 1;
  call(op, RING_INVALID);
}

static void drop_with_its_queue(ring_op_t op) {
  ring_cq_t *cq = new_queue();
  CHECK_STATUS(ring_submit(node, cq, &op, NULL), RING_OK);
  CHECK_STATUS(ring_cq_wait(cq, 60 * SECONDS), RING_OK);
  ring_cq_free(cq);
}

static void what_the_host_never_gets_is_undone(void) {
  call(new_op(RING_OP_COMMIT, 0, "", "a"), RING_OK);
  ring_proc_t nameless = ring_proc(proc.topic, none());
  drop_with_its_queue(with_proc(RING_OP_SUBSCRIBE, &nameless));
  call(ring_op(RING_OP_WAIT_FOR_PROCS), RING_OK);
  CHECK(call(ring_op(RING_OP_PROCS), RING_OK).a == 0);

  drop_with_its_queue(new_op(RING_OP_TAIL, 0, "", ""));
  drop_with_its_queue(with_proc(RING_OP_CLAIM, &proc));
  ring_event_t ev = call(with_proc(RING_OP_CLAIM, &proc), RING_OK);
  CHECK(ring_event_reclaims(&ev) == 0 && ring_event_left_ns(&ev) == UINT64_MAX);
}

/* A worker has claimed the records of the proc and no new record arrives, so all these operations
 * wait. */
static void waits_end_by_cancel_and_by_close(void) {
  ring_cq_t *cq = new_queue();
  ring_op_t waits[] = {with_proc(RING_OP_CLAIM, &proc), with_proc(RING_OP_WAIT_FOR_PROCS, &proc),
                       new_op(RING_OP_TAIL, 0, "$>", "")};
  for (int k = 0; k < 6; k++) {
    ring_id_t id;
    CHECK_STATUS(ring_submit(node, cq, &waits[k / 2], &id), RING_OK);
    if (k % 2) CHECK_STATUS(ring_cancel(node, id), RING_OK);
  }
  CHECK_STATUS(ring_node_close(node, cq, 99, -1), RING_OK);
  int ended = 0;
  for (ring_event_t ev; (ev = next_event(cq, NULL, 0)).kind != RING_EV_CLOSED;) {
    if (ev.kind == RING_EV_WATCHING) continue;
    CHECK_STATUS(ev.status, RING_CANCELLED);
    ended++;
  }
  CHECK(ended == 6);
  ring_cq_free(cq);
}

static int has_rules(const ring_proc_t *one, const char *tries, const char *timeout) {
  ring_op_t op = ring_op(RING_OP_PROC_INSPECT);
  op.key = one->name;
  ring_event_t ev;
  CHECK_STATUS(ring_call(node, &op, &ev, NULL), RING_OK);
  char json[1024];
  snprintf(json, sizeof json, "%.*s", (int)ev.data.len, (const char *)ev.data.ptr);
  ring_events_release(&ev, 1);
  return strstr(json, tries) && strstr(json, timeout);
}

static void a_claim_applies_the_options_that_are_not_zero(void) {
  ring_proc_t one = ring_proc(ring_text("empty"), ring_text("q"));
  ring_op_t claim = with_proc(RING_OP_CLAIM, &one);
  claim.wait_ns = 0;
  one.max_reclaims = 3;
  one.reclaim_timeout_ns = 77 * SECONDS;
  call(claim, RING_NOT_FOUND);

  one.flags = RING_PROC_EXISTING;
  one.max_reclaims = 10; /* the default, set explicitly */
  one.reclaim_timeout_ns = 0;
  call(claim, RING_NOT_FOUND);
  CHECK(has_rules(&one, "\"max_reclaims\":10,", "\"reclaim_timeout_ms\":77000"));
  one.reclaim_timeout_ns = 1;
  call(claim, RING_INVALID);

  one = ring_proc(one.topic, one.name);
  call(with_proc(RING_OP_PROC_CREATE, &one), RING_OK);
  CHECK(has_rules(&one, "\"max_reclaims\":10,", "\"reclaim_timeout_ms\":10000"));
}

static uint64_t now = SECONDS;

static void feed(ring_core_t *core, uint32_t kind, uint64_t token) {
  ring_input_t input = {sizeof input, kind, 0, token, {NULL, 0}};
  CHECK_STATUS(ring_core_input(core, now, &input), RING_OK);
}

static ring_event_t drive(ring_core_t *core, ring_op_t op) {
  CHECK_STATUS(ring_core_submit(core, now, &op, NULL), RING_OK);
  for (;;) {
    ring_effect_t fx;
    CHECK_STATUS(ring_core_next(core, &fx), RING_OK);
    if (fx.kind == RING_FX_EVENT && fx.event.kind == RING_EV_DONE) return fx.event;
    if (fx.kind == RING_FX_STORE) feed(core, RING_IN_STORED, fx.token);
    if (fx.kind != RING_FX_NONE) continue;
    if (ring_core_deadline(core) > (int64_t)now) now = (uint64_t)ring_core_deadline(core);
    feed(core, RING_IN_WAKEUP, 0);
  }
}

static void a_member_without_io_runs_a_work_queue(ring_core_t *core) {
  ring_pair_t header = {ring_text("h"), ring_text("v")};
  ring_write_options_t options = {.delay_ns = 5 * SECONDS, .headers = &header, .n_headers = 1};
  ring_op_t op = new_op(RING_OP_COMMIT, 0, "", "b");
  op.write_options = &options;
  op.n_write_options = 1;
  op.dedupe = ring_text("once");
  uint64_t begun = now;
  for (uint64_t repeat = 0; repeat < 2; repeat++) {
    ring_event_t ev = drive(core, op);
    CHECK(ev.status == RING_OK && ev.a == repeat && ev.b == 1);
  }

  ring_proc_t shared = ring_proc(proc.topic, ring_text("shared"));
  shared.flags = RING_PROC_SHARED;
  shared.offset = ring_text(":0");
  op = with_proc(RING_OP_CLAIM, &shared);
  op.more_flags = RING_WITH_HEADERS;
  ring_event_t ev = drive(core, op);
  ring_bytes_t rest = ring_records(&ev), value;
  ring_record_t one;
  CHECK(ring_record_next(&rest, &one) && ring_header(one.headers, header.name, &value));
  CHECK(now >= begun + 5 * SECONDS - 1000000);
  op = ring_op(RING_OP_EXTEND);
  op.key = ring_event_claim(&ev);
  op.lease_ns = 60 * SECONDS;
  ev = drive(core, op);
  CHECK(ev.status == RING_OK && ev.a > 50 * SECONDS && ev.a < 60 * SECONDS);

  op = new_op(RING_OP_INCREMENT, 0, "n", "");
  op.amount = -3;
  ev = drive(core, op);
  CHECK(ring_event_sum(&ev) == -3 && ev.data.len == 2 && memcmp(ev.data.ptr, "-3", 2) == 0);
  op = new_op(RING_OP_TOPIC_DELETE, 0, "", "");
  CHECK_STATUS(drive(core, op).status, RING_IN_USE);
  op.flags = RING_FORCE;
  CHECK_STATUS(ring_core_submit(core, now, &op, NULL), RING_UNSUPPORTED);
}

static void a_member_without_io_adds_jobs(ring_core_t *core) {
  ring_op_t op = new_op(RING_OP_JOB_ADD, 0, "", "mail");
  op.partition = ring_text("jobs");
  ring_event_t ev = drive(core, op);
  CHECK(ring_event_log_count(&ev) == 1);
  ring_proc_t own = ring_proc(op.partition, ring_text("queue:jobs"));
  own.flags = RING_PROC_EXISTING;
  ev = drive(core, with_proc(RING_OP_CLAIM, &own));
  ring_bytes_t rest = ring_logs(&ev);
  ring_log_t one;
  CHECK(ring_log_next(&rest, &one) && one.body.len == 4 && memcmp(one.body.ptr, "mail", 4) == 0);
  op.op = RING_OP_QUEUE_STATUS;
  CHECK_STATUS(ring_core_submit(core, now, &op, NULL), RING_UNSUPPORTED);
}

static void a_member_without_io_takes_the_wall_clock(void) {
  const uint64_t wall = 1800000000000;
  ring_core_options_t options = {.size = sizeof options, .shards = 2, .seed = 1, .now_ns = now};
  ring_core_t *core;
  CHECK_STATUS(ring_core_open(&options, &core, NULL), RING_OK);
  feed(core, RING_IN_WALL_CLOCK, wall);
  now += SECONDS;
  CHECK_STATUS(drive(core, new_op(RING_OP_COMMIT, 0, "", "a")).status, RING_OK);
  ring_event_t ev = drive(core, with_proc(RING_OP_CLAIM, &proc));
  ring_bytes_t rest = ring_logs(&ev);
  ring_log_t one;
  CHECK(ring_log_next(&rest, &one) && rest.len == 0 && one.body.ptr[0] == 'a');
  CHECK(one.id.ms >= wall + 1000 && one.id.ms <= wall + (now - SECONDS) / 1000000);
  ring_op_t range = new_op(RING_OP_RANGE, 0, "", "");
  CHECK_STATUS(ring_core_submit(core, now, &range, NULL), RING_UNSUPPORTED);
  a_member_without_io_runs_a_work_queue(core);
  a_member_without_io_adds_jobs(core);
  ring_core_free(core);
}

int main(void) {
  node = new_node();
  proc = ring_proc(ring_text("test"), ring_text("p"));
  proc.reclaim_timeout_ns = -1;
  wrong_fields_are_refused();
  what_the_host_never_gets_is_undone();
  a_claim_applies_the_options_that_are_not_zero();
  waits_end_by_cancel_and_by_close();
  ring_node_free(node);
  a_member_without_io_takes_the_wall_clock();
  return 0;
}
