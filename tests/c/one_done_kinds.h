/* One operation for each way in which the library keeps an operation, and what each one needs. */
#ifndef ONE_DONE_KINDS_H
#define ONE_DONE_KINDS_H
#include "one_done_ledger.h"

enum { TARGETS = 8, OVERLONG = 1100 };

/* A node, and the objects that were prepared on it. */
struct scene {
  ring_node_t *node;
  ring_cq_t *cq;
  struct ledger ledger;
  /* Delivered requests, begun runs, or a mirror. Several threads use each of them. */
  ring_id_t targets[TARGETS];
  ring_mirror_t *mirror;
};

/* An operation with the memory that it points to. */
struct draft {
  ring_op_t op;
  ring_proc_t proc;
  ring_arg_t arg;
  char name[32];
};

struct kind {
  const char *name;
  /* One of RING_OP_*, or BACKUP_JOB. */
  uint16_t code;
  void (*prepare)(struct scene *scene);
};

enum { BACKUP_JOB = 0 };

/* A name that exceeds the limit of partitions, topics and routes. */
static ring_bytes_t overlong(void) {
  static const uint8_t name[OVERLONG] = {'x'};
  ring_bytes_t view = {name, sizeof name};
  return view;
}

/* Fills in an operation. With `is_bad`, it gets an overlong name or an unknown target. */
static void write_draft(struct draft *draft, const struct scene *scene, uint16_t code, uint64_t tag,
                        int is_bad) {
  ring_op_t *op = &draft->op;
  snprintf(draft->name, sizeof draft->name, "n%" PRIu64, tag);
  ring_bytes_t unique = is_bad ? overlong() : ring_text(draft->name);
  *op = new_op(code, tag, "", "");
  if (is_bad) op->partition = overlong();
  draft->proc = ring_proc(op->partition, ring_text("proc"));
  switch (code) {
  case RING_OP_PUT:
  case RING_OP_TRACK:
    op->key = unique;
    break;
  case RING_OP_CREATE:
  case RING_OP_ACQUIRE: /* one acquire gets the permit, and the others wait */
    op->limit = 1;
    break;
  case RING_OP_JOB_ADD:
    draft->arg = ring_arg_bytes(RING_ARG_REF, ring_text(draft->name));
    op->args = &draft->arg;
    op->n_args = 1;
    break;
  case RING_OP_SUBSCRIBE:
  case RING_OP_CLAIM:
  case RING_OP_WORK:
  case RING_OP_WAIT_FOR_PROCS:
    if (code == RING_OP_SUBSCRIBE) draft->proc.name = none();
    if (code == RING_OP_CLAIM) op->wait_ns = 10 * EVENT_TIMEOUT;
    if (code == RING_OP_CLAIM || code == RING_OP_WORK) draft->proc.flags = RING_PROC_SHARED;
    op->procs = &draft->proc;
    op->n_procs = 1;
    break;
  case RING_OP_JOB_TAKE: /* one take gets the job, and the others wait */
    draft->proc.name = none();
    op->wait_ns = -1;
    op->procs = &draft->proc;
    op->n_procs = 1;
    break;
  case RING_OP_HANDLE:
    op->route = unique;
    break;
  case RING_OP_REQUEST:
    op->route = is_bad ? overlong() : ring_text("route");
    op->flags = RING_TO_MEMBER | RING_ONCE;
    break;
  case RING_OP_RESPOND:
  case RING_OP_RUN_FINISH:
  case RING_OP_MIRROR_CHANGED:
    op->target = is_bad ? UINT64_MAX : scene->targets[tag % TARGETS];
    break;
  default:
    break;
  }
}

/* Submits an operation that prepares the scene. Its tag is its place in the ledger, from 1. */
static void start(struct scene *scene, ring_op_t op) {
  ring_id_t id = 0;
  op.tag = (uint64_t)scene->ledger.n_entries + 1;
  CHECK_STATUS(ring_submit(scene->node, scene->cq, &op, &id), RING_OK);
  add_entry(&scene->ledger, op.tag, id);
}

static ring_event_t await_kind(struct scene *scene, uint32_t kind) {
  ring_event_t ev;
  do {
    ev = take_event(&scene->ledger, scene->cq, EVENT_TIMEOUT);
    CHECK(ev.kind != 0);
  } while (ev.kind != kind);
  return ev;
}

static void call(struct scene *scene, ring_op_t op) {
  ring_event_t done;
  CHECK_STATUS(ring_call(scene->node, &op, &done, NULL), RING_OK);
  ring_events_release(&done, 1);
}

static void with_keys(struct scene *scene) {
  call(scene, new_op(RING_OP_PUT, 0, "a", "1"));
  call(scene, new_op(RING_OP_PUT, 0, "b", "2"));
}

static void with_records(struct scene *scene) {
  for (int i = 0; i < TARGETS; i++) call(scene, new_op(RING_OP_COMMIT, 0, "", "record"));
}

/* A proc that never acks its records. */
static void with_proc(struct scene *scene) {
  struct draft draft;
  with_records(scene);
  write_draft(&draft, scene, RING_OP_WAIT_FOR_PROCS, 0, 0);
  draft.op.op = RING_OP_PROC_CREATE;
  call(scene, draft.op);
}

/* A job queue that allows refs, with a job that never ends. */
static void with_job(struct scene *scene) {
  ring_arg_t keep = ring_arg(RING_ARG_KEEP_COMPLETED, 60 * SECONDS);
  ring_op_t op = new_op(RING_OP_QUEUE_CONFIGURE, 0, "", "");
  op.args = &keep;
  op.n_args = 1;
  call(scene, op);
  call(scene, new_op(RING_OP_JOB_ADD, 0, "", "job"));
}

static void with_runs(struct scene *scene) {
  struct draft draft;
  with_records(scene);
  write_draft(&draft, scene, RING_OP_WORK, 0, 0);
  start(scene, draft.op);
  for (int i = 0; i < TARGETS;) {
    ring_event_t done;
    ring_op_t op = ring_op(RING_OP_RUN_BEGIN);
    op.target = scene->targets[i] = await_kind(scene, RING_EV_RUN).id;
    /* A run that is begun too late is cancelled, and its record is offered again. */
    ring_status_t status = ring_call(scene->node, &op, &done, NULL);
    CHECK(status == RING_OK || status == RING_CANCELLED);
    ring_events_release(&done, 1);
    i += status == RING_OK;
  }
}

static void with_mirror(struct scene *scene) {
  ring_op_t op = new_op(RING_OP_MIRROR_OPEN, 0, "", "");
  CHECK_STATUS(ring_mirror_new(scene->node, &scene->mirror, NULL), RING_OK);
  op.target = ring_mirror_id(scene->mirror);
  call(scene, op);
  for (int i = 0; i < TARGETS; i++) scene->targets[i] = op.target;
}

static void with_handler(struct scene *scene) {
  ring_op_t op = ring_op(RING_OP_HANDLE);
  op.route = ring_text("route");
  start(scene, op);
}

static void with_requests(struct scene *scene) {
  struct draft draft;
  with_handler(scene);
  write_draft(&draft, scene, RING_OP_REQUEST, 0, 0);
  for (int i = 0; i < TARGETS; i++) {
    start(scene, draft.op);
    scene->targets[i] = await_kind(scene, RING_EV_REQUEST).id;
  }
}

static const struct kind KINDS[] = {
    {"put", RING_OP_PUT, NULL},
    {"commit", RING_OP_COMMIT, NULL},
    {"create", RING_OP_CREATE, NULL},
    {"job-with-ref", RING_OP_JOB_ADD, with_job},
    {"acquire", RING_OP_ACQUIRE, NULL},
    {"claim", RING_OP_CLAIM, with_records},
    {"subscribe", RING_OP_SUBSCRIBE, NULL},
    {"wait-for-procs", RING_OP_WAIT_FOR_PROCS, with_proc},
    {"scan", RING_OP_SCAN, with_keys},
    {"watch", RING_OP_WATCH, NULL},
    {"observe", RING_OP_OBSERVE, NULL},
    {"tail", RING_OP_TAIL, with_records},
    {"range", RING_OP_RANGE, with_records},
    {"delete-range", RING_OP_DELETE_RANGE, with_keys},
    {"metrics", RING_OP_METRICS, NULL},
    {"verdict", RING_OP_VERDICT, NULL},
    {"queue-status", RING_OP_QUEUE_STATUS, with_job},
    {"queue-wait", RING_OP_QUEUE_WAIT, with_job},
    {"work", RING_OP_WORK, with_records},
    {"queue-work", RING_OP_QUEUE_WORK, with_job},
    {"take", RING_OP_JOB_TAKE, with_job},
    {"run-finish", RING_OP_RUN_FINISH, with_runs},
    {"mirror-open", RING_OP_MIRROR_OPEN, with_keys},
    {"mirror-changed", RING_OP_MIRROR_CHANGED, with_mirror},
    {"request", RING_OP_REQUEST, with_handler},
    {"handle", RING_OP_HANDLE, NULL},
    {"respond", RING_OP_RESPOND, with_requests},
    {"track", RING_OP_TRACK, NULL},
    {"backup", BACKUP_JOB, with_keys},
    {"members", RING_OP_MEMBERS, NULL},
};
#endif
