/* Runs each operation of ring.h, on a one-member cluster in memory.
 *
 * Each function is self-contained. `call` waits for an operation that has a single result.
 * Operations that emit several events, or that wait for a request, use a completion queue. */
#include <ring.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static ring_node_t *node;
static ring_cq_t *queue;

static void must(int holds, const char *what) {
  if (holds) return;
  fprintf(stderr, "failed: %s\n", what);
  exit(1);
}

static int is(ring_bytes_t data, const char *text) {
  return data.len == strlen(text) && (data.len == 0 || memcmp(data.ptr, text, data.len) == 0);
}

/* An operation on a key of the partition "fruit". */
static ring_op_t on_key(uint16_t code, const char *key, const char *value) {
  ring_op_t op = ring_op(code);
  op.partition = ring_text("fruit");
  op.key = ring_text(key);
  op.value = ring_text(value);
  return op;
}

/* Performs an operation and waits for it. The event's data is valid until it is released. */
static ring_event_t call(ring_op_t op) {
  ring_error_t err = {sizeof err, RING_OK, 0, ""};
  ring_event_t done;
  if (ring_call(node, &op, &done, &err) != RING_OK) fprintf(stderr, "%s: %s\n", ring_status_name(err.code), err.text);
  return done;
}

static void release(ring_event_t event) { ring_events_release(&event, 1); }

/* Begins an operation whose events have this tag. */
static ring_id_t begin(ring_op_t op, uint64_t tag) {
  ring_id_t id = 0;
  op.tag = tag;
  must(ring_submit(node, queue, &op, &id) == RING_OK, "ring_submit");
  return id;
}

/* The next event of the queue; an event loop would wait for ring_cq_fd() to be readable. */
static ring_event_t next_event(void) {
  ring_event_t event;
  while (ring_cq_drain(queue, &event, 1) == 0) must(ring_cq_wait(queue, -1) == RING_OK, "ring_cq_wait");
  return event;
}

static void put(void) {
  ring_event_t done = call(on_key(RING_OP_PUT, "apple", "red"));
  must(done.status == RING_OK && ring_event_revision(&done) > 0, "put");
  release(done);
}

static void get(void) {
  ring_event_t done = call(on_key(RING_OP_GET, "apple", NULL));
  must(is(ring_event_value(&done), "red"), "get");
  release(done);
}

/* Sets a key only if it has not changed since it was read. */
static void compare_and_set(void) {
  ring_event_t found = call(on_key(RING_OP_GET, "apple", NULL));
  ring_op_t op = on_key(RING_OP_CAS, "apple", "green");
  op.expect = ring_event_revision(&found);
  release(found);
  ring_event_t done = call(op);
  must(done.status == RING_OK, "compare and set");
  release(done);
}

static void delete_key(void) {
  ring_event_t done = call(on_key(RING_OP_DELETE, "apple", NULL));
  must(ring_event_existed(&done), "delete");
  release(done);
}

/* All changes happen at one revision, or none does. */
static void batch(void) {
  ring_change_t changes[2];
  memset(changes, 0, sizeof changes);
  changes[0].op = changes[1].op = RING_OP_PUT;
  changes[0].key = ring_text("pear");
  changes[0].value = ring_text("green");
  changes[1].key = ring_text("plum");
  changes[1].value = ring_text("blue");
  ring_op_t op = on_key(RING_OP_BATCH, NULL, NULL);
  op.changes = changes;
  op.n_changes = 2;
  ring_event_t done = call(op);
  must(done.status == RING_OK, "batch");
  release(done);
}

/* The keys that begin with "p": one event per key, then a final event. */
static void scan(void) {
  ring_op_t op = on_key(RING_OP_SCAN, "p", NULL);
  op.flags = RING_PREFIX;
  begin(op, 1);
  for (int more = 1; more;) {
    ring_event_t event = next_event();
    if (event.kind == RING_EV_ITEM) {
      ring_bytes_t key = ring_event_key(&event), value = ring_event_value(&event);
      printf("%.*s is %.*s\n", (int)key.len, (const char *)key.ptr, (int)value.len, (const char *)value.ptr);
    }
    more = event.kind != RING_EV_DONE;
    release(event);
  }
}

/* Reports changes until it is cancelled. */
static void watch(void) {
  ring_id_t id = begin(on_key(RING_OP_WATCH, NULL, NULL), 2);
  ring_event_t event = next_event();
  must(event.kind == RING_EV_WATCHING, "the watch is established");
  release(event);
  release(call(on_key(RING_OP_PUT, "fig", "violet")));
  event = next_event();
  must(event.kind == RING_EV_CHANGED && is(ring_event_key(&event), "fig"), "watch");
  release(event);
  must(ring_cancel(node, id) == RING_OK, "cancel");
  release(next_event()); /* the watch's final event */
}

static void info(void) {
  ring_event_t done = call(on_key(RING_OP_INFO, NULL, NULL));
  must(ring_event_keys(&done) == 3, "info");
  release(done);
}

/* A handler and a request to it. Here both are on one node; the owner of the key may be any
 * member. */
static void handle_request_respond(void) {
  ring_op_t handle = ring_op(RING_OP_HANDLE), request = ring_op(RING_OP_REQUEST), respond = ring_op(RING_OP_RESPOND);
  handle.route = request.route = ring_text("greet");
  ring_id_t handler = begin(handle, 3);
  request.key = ring_text("ada");
  request.value = ring_text("Ada");
  begin(request, 4);
  for (int answered = 0; !answered;) {
    ring_event_t event = next_event();
    if (event.kind == RING_EV_REQUEST) {
      must(is(ring_body(&event), "Ada"), "the request's body");
      respond.target = event.id;
      respond.value = ring_text("hello, Ada");
      begin(respond, 5);
    }
    if (event.tag == 4) must((answered = is(ring_body(&event), "hello, Ada")), "the answer");
    release(event);
  }
  must(ring_cancel(node, handler) == RING_OK, "the handler ends");
  for (int ended = 0; !ended;) {
    ring_event_t event = next_event();
    ended = event.tag == 3;
    release(event);
  }
}

static void owners(void) {
  ring_op_t op = ring_op(RING_OP_OWNERS);
  op.key = ring_text("ada");
  ring_event_t done = call(op);
  printf("member %llu owns ada\n", (unsigned long long)ring_event_member(&done));
  release(done);

  ring_op_t of_slot = ring_op(RING_OP_SLOT_OWNERS);
  of_slot.target = ring_slot(op.key);
  done = call(of_slot);
  printf("member %llu owns the slot of ada\n", (unsigned long long)ring_event_member(&done));
  release(done);

  done = call(ring_op(RING_OP_CLUSTER_ID));
  printf("the cluster's id is %llu\n", (unsigned long long)done.a);
  release(done);
}

/* Waits until this member stops owning a key. A single member does so only when it closes. */
static void track(void) {
  ring_op_t op = ring_op(RING_OP_TRACK);
  op.key = ring_text("ada");
  begin(op, 6);
}

/* Waits until this member owns a key; a single member already owns every key. */
static void replica(void) {
  ring_op_t op = ring_op(RING_OP_REPLICA);
  op.key = ring_text("ada");
  begin(op, 7);
  ring_event_t done = next_event();
  must(done.tag == 7 && done.status == RING_CONFLICT, "replica");
  release(done);
}

/* Resizes a semaphore, acquires a permit, renews it, lists the holders, and releases it. */
static void semaphore(void) {
  ring_op_t op = ring_op(RING_OP_CREATE);
  op.partition = ring_text("jobs");
  op.limit = 2;
  release(call(op));

  op.op = RING_OP_RESIZE;
  op.limit = 3;
  ring_event_t resized = call(op);
  must(resized.status == RING_OK && resized.a == 2, "resize: the previous number");
  release(resized);

  op = ring_op(RING_OP_ACQUIRE);
  op.partition = ring_text("jobs");
  op.key = ring_text("worker 7");
  ring_event_t held = call(op);
  must(held.status == RING_OK && ring_event_lease_ns(&held) > 0, "acquire");
  must(ring_lease_left(node, op.key) > 0, "the lease is valid");

  op = ring_op(RING_OP_RENEW); /* needed only with RING_BY_HAND; harmless otherwise */
  op.partition = ring_text("jobs");
  op.key = ring_event_holder(&held);
  op.expect = ring_event_token(&held);
  release(call(op));

  op = ring_op(RING_OP_HOLDERS);
  op.partition = ring_text("jobs");
  ring_event_t holders = call(op);
  must(holders.a == 1 && holders.data.len > 0, "holders: JSON");
  release(holders);

  op = ring_op(RING_OP_RELEASE);
  op.partition = ring_text("jobs");
  op.key = ring_event_holder(&held);
  op.expect = ring_event_token(&held);
  ring_event_t done = call(op);
  must(done.status == RING_OK, "release");
  release(done);
  release(held);

  op = ring_op(RING_OP_DESTROY);
  op.partition = ring_text("jobs");
  release(call(op));
}

/* Becomes a candidate in an election, and observes the leader. */
static void election(void) {
  ring_op_t op = ring_op(RING_OP_ACQUIRE);
  op.partition = ring_text("printer");
  op.more_flags = RING_LEAD;
  op.value = ring_text("room 7");
  ring_event_t leads = call(op);
  must(leads.status == RING_OK, "it leads");
  release(leads);

  op = ring_op(RING_OP_OBSERVE);
  op.partition = ring_text("printer");
  ring_id_t observer = begin(op, 8);
  ring_event_t event = next_event();
  must(event.kind == RING_EV_ELECTED && is(event.data, "room 7"), "the leader's value is visible");
  release(event);
  must(ring_cancel(node, observer) == RING_OK, "enough");
  release(next_event());
}

/* Runs an operation that takes no argument and returns JSON or Prometheus text. */
static void inspect(uint16_t code) {
  ring_event_t done = call(ring_op(code));
  must(done.status == RING_OK && done.data.len > 0, "status, members, metrics");
  release(done);
}

/* Adds a seed address, in case the known addresses cannot be reached. */
static void join(void) {
  ring_op_t op = ring_op(RING_OP_JOIN);
  op.value = ring_text("127.0.0.1:4701");
  ring_event_t done = call(op);
  must(done.status == RING_OK, "join");
  release(done);
}

/* Declares that all handlers are registered, for a node that was opened with RING_HOLD. */
static void serve(void) {
  ring_event_t done = call(ring_op(RING_OP_SERVE));
  must(done.status == RING_OK, "serve");
  release(done);
}

/* Passes new requests on to other members, so that running handlers can finish before a close. */
static void drain(void) {
  ring_event_t done = call(ring_op(RING_OP_DRAIN));
  must(done.status == RING_OK, "drain");
  release(done);
}

/* Asks to leave the cluster. This member stays, because no other member can take its data. */
static void leave(void) {
  ring_event_t done = call(ring_op(RING_OP_LEAVE));
  must(done.status == RING_OK, "leave");
  release(done);
}

/* Orders a fig unless one was already ordered, and records the order in another partition. */
static void transact(void) {
  ring_step_t steps[] = {
      ring_step(RING_STEP_EXPECT, ring_text("orders"), ring_text("fig")), /* revision 0: absent */
      ring_step(RING_STEP_PUT, ring_text("orders"), ring_text("fig")),
      ring_step(RING_STEP_PUT, ring_text("fruit"), ring_text("fig")),
  };
  steps[1].value = ring_text("1");
  steps[2].value = ring_text("ordered");
  ring_op_t op = ring_op(RING_OP_TRANSACT);
  op.steps = steps;
  op.n_steps = 3;
  ring_event_t done = call(op);
  must(done.status == RING_OK, "transact");
  release(done);

  done = call(op);
  must(done.status == RING_CONFLICT && ring_event_step(&done) == 0, "a second order conflicts");
  release(done);
}

/* Performs an operation that must succeed, and returns the field `a` of its event. */
static uint64_t succeed(ring_op_t op) {
  ring_event_t done = call(op);
  must(done.status == RING_OK, "an operation that must succeed");
  release(done);
  return done.a;
}

/* Topics are named like partitions, but are unrelated to a partition of the same name. */
static void commit_and_read(void) {
  succeed(on_key(RING_OP_COMMIT, "", "apple"));
  succeed(on_key(RING_OP_COMMIT, "", "pear"));
  must(succeed(on_key(RING_OP_TOPICS, "", "")) == 2, "the topic's length");
  ring_op_t tail = on_key(RING_OP_TAIL, ":0", ""); /* after the first record */
  tail.limit = 1;
  begin(tail, 40);
  begin(on_key(RING_OP_RANGE, ":1", ""), 41); /* from the second record on */
  for (int ended = 0; ended < 2;) {
    ring_event_t event = next_event();
    if (event.kind == RING_EV_LOG) must(is(ring_event_log(&event).body, "pear"), "the second record");
    ended += event.kind == RING_EV_DONE && event.tag >= 40;
    release(event);
  }
}

static ring_op_t with_proc(uint16_t code, const ring_proc_t *proc) {
  ring_op_t op = ring_op(code);
  op.procs = proc;
  op.n_procs = 1;
  return op;
}

/* Claims up to ten records, and ends the claim with the operation `how`. */
static void claim_and_end(const ring_proc_t *proc, uint16_t how) {
  ring_op_t op = with_proc(RING_OP_CLAIM, proc);
  op.limit = 10;
  op.wait_ns = 5000000000;
  ring_event_t claim = call(op);
  ring_bytes_t rest = ring_logs(&claim);
  ring_log_t first;
  must(ring_log_next(&rest, &first) && is(first.body, "apple"), "the claim's first record");
  op = ring_op(how);
  op.key = ring_event_claim(&claim);
  succeed(op);
  release(claim);
}

static void procs(void) {
  ring_proc_t proc = ring_proc(ring_text("fruit"), ring_text("press"));
  proc.dead_letter = ring_text("compost");
  succeed(with_proc(RING_OP_PROC_CREATE, &proc));
  succeed(on_key(RING_OP_PROC_DISABLE, "press", ""));
  succeed(on_key(RING_OP_PROC_RESUME, "press", ""));
  must(succeed(on_key(RING_OP_PROC_INSPECT, "press", "")) == 2, "two records are not acked");
  claim_and_end(&proc, RING_OP_GIVE_BACK);
  claim_and_end(&proc, RING_OP_ACK);
  succeed(with_proc(RING_OP_WAIT_FOR_PROCS, &proc));
  must(succeed(ring_op(RING_OP_PROCS)) == 1, "there is one proc");
}

static void subscribe(void) {
  ring_proc_t proc = ring_proc(ring_text("fruit"), ring_text(""));
  proc.flags = RING_PROC_CONTINUE;
  ring_event_t made = call(with_proc(RING_OP_SUBSCRIBE, &proc));
  proc.name = made.data;
  claim_and_end(&proc, RING_OP_RECLAIM);
  ring_op_t cancel = on_key(RING_OP_PROC_DESTROY, "", "");
  cancel.key = proc.name;
  succeed(cancel);
  release(made);
}

/* Removes all but the newest record: first with a single call, then with a retention rule. */
static void remove_logs(void) {
  ring_op_t op = on_key(RING_OP_GC, "", "");
  op.more_flags = RING_BY_COUNT;
  op.limit = 1;
  must(succeed(op) == 1, "one record is removed");
  op.op = RING_OP_RETAIN;
  succeed(op);
}

/* Schedules a record for an hour from now, and cancels it. */
static void schedule(void) {
  ring_write_options_t options;
  memset(&options, 0, sizeof options);
  options.delay_ns = 3600 * 1000000000LL;
  ring_op_t op = on_key(RING_OP_COMMIT, "", "plum");
  op.write_options = &options;
  op.n_write_options = 1;
  ring_event_t done = call(op);
  ring_log_id_t id = ring_event_log_id(&done, 0);
  release(done);
  must(succeed(on_key(RING_OP_SCHEDULED, "", "")) == 1, "one record is scheduled");

  char text[48];
  snprintf(text, sizeof text, "%llu-%llu", (unsigned long long)id.ms, (unsigned long long)id.seq);
  must(succeed(on_key(RING_OP_UNSCHEDULE, text, "")) == 1, "the record is cancelled");
}

/* Fails a job of a shared proc. The job moves to the topic "fruit-dead", and is then replayed. */
static void work_queue(void) {
  ring_proc_t proc = ring_proc(ring_text("fruit"), ring_text("juice"));
  proc.flags = RING_PROC_SHARED;
  succeed(with_proc(RING_OP_PROC_CREATE, &proc));
  proc.max_reclaims = 1;
  succeed(with_proc(RING_OP_PROC_UPDATE, &proc));
  succeed(on_key(RING_OP_PROC_SEEK, "juice", "$>")); /* skips the existing records */
  succeed(on_key(RING_OP_COMMIT, "", "quince"));

  ring_event_t claim = call(with_proc(RING_OP_CLAIM, &proc));
  ring_op_t op = ring_op(RING_OP_EXTEND);
  op.key = ring_event_claim(&claim);
  op.lease_ns = 60 * 1000000000LL;
  succeed(op);
  op = ring_op(RING_OP_RECLAIM);
  op.key = ring_event_claim(&claim);
  op.value = ring_text("too hard");
  succeed(op);
  release(claim);

  op = ring_op(RING_OP_REPLAY);
  op.partition = ring_text("fruit-dead");
  must(succeed(op) == 1, "one dead letter moves back");
  op = on_key(RING_OP_TOPIC_DELETE, "", "");
  op.flags = RING_FORCE; /* also destroys the procs */
  succeed(op);
}

/* A worker loop that processes one record and stops. */
static void worker(void) {
  ring_proc_t proc = ring_proc(ring_text("fruit"), ring_text("press"));
  proc.flags = RING_PROC_SHARED;
  succeed(with_proc(RING_OP_PROC_APPLY, &proc));
  succeed(on_key(RING_OP_COMMIT, "", "grapes"));
  ring_op_t stop = ring_op(RING_OP_WORK_STOP);
  stop.target = begin(with_proc(RING_OP_WORK, &proc), 70);
  for (int ended = 0; !ended;) {
    ring_event_t event = next_event();
    ended = event.kind == RING_EV_DONE && event.tag == 70;
    if (event.kind == RING_EV_RUN) {
      ring_op_t op = ring_op(RING_OP_RUN_BEGIN);
      op.target = event.id;
      ring_event_t begun = call(op);
      if (begun.status == RING_OK) { /* the handler runs here, on ring_records(&event) */
        op.op = RING_OP_RUN_FINISH;
        succeed(op);
        succeed(stop);
      }
      release(begun);
    }
    release(event);
  }
}

/* An operation on the job queue "orders". */
static ring_op_t on_orders(uint16_t code, const char *key, const ring_arg_t *args, size_t n_args) {
  ring_op_t op = ring_op(code);
  op.partition = ring_text("orders");
  op.key = ring_text(key);
  op.args = args;
  op.n_args = n_args;
  return op;
}

/* Counts the records of a list, page by page. */
static size_t count_listed(ring_op_t op) {
  size_t count = 0;
  ring_record_t record;
  for (ring_event_t page = call(op);;) {
    for (ring_bytes_t rest = ring_records(&page); ring_record_next(&rest, &record);) count++;
    op.key = ring_event_cursor(&page);
    if (op.key.len == 0) {
      release(page);
      return count;
    }
    ring_event_t next = call(op);
    release(page);
    page = next;
  }
}

static void queue_options(void) {
  ring_arg_t options[] = {ring_arg(RING_ARG_ATTEMPTS, 3), ring_arg(RING_ARG_KEY_RATE_LIMIT, 5),
                          ring_arg(RING_ARG_KEY_RATE_PER, 1000000000)};
  succeed(on_orders(RING_OP_QUEUE_CONFIGURE, "", options, 3));
  succeed(on_orders(RING_OP_QUEUE_PAUSE, "", NULL, 0));
  succeed(on_orders(RING_OP_QUEUE_RESUME, "", NULL, 0));
  succeed(on_orders(RING_OP_QUEUE_STATUS, "", NULL, 0)); /* `data` is JSON */
  must(succeed(ring_op(RING_OP_QUEUE_LIST)) == 1, "there is one queue");

  ring_arg_t four = ring_arg(RING_ARG_KEY_CONCURRENCY, 4);
  succeed(on_orders(RING_OP_QUEUE_KEY_CONFIGURE, "ada", &four, 1));
  succeed(on_orders(RING_OP_QUEUE_KEY_PAUSE, "ada", NULL, 0));
  succeed(on_orders(RING_OP_QUEUE_KEY_RESUME, "ada", NULL, 0));
  must(count_listed(on_orders(RING_OP_QUEUE_KEYS, "", NULL, 0)) == 1, "one key has overrides");
  succeed(on_orders(RING_OP_QUEUE_KEY_RESET, "ada", NULL, 0));
}

/* Runs one job, and reports a failure that no retry can repair. */
static void fail_one_job(void) {
  ring_op_t stop = ring_op(RING_OP_WORK_STOP);
  stop.target = begin(on_orders(RING_OP_QUEUE_WORK, "", NULL, 0), 71);
  for (int ended = 0; !ended;) {
    ring_event_t event = next_event();
    ended = event.kind == RING_EV_DONE && event.tag == 71;
    if (event.kind == RING_EV_RUN) {
      ring_arg_t failure[] = {ring_arg_bytes(RING_ARG_ERROR, ring_text("sold out")), ring_arg(RING_ARG_PERMANENT, 1)};
      ring_op_t op = ring_op(RING_OP_RUN_BEGIN);
      op.target = event.id;
      ring_event_t begun = call(op);
      if (begun.status == RING_OK) {
        ring_op_t idle = ring_op(RING_OP_QUEUE_WORK_CONCURRENCY);
        idle.target = stop.target;
        succeed(idle);
        succeed(stop);
        op.op = RING_OP_RUN_FINISH;
        op.args = failure;
        op.n_args = 2;
        succeed(op);
      }
      release(begun);
    }
    release(event);
  }
}

static void jobs(void) {
  ring_arg_t options[] = {ring_arg_bytes(RING_ARG_KEY, ring_text("ada")), ring_arg(RING_ARG_PRIORITY, 1)};
  ring_op_t op = on_orders(RING_OP_JOB_ADD, "", options, 2);
  op.value = ring_text("cherries");
  ring_event_t done = call(op);
  ring_log_id_t added = ring_event_log_id(&done, 0);
  release(done);
  char id[48];
  snprintf(id, sizeof id, "%llu-%llu", (unsigned long long)added.ms, (unsigned long long)added.seq);
  fail_one_job();

  done = call(on_orders(RING_OP_JOB_GET, id, NULL, 0));
  ring_bytes_t rest = ring_records(&done);
  ring_record_t record;
  must(ring_record_next(&rest, &record) && is(ring_job(&record).last_error, "sold out"), "the job's error");
  release(done);
  ring_arg_t dead = ring_arg_bytes(RING_ARG_STATE, ring_text("dead"));
  must(count_listed(on_orders(RING_OP_JOB_LIST, "", &dead, 1)) == 1, "one job is dead");

  succeed(on_orders(RING_OP_QUEUE_PAUSE, "", NULL, 0));
  must(succeed(on_orders(RING_OP_JOB_RETRY, id, NULL, 0)) == 1, "the job waits again");
  must(succeed(on_orders(RING_OP_JOB_RETRY_DEAD, "", NULL, 0)) == 0, "no other job is dead");
  must(succeed(on_orders(RING_OP_JOB_REMOVE, id, NULL, 0)) == 1, "the job is removed");
  succeed(on_orders(RING_OP_QUEUE_CLEAR, "", NULL, 0));
  succeed(on_orders(RING_OP_QUEUE_WAIT, "", NULL, 0));
}

/* Completes a job without a worker loop, in which ring_run_set_result() would do. */
static void complete_one_job(const char *result) {
  ring_proc_t proc = ring_proc(ring_text("orders"), ring_text("queue:orders"));
  ring_op_t op = ring_op(RING_OP_CLAIM);
  op.procs = &proc;
  op.n_procs = 1;
  ring_event_t claimed = call(op);
  op = ring_op(RING_OP_JOB_STAGE_RESULT);
  op.key = ring_event_claim(&claimed);
  op.value = ring_text(result);
  succeed(op);
  op = ring_op(RING_OP_ACK);
  op.key = ring_event_claim(&claimed);
  succeed(op);
  release(claimed);
}

/* Adds a parent with a ref and one child, reads the child's result, and cancels the parent. */
static void job_results(void) {
  ring_arg_t keep = ring_arg(RING_ARG_KEEP_COMPLETED, 3600 * 1000000000LL);
  succeed(on_orders(RING_OP_QUEUE_CONFIGURE, "", &keep, 1));
  succeed(on_orders(RING_OP_QUEUE_RESUME, "", NULL, 0));
  ring_arg_t ref = ring_arg_bytes(RING_ARG_REF, ring_text("order-7"));
  ring_arg_t parent[] = {ref, ring_arg(RING_ARG_CHILDREN, 1)};
  ring_pair_t family[] = {{ring_text(""), ring_text("ship")}, {ring_text(""), ring_text("weigh")}};
  ring_op_t op = on_orders(RING_OP_JOB_ADD, "", parent, 2);
  op.logs = family;
  op.n_logs = 2;
  succeed(op);
  complete_one_job("2 kg");

  ring_event_t page = call(on_orders(RING_OP_JOB_CHILDREN, "", &ref, 1));
  ring_bytes_t rest = ring_records(&page);
  ring_record_t child;
  must(ring_record_next(&rest, &child), "there is a child");
  must(is(ring_field(child.headers, RING_FIELD_RESULT), "2 kg"), "the child's result");
  release(page);
  must(succeed(on_orders(RING_OP_JOB_CANCEL, "", &ref, 1)) == 1, "the parent is cancelled");
  must(count_listed(on_orders(RING_OP_JOB_WAIT, "", &ref, 1)) == 1, "the parent has ended");
}

/* Takes a job from the second of two queues, and completes it. */
static void take_job(void) {
  ring_op_t op = on_orders(RING_OP_JOB_ADD, "", NULL, 0);
  op.value = ring_text("pack");
  succeed(op);
  ring_proc_t queues[] = {ring_proc(ring_text("returns"), ring_text("")),
                          ring_proc(ring_text("orders"), ring_text(""))};
  op = ring_op(RING_OP_JOB_TAKE);
  op.procs = queues;
  op.n_procs = 2;
  op.wait_ns = -1;
  ring_event_t page = call(op);
  ring_bytes_t rest = ring_records(&page);
  ring_record_t record;
  must(ring_record_next(&rest, &record) && is(ring_job(&record).payload, "pack"), "a job is taken");
  op = ring_op(RING_OP_RUN_FINISH);
  op.target = ring_taken_run(&record);
  release(page);
  must(ring_run_is_held(node, op.target) == 1, "the node holds the job");
  succeed(op);
}

/* Adds a job on each working day at 09:00 in Paris. */
static void recurring_job(void) {
  ring_arg_t rule[] = {ring_arg_bytes(RING_ARG_CRON, ring_text("0 9 * * 1-5")),
                       ring_arg_bytes(RING_ARG_TIME_ZONE, ring_text("Europe/Paris"))};
  ring_op_t op = on_orders(RING_OP_SCHEDULE_SET, "breakfast", rule, 2);
  op.value = ring_text("oranges");
  succeed(op);
  must(count_listed(on_orders(RING_OP_SCHEDULE_LIST, "", NULL, 0)) == 1, "there is one schedule");
  must(succeed(on_orders(RING_OP_SCHEDULE_REMOVE, "breakfast", NULL, 0)) == 1, "the schedule is removed");
  must(succeed(on_orders(RING_OP_QUEUE_DESTROY, "", NULL, 0)) == 1, "the queue is removed");
}

/* A counter that expires an hour after its first increment. */
static void counter(void) {
  ring_op_t op = on_key(RING_OP_INCREMENT, "sold", "");
  op.amount = 3;
  op.lease_ns = 3600 * 1000000000LL;
  ring_event_t done = call(op);
  must(done.status == RING_OK && ring_event_sum(&done) == 3, "the sum");
  release(done);
  must(succeed(on_key(RING_OP_TTL, "sold", "")) != UINT64_MAX, "the counter has a TTL");
}

/* Gives the counter two hours from now, and then removes its expiry. */
static void expire(void) {
  ring_op_t op = on_key(RING_OP_EXPIRE, "sold", "");
  op.lease_ns = 7200 * 1000000000LL;
  op.expect = succeed(op);
  must(succeed(on_key(RING_OP_TTL, "sold", "")) > 3600 * 1000000000ULL, "the new TTL");
  op.lease_ns = 0;
  succeed(op);
  must(succeed(on_key(RING_OP_TTL, "sold", "")) == UINT64_MAX, "the counter has no TTL");
}

/* A cache with room for two small keys, which count as 1 KiB each. The oldest key is evicted. */
static void cache(void) {
  const char *pages[] = {"/home", "/shop", "/about"};
  ring_arg_t budget = ring_arg(RING_ARG_MAX_BYTES, 2048);
  for (size_t i = 0; i < 3; i++) {
    ring_op_t op = on_key(RING_OP_PUT, pages[i], "<html>");
    op.lease_ns = 3600 * 1000000000LL;
    op.args = &budget;
    op.n_args = 1;
    succeed(op);
  }
  ring_event_t done = call(on_key(RING_OP_GET, "/home", NULL));
  must(done.status == RING_NOT_FOUND, "the oldest page is evicted");
  release(done);
  done = call(on_key(RING_OP_TTL, "/shop", NULL));
  must(ring_event_evictable(&done) && done.b == 0, "a page is evictable, and not ephemeral");
  release(done);
}

/* A copy of a range in memory. Its reads are direct functions. */
static void mirror(void) {
  ring_mirror_t *fruit;
  must(ring_mirror_new(node, &fruit, NULL) == RING_OK, "ring_mirror_new");
  ring_op_t open = on_key(RING_OP_MIRROR_OPEN, NULL, NULL);
  ring_op_t refresh = ring_op(RING_OP_MIRROR_REFRESH), changed = ring_op(RING_OP_MIRROR_CHANGED);
  open.target = refresh.target = changed.target = ring_mirror_id(fruit);
  release(call(open));

  release(call(on_key(RING_OP_PUT, "lime", "green")));
  release(call(refresh));
  char value[16];
  must(ring_mirror_get(fruit, "lime", 4, value, sizeof value, NULL, NULL) == 5, "get of a mirror");
  ring_event_t done = call(changed);
  must(done.status == RING_OK && done.a > 0, "a change of a mirror");
  release(done);
  ring_mirror_free(fruit);
}

static void many_keys(void) {
  ring_bytes_t keys[] = {ring_text("sold"), ring_text("stolen")};
  ring_op_t op = on_key(RING_OP_GET_MANY, "", "");
  op.keys = keys;
  op.n_keys = 2;
  ring_event_t done = call(op);
  ring_bytes_t rest = done.data;
  ring_value_t found;
  must(ring_value_next(&rest, &found) && is(found.value, "3"), "the first key's value");
  must(ring_value_next(&rest, &found) && found.revision == 0, "the second key does not exist");
  release(done);

  must(succeed(on_key(RING_OP_PARTITIONS, "", "")) == 1, "one partition begins with \"fruit\"");
  must(succeed(on_key(RING_OP_DELETE_RANGE, "", "")) > 0, "all keys are removed");
}

/* Sets the replication factor to 5, which takes effect once there are enough members. */
static void replication(void) {
  ring_op_t op = ring_op(RING_OP_SET_REPLICATION);
  op.limit = 5;
  succeed(op);
  must(succeed(ring_op(RING_OP_REPLICATION)) == 5, "five replicas");
}

/* A new cluster has the newest format, so the finalization has nothing to do. */
static void finalization(void) {
  ring_op_t op = ring_op(RING_OP_FINALIZE_UPGRADE);
  op.limit = 9;
  succeed(op);
}

int main(void) {
  ring_error_t err = {sizeof err, RING_OK, 0, ""};
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY;
  must(ring_cq_open(NULL, &queue, &err) == RING_OK, err.text);
  must(ring_node_open(&options, NULL, &node, &err) == RING_OK, err.text);

  succeed(ring_op(RING_OP_WAIT_UNTIL_READY));
  put();
  get();
  compare_and_set();
  delete_key();
  batch();
  scan();
  watch();
  info();
  serve();
  handle_request_respond();
  owners();
  track();
  replica();
  semaphore();
  election();
  transact();
  commit_and_read();
  procs();
  subscribe();
  remove_logs();
  schedule();
  work_queue();
  worker();
  queue_options();
  jobs();
  job_results();
  take_job();
  recurring_job();
  counter();
  expire();
  cache();
  many_keys();
  mirror();
  replication();
  finalization();
  inspect(RING_OP_STATUS);
  inspect(RING_OP_MEMBERS);
  inspect(RING_OP_METRICS);
  inspect(RING_OP_VERDICT);
  join();
  leave();
  drain();

  must(ring_node_close(node, queue, 99, -1) == RING_OK, "ring_node_close");
  for (int closed = 0; !closed;) {
    ring_event_t event = next_event();
    closed = event.kind == RING_EV_CLOSED;
    release(event);
  }
  ring_node_free(node);
  ring_cq_free(queue);
  puts("all done");
  return 0;
}
