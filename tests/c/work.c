/* Tagged arguments, the table of operations, and the life cycle of worker loops. */
#include "check.h"

static ring_node_t *node;
static ring_proc_t proc;

static void call(ring_op_t op, ring_status_t expected, const char *words) {
  ring_event_t ev;
  ring_error_t err = {sizeof err, RING_OK, 0, ""};
  if (ring_call(node, &op, &ev, &err) != expected || !strstr(err.text, words)) {
    fprintf(stderr, "op %d: expected \"%s\", got %s: %s\n", op.op, words, ring_status_name(err.code), err.text);
    exit(1);
  }
  ring_events_release(&ev, 1);
}

static ring_op_t on(uint16_t code, ring_id_t target, const ring_arg_t *args, size_t count) {
  ring_op_t op = ring_op(code);
  op.target = target;
  op.args = args;
  op.n_args = count;
  return op;
}

static ring_id_t start(ring_cq_t *cq) {
  ring_id_t id;
  ring_op_t op = ring_op(RING_OP_WORK);
  op.procs = &proc;
  op.n_procs = 1;
  CHECK_STATUS(ring_submit(node, cq, &op, &id), RING_OK);
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_WORKING);
  return id;
}

/* Begins the next run, which must be the first attempt of its record. */
static ring_id_t begin_run(ring_cq_t *cq) {
  for (;;) {
    ring_event_t ev = next_event(cq, NULL, 0), begun;
    ring_op_t op = on(RING_OP_RUN_BEGIN, ev.id, NULL, 0);
    CHECK(ev.kind == RING_EV_RUN && ring_event_reclaims(&ev) == 0);
    ring_status_t status = ring_call(node, &op, &begun, NULL);
    ring_events_release(&begun, 1);
    if (status == RING_OK) return ev.id;
    CHECK_STATUS(status, RING_CANCELLED);
  }
}

static void the_table_describes_operations(void) {
  ring_op_info_t info;
  CHECK_STATUS(ring_op_info(RING_OP_SCAN, &info), RING_OK);
  CHECK(info.name.len == 4 && memcmp(info.name.ptr, "scan", 4) == 0);
  CHECK(info.flags == (RING_PREFIX | RING_REVERSE | RING_LOCAL) && info.result == RING_RESULT_EVENTS);
  CHECK_STATUS(ring_op_info(0, &info), RING_NOT_FOUND);
  CHECK_STATUS(ring_op_info(65536 + RING_OP_GET, &info), RING_NOT_FOUND);
  CHECK_STATUS(ring_op_info(RING_OP_GET, NULL), RING_INVALID);
}

static void wrong_arguments_are_refused(void) {
  ring_arg_t args[2] = {ring_arg(RING_ARG_RELEASE, 1), ring_arg(RING_ARG_RELEASE, 1)};
  ring_op_t finish = on(RING_OP_RUN_FINISH, 0, args, 1), op = new_op(RING_OP_GET, 0, "k", "");
  op.args = args, op.n_args = 1;
  call(op, RING_INVALID, "RING_ARG_RELEASE: only with RING_OP_RUN_FINISH");
  call(finish, RING_INVALID, "target");
  call(on(RING_OP_RUN_FINISH, 0, args, 2), RING_INVALID, "twice");
  call(on(RING_OP_RUN_FINISH, 0, NULL, 1), RING_INVALID, "args");
  args[0] = ring_arg(9999, 0), call(finish, RING_INVALID, "unknown name");
  args[0] = ring_arg(RING_ARG_RELEASE, 2), call(finish, RING_INVALID, "0 or 1");
  args[0] = ring_arg(RING_ARG_DELAY, -1), call(finish, RING_INVALID, "negative");
  args[0] = ring_arg(RING_ARG_DELAY, 1), call(finish, RING_INVALID, "RING_ARG_ERROR");
  args[0] = ring_arg(RING_ARG_ERROR, 1), call(finish, RING_INVALID, "`bytes`");
  args[0] = ring_arg(RING_ARG_MIN, 0), call(on(RING_OP_TRANSACT, 0, args, 1), RING_INVALID, "steps[0]");
}

static void a_cancelled_loop_releases_its_claim(void) {
  ring_cq_t *cq = new_queue();
  ring_id_t work = start(cq), run = begin_run(cq);
  call(on(RING_OP_RUN_BEGIN, run, NULL, 0), RING_MISUSE, "begun");
  CHECK_STATUS(ring_cancel(node, work), RING_OK);
  ring_event_t ev = next_event(cq, NULL, 0);
  CHECK(ev.kind == RING_EV_RUN_CANCELLED && ev.id == run && ev.status == RING_CANCELLED);
  ev = next_event(cq, NULL, 0);
  CHECK(ev.kind == RING_EV_DONE && ev.id == work && ev.status == RING_CANCELLED);
  call(on(RING_OP_RUN_FINISH, run, NULL, 0), RING_CANCELLED, "");
  call(on(RING_OP_WORK_STOP, work, NULL, 0), RING_OK, "");
  ring_cq_free(cq);
}

static void a_loop_ends_with_its_queue(void) {
  ring_cq_t *cq = new_queue();
  start(cq);
  begin_run(cq);
  ring_cq_free(cq);
}

static void a_loop_ends_before_its_node(void) {
  ring_cq_t *cq = new_queue();
  ring_id_t work = start(cq);
  begin_run(cq);
  CHECK_STATUS(ring_node_close(node, cq, 99, -1), RING_OK);
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_RUN_CANCELLED);
  CHECK(next_event(cq, NULL, 0).id == work);
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_CLOSED);
  ring_cq_free(cq);
}

int main(void) {
  node = new_node();
  ring_op_t commit = new_op(RING_OP_COMMIT, 0, "", "job");
  call(commit, RING_OK, "");
  proc = ring_proc(commit.partition, ring_text("work"));
  proc.reclaim_timeout_ns = -1;
  the_table_describes_operations();
  wrong_arguments_are_refused();
  a_cancelled_loop_releases_its_claim();
  a_loop_ends_with_its_queue();
  a_loop_ends_before_its_node();
  ring_node_free(node);
  return 0;
}
