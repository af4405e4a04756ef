/* The calls of sans-IO members in virtual time, where the conformance suite cannot reach: lease
 * times, cancellations, outages, halts and refusals. argv[1], if given, names the only test. */
#include <stddef.h>

#include "typed_check.h"
#include "sans_datagram.h"

#include "sans_calls_cluster.h"

static member_t *const m0 = &members[0];
static member_t *const m1 = &members[1];
static member_t *const m2 = &members[2];
static member_t *const m3 = &members[3];

static uint64_t id_of(member_t *on) { return SUCCEEDS(on, libring_op_members())->member_id; }

static libring_op_t *commit(const char *body) {
  return libring_op_topic_commit("words", ring_text(body));
}

static libring_op_t *waiting_claim(void) {
  return with_int(libring_op_claim("words", "reader"), LIBRING_WAIT_MS, 30000);
}

static libring_op_t *atomic(libring_op_t *first, libring_op_t *second) {
  return libring_op_atomic((libring_op_t *[]){first, second}, 2);
}

/* Returns a key, valid until the next call, for which `on` has this place among the owners. */
static ring_bytes_t find_key(member_t *on, uint32_t place) {
  static char key[16];
  uint64_t id = id_of(on);
  for (int k = 0;; k++) {
    snprintf(key, sizeof key, "k%d", k);
    const libring_result_t *owners = SUCCEEDS(on, libring_op_owners(ring_text(key), place + 1));
    if (owners->items[place]->member_id == id) return ring_text(key);
  }
}

/* ---- Leases. ---- */

static int64_t left_ns(member_t *on, const libring_lease_t *lease) {
  ring_bytes_t holder = libring_bytes(lease->holder, lease->holder_len);
  return ring_core_lease_left(on->core, now, ring_text(lease->name), holder);
}

static bool holds(member_t *on, const libring_lease_t *lease) {
  return libring_core_lease_held(on->core, now, lease);
}

static libring_op_t *lock_as(const char *name, const char *holder) {
  return with_text(libring_op_lock(name), LIBRING_HOLDER, holder);
}

/* A holder's own limit is shorter than the lease, by a margin for clock drift. */
static bool is_about(int64_t ttl_ms, int64_t requested_ms) {
  return ttl_ms > requested_ms * 8 / 10 && ttl_ms <= requested_ms;
}

static void times_exclude_the_uptime(void) {
  op_t *lock = SUBMIT(m0, with_int(lock_as("door", "me"), LIBRING_MANUAL_RENEWAL, 1));
  const libring_lease_t *lease = AWAIT(lock, RING_OK)->lease;
  CHECK(is_about(lease->ttl_ms, 10000) && (int64_t)lock->done.b == left_ns(m0, lease));
  run_for(4 * SECONDS);
  CHECK(left_ns(m0, lease) == (int64_t)lock->done.b - 4 * SECONDS);

  libring_op_t *renew = with_int(libring_op_renew(lease), LIBRING_TTL_MS, 20000);
  const libring_lease_t *renewed = SUCCEEDS(m0, renew)->lease;
  CHECK(is_about(renewed->ttl_ms, 20000) && renewed->token == lease->token);
  CHECK(equal(renewed->holder, "me") && left_ns(m0, lease) > 10 * SECONDS);
  run_for((uint64_t)left_ns(m0, lease) - 1);
  CHECK(holds(m0, lease));
  now++; /* without a wakeup */
  CHECK(!holds(m0, lease) && left_ns(m0, lease) == 0);

  SUCCEEDS(m0, with_int(put("a", "1"), LIBRING_TTL_MS, 5000));
  CHECK(is_about(SUCCEEDS(m1, libring_op_ttl("test", ring_text("a")))->ttl_ms, 5000));
  uint64_t wall_ms = START_WALL_MS + (now - START_NS) / MS;
  CHECK(strtoull(SUCCEEDS(m0, commit("a"))->id, NULL, 10) - wall_ms < 100);
  libring_op_t *claim = with_int(waiting_claim(), LIBRING_RECLAIM_TIMEOUT_MS, 7000);
  CHECK(is_about(SUCCEEDS(m1, claim)->ttl_ms, 7000));
}

/* Opens m3, which is a client or joins as a member. */
static void open_fourth(uint32_t flags) {
  ring_bytes_t address = ring_text("m0");
  ring_core_options_t options = core_options(flags);
  options.join = &address;
  options.n_join = 1;
  if (!(flags & RING_CLIENT)) options.address = ring_text("m3");
  open_core(m3, options);
  RUN_UNTIL(last_event(m3, RING_EV_READY));
}

static void generated_holders_differ_also_after_a_restart(void) {
  const char *holders[4];
  for (size_t k = 0; k < COUNT(holders); k += 2) {
    open_fourth(RING_CLIENT | RING_CORE_EXTENDED);
    holders[k] = SUCCEEDS(m3, libring_op_lock_shared("door"))->lease->holder;
    holders[k + 1] = SUCCEEDS(m3, libring_op_lock_shared("door"))->lease->holder;
    crash(m3);
  }
  for (size_t k = 0; k < COUNT(holders); k++) CHECK(strncmp(holders[k], "m3/", 3) == 0);
  CHECK(SUCCEEDS(m0, libring_op_holders("door"))->count == COUNT(holders));
}

static void an_ephemeral_key_expires_after_its_node_is_freed(void) {
  open_fourth(RING_CLIENT | RING_CORE_EXTENDED);
  SUCCEEDS(m3, with_int(put("a", "1"), LIBRING_EPHEMERAL, 1));
  run_for(15 * SECONDS);
  SUCCEEDS(m0, get("a"));
  crash(m3);
  run_for(15 * SECONDS);
  AWAIT(SUBMIT(m0, get("a")), RING_NOT_FOUND);
}

static void a_lease_is_held_until_its_release_begins(void) {
  const libring_lease_t *old = SUCCEEDS(m0, lock_as("door", "me"))->lease;
  for (int k = 0; k < 25; k++) {
    run_for(SECONDS);
    CHECK(holds(m0, old) && left_ns(m0, old) <= 10 * SECONDS && !holds(m1, old));
  }
  op_t *release = SUBMIT(m0, libring_op_release(old));
  CHECK(!holds(m0, old) && left_ns(m0, old) == 0);
  AWAIT(release, RING_OK);

  const libring_lease_t *lease = SUCCEEDS(m0, lock_as("door", "me"))->lease;
  AWAIT(SUBMIT(m0, libring_op_release(old)), RING_FENCED);
  CHECK(holds(m0, lease) && !holds(m0, old));

  libring_op_t *untrue = libring_op_expect_value("test", ring_text("ready"), ring_text("no"));
  op_t *conflict = SUBMIT(m0, atomic(libring_op_release(lease), untrue));
  CHECK(!holds(m0, lease));
  AWAIT(conflict, RING_CONFLICT);
  CHECK(holds(m0, lease));
  SUCCEEDS(m0, atomic(libring_op_release(lease), put("a", "1")));
  CHECK(!holds(m0, lease) && !last_event(m0, RING_EV_LEASE_LOST));

  lease = SUCCEEDS(m0, libring_op_lock("door"))->lease;
  AWAIT(cancel(SUBMIT(m0, atomic(libring_op_release(lease), put("a", "2")))), RING_OUTCOME_UNKNOWN);
  CHECK(!holds(m0, lease));
}

static void a_transaction_that_times_out_leaves_its_lease_valid(void) {
  open_fourth(RING_CLIENT | RING_CORE_EXTENDED);
  const libring_lease_t *lease = SUCCEEDS(m3, libring_op_lock("door"))->lease;
  isolate(m3);
  run_for(10 * MS);
  libring_op_t *op = atomic(libring_op_release(lease), put("a", "1"));
  AWAIT(SUBMIT(m3, with_int(op, LIBRING_TIMEOUT_MS, 100)), RING_TIMEOUT);
  heal(m3);
  run_for(15 * SECONDS);
  AWAIT(SUBMIT(m0, try_lock("door")), RING_TAKEN);
  CHECK(holds(m3, lease));
}

static void an_isolated_holder_loses_its_lease_before_the_next_grant(void) {
  const libring_lease_t *lease = SUCCEEDS(m0, libring_op_lock("door"))->lease;
  op_t *waiter = SUBMIT(m1, with_int(libring_op_lock("door"), LIBRING_WAIT_MS, WAIT_MS));
  isolate(m0);
  RUN_UNTIL(!holds(m0, lease));
  CHECK(!waiter->has_ended);
  CHECK(AWAIT(waiter, RING_OK)->lease->token > lease->token);
  const libring_event_t *loss = last_event(m0, RING_EV_LEASE_LOST);
  CHECK(loss && loss->lease->token == lease->token && equal(loss->lease->holder, lease->holder));
  heal(m0);
  SUCCEEDS(m0, get("ready"));
  CHECK(!holds(m0, lease));
}

/* ---- Cancellation. ---- */

enum { LASTING = 6 };

/* Starts each kind of operation that lasts until it is cancelled. */
static void start_lasting(member_t *on, op_t *started[LASTING]) {
  started[0] = SUBMIT(on, libring_op_watch("test"));
  started[1] = SUBMIT(on, libring_op_observe("boss"));
  started[2] = SUBMIT(on, libring_op_topic_tail("words"));
  started[3] = SUBMIT(on, libring_op_handle("route"));
  started[4] = SUBMIT(on, libring_op_track(find_key(on, 0)));
  started[5] = SUBMIT(on, libring_op_replica(find_key(on, 1)));
  run_for(SECONDS);
}

static void each_kind_of_operation_can_be_cancelled(void) {
  op_t *lasting[LASTING];
  start_lasting(m0, lasting);
  uint64_t revision = SUCCEEDS(m1, put("a", "1"))->revision;
  RUN_UNTIL(lasting[0]->count == 1);
  uint64_t before = now;
  for (size_t k = 0; k < LASTING; k++) {
    AWAIT(cancel(lasting[k]), LIBRING_END);
    CHECK_STATUS(lasting[k]->done.status, RING_CANCELLED);
    CHECK_STATUS(ring_core_cancel(m0->core, now, lasting[k]->id), RING_INVALID);
  }
  CHECK(lasting[0]->done.a == revision);
  AWAIT(cancel(SUBMIT(m0, get("a"))), RING_CANCELLED);
  AWAIT(cancel(SUBMIT(m0, put("a", "2"))), RING_OUTCOME_UNKNOWN);
  AWAIT(cancel(SUBMIT(m0, commit("a"))), RING_OUTCOME_UNKNOWN);
  AWAIT(cancel(SUBMIT(m0, libring_op_scan("test"))), LIBRING_END);
  AWAIT(cancel(SUBMIT(m0, libring_op_topic_range("words"))), LIBRING_END);
  AWAIT(cancel(SUBMIT(m0, waiting_claim())), RING_CANCELLED);
  CHECK(now == before);
  SUCCEEDS(m1, libring_op_elect("boss", ring_text("m1")));
  run_for(15 * SECONDS); /* past the deadlines of their calls */
}

/* Cancels an operation after `steps`. Returns false if it has ended by then. */
static bool cancel_after(op_t *op, int steps) {
  while (steps-- > 0 && !op->has_ended) step(now + SECONDS);
  if (op->has_ended) return false;
  AWAIT(cancel(op), RING_CANCELLED);
  run_for(200 * MS);
  return true;
}

static void a_cancelled_acquire_holds_nothing(void) {
  for (member_t *on = m0; on <= m1; on++) { /* at least one is a follower */
    op_t *lock;
    for (int steps = 0; cancel_after(lock = SUBMIT(on, lock_as("door", "me")), steps); steps++) {
      CHECK(ring_core_lease_left(on->core, now, ring_text("door"), ring_text("me")) == 0);
      SUCCEEDS(m2, libring_op_release(SUCCEEDS(m2, try_lock("door"))->lease));
    }
    const libring_lease_t *lease = AWAIT(lock, RING_OK)->lease;
    CHECK(cancel_after(SUBMIT(m2, libring_op_lock("door")), 100));
    SUCCEEDS(on, libring_op_release(lease));
    SUCCEEDS(m2, libring_op_release(SUCCEEDS(m2, try_lock("door"))->lease));
  }
}

static void a_cancelled_claim_holds_nothing(void) {
  for (member_t *on = m0; on <= m1; on++) {
    op_t *claim;
    SUCCEEDS(m2, commit("a"));
    for (int steps = 0; cancel_after(claim = SUBMIT(on, waiting_claim()), steps); steps++) {
      const libring_claim_t *other = SUCCEEDS(m2, libring_op_claim("words", "reader"))->claim;
      CHECK(other->failures == 0);
      SUCCEEDS(m2, libring_op_give_back(other->token));
    }
    SUCCEEDS(on, libring_op_ack(AWAIT(claim, RING_OK)->claim->token));
    CHECK(cancel_after(SUBMIT(on, waiting_claim()), 100));
  }
}

static libring_op_t *delayed_once(void) {
  return with_text(with_int(commit("a"), LIBRING_DELAY_MS, WAIT_MS), LIBRING_DEDUPE_KEY, "once");
}

static void a_duplicate_reports_its_cancelled_original(void) {
  const char *id = SUCCEEDS(m0, delayed_once())->id;
  CHECK(!SUCCEEDS(m0, delayed_once())->cancelled);
  SUCCEEDS(m0, libring_op_topic_cancel("words", id));
  CHECK(SUCCEEDS(m0, delayed_once())->cancelled);
}

/* ---- Requests. ---- */

static libring_op_t *request_to(member_t *to) {
  libring_op_t *op = libring_op_request_to(id_of(to), "route", ring_text("ping"));
  return with_int(op, LIBRING_TIMEOUT_MS, 3000);
}

static libring_op_t *respond(const libring_request_t *request) {
  return libring_op_respond(request, ring_text("pong"));
}

static const libring_request_t *next_request(op_t *handler) {
  size_t index = handler->count;
  RUN_UNTIL(handler->count > index);
  return handler->results[index]->request;
}

static void a_request_has_one_response(void) {
  op_t *handler = SUBMIT(m1, libring_op_handle("route"));
  op_t *call = SUBMIT(m0, request_to(m1));
  const libring_request_t *request = next_request(handler);
  CHECK(equal(request->body, "ping") && request->caller_id == id_of(m0) && request->attempt == 1);
  CHECK(is_about(request->timeout_ms, 3000) && !libring_request_cancelled(request));
  REFUSED(m2, respond(request), RING_INVALID, "that delivered it");
  SUCCEEDS(m1, respond(request));
  REFUSED(m1, respond(request), RING_MISUSE, "already");
  CHECK(equal(AWAIT(call, RING_OK)->value, "pong"));

  call = SUBMIT(m0, request_to(m1));
  next_request(handler);
  libring_result_free(handler->results[--handler->count]);
  CHECK(ring_core_deadline(m1->core) <= (int64_t)now);
  AWAIT(call, RING_HANDLER_ERROR);
  CHECK(call->end.detail == RING_CODE_DROPPED);

  /* A delivered request outlasts its handler. */
  call = SUBMIT(m0, request_to(m1));
  request = next_request(handler);
  AWAIT(cancel(handler), LIBRING_END);
  SUCCEEDS(m1, respond(request));
  AWAIT(call, RING_OK);
  AWAIT(SUBMIT(m0, request_to(m1)), RING_NO_HANDLER);
}

static void a_late_response_is_cancelled(void) {
  op_t *handler = SUBMIT(m1, libring_op_handle("route"));
  op_t *call = SUBMIT(m0, request_to(m1));
  const libring_request_t *request = next_request(handler);
  AWAIT(cancel(call), RING_OUTCOME_UNKNOWN);
  RUN_UNTIL(handler->gone.id);
  CHECK(handler->gone.a == 0 && libring_request_cancelled(request));
  AWAIT(SUBMIT(m1, respond(request)), RING_CANCELLED);

  call = SUBMIT(m0, request_to(m1));
  request = next_request(handler);
  AWAIT(call, RING_OUTCOME_UNKNOWN);
  RUN_UNTIL(handler->gone.a == 1);
  CHECK(libring_request_cancelled(request));
  AWAIT(SUBMIT(m1, respond(request)), RING_CANCELLED);
  cancel(handler);
}

/* ---- The ring, outages and halts. ---- */

static bool has_moved(const member_t *member, uint32_t kind, uint64_t other, ring_bytes_t key) {
  uint32_t slot = ring_slot(key);
  for (size_t k = 0; k < member->event_count; k++) {
    const libring_event_t *event = member->events[k]->event;
    if (event->kind != kind || event->member_id != other) continue;
    for (size_t range = 0; range < event->range_count; range++)
      if (event->slots[range].start <= slot && slot < event->slots[range].end) return true;
  }
  return false;
}

static void tracked_keys_move_to_a_member_that_joins(void) {
  struct {
    char key[16];
    op_t *op;
  } tracks[24];
  uint64_t own = id_of(m0);
  for (size_t k = 0, count = 0; count < COUNT(tracks); k++) {
    snprintf(tracks[count].key, sizeof tracks[count].key, "k%u", (unsigned)k);
    ring_bytes_t key = ring_text(tracks[count].key);
    if (SUCCEEDS(m0, libring_op_owners(key, 1))->member_id == own)
      tracks[count++].op = SUBMIT(m0, libring_op_track(key));
  }
  open_fourth(FULL);
  RUN_UNTIL(last_event(m3, RING_EV_STEAL));
  run_for(SECONDS);
  uint64_t joined = id_of(m3);
  const libring_event_t *state = last_event(m0, RING_EV_STATE);
  CHECK(state && state->member_id == joined && equal(state->name, "m3"));

  const char *moved = NULL;
  for (size_t k = 0; k < COUNT(tracks); k++) {
    ring_bytes_t key = ring_text(tracks[k].key);
    op_t *track = tracks[k].op;
    CHECK(SUCCEEDS(m0, libring_op_owners(key, 1))->member_id == (track->has_ended ? joined : own));
    CHECK(has_moved(m0, RING_EV_MOVE, joined, key) == track->has_ended);
    if (track->has_ended) {
      CHECK(track->count == 1 && track->results[0]->moved);
      CHECK(track->results[0]->member_id == joined);
      moved = tracks[k].key;
    } else {
      cancel(track);
    }
  }
  CHECK(moved);

  op_t *replica = SUBMIT(m0, libring_op_replica(ring_text(moved)));
  SUCCEEDS(m3, libring_op_drain());
  CHECK(AWAIT(replica, RING_OK)->member_id == own);
  CHECK(has_moved(m0, RING_EV_STEAL, joined, ring_text(moved)));
}

static void write_both(const char *value) {
  SUCCEEDS(m1, put("a", value));
  SUCCEEDS(m1, commit(value));
}

static void a_tail_and_a_watch_resume_after_an_outage(void) {
  write_both("earlier");
  op_t *readers[] = {
      SUBMIT(m0, libring_op_watch("test")),
      SUBMIT(m0, with_text(libring_op_topic_tail("words"), LIBRING_OFFSET, "$>")),
  };
  op_t *limited[] = {
      SUBMIT(m0, with_int(libring_op_watch("test"), LIBRING_TIMEOUT_MS, 3000)),
      SUBMIT(m0, with_int(libring_op_topic_tail("words"), LIBRING_TIMEOUT_MS, 3000)),
  };
  run_for(15 * SECONDS);
  CHECK(!limited[0]->has_ended && !limited[1]->has_ended); /* silence is no outage */
  const char *values[] = {"before", "during", "after"};
  write_both(values[0]);
  isolate(m0);
  run_for(45 * SECONDS);
  write_both(values[1]);
  heal(m0);
  write_both(values[2]);
  for (size_t k = 0; k < COUNT(readers); k++) {
    AWAIT(limited[k], RING_TIMEOUT);
    RUN_UNTIL(readers[k]->count >= COUNT(values));
    AWAIT(cancel(readers[k]), LIBRING_END);
    CHECK(readers[k]->count == COUNT(values));
    for (size_t n = 0; n < COUNT(values); n++)
      CHECK(equal(readers[k]->results[n]->value, values[n]));
  }
}

static void a_range_spans_pages(void) {
  static char body[300 * 1000];
  enum { RECORDS = 9 };
  for (body[0] = 0; body[0] < RECORDS; body[0]++)
    SUCCEEDS(m0, libring_op_topic_commit("words", libring_bytes(body, sizeof body)));
  for (int reverse = 0; reverse < 2; reverse++) {
    libring_op_t *op = with_int(libring_op_topic_range("words"), LIBRING_LIMIT, RECORDS - 1);
    op_t *range = SUBMIT(m1, with_int(op, LIBRING_REVERSE, reverse));
    AWAIT(range, LIBRING_END);
    CHECK(range->count == RECORDS - 1);
    for (int k = 0; k < RECORDS - 1; k++)
      CHECK(range->results[k]->value[0] == (reverse ? RECORDS - 1 - k : k));
  }
}

static void a_halt_ends_every_operation(void) {
  const libring_lease_t *lease = SUCCEEDS(m0, libring_op_lock("door"))->lease;
  op_t *lasting[LASTING];
  start_lasting(m0, lasting);
  op_t *waiter = SUBMIT(m0, libring_op_lock("door"));
  op_t *claim = SUBMIT(m0, waiting_claim());
  op_t *call = SUBMIT(m0, request_to(m0));
  const libring_request_t *request = next_request(lasting[3]);
  op_t *write = SUBMIT(m0, put("a", "1"));
  while (carry_out(m0)) continue;

  m0->may_halt = true;
  ring_input_t failure = {.kind = RING_IN_STORE_FAILED, .data = ring_text("bad sector")};
  CHECK_STATUS(pass(m0, failure), RING_OK);
  RUN_UNTIL(m0->has_halted);
  AWAIT(write, RING_OUTCOME_UNKNOWN);
  AWAIT(call, RING_OUTCOME_UNKNOWN);
  CHECK(waiter->count == 0 && claim->count == 0);
  for (size_t k = 0; k < LASTING; k++)
    CHECK(lasting[k]->end.code == RING_HALTED || lasting[k]->end.code == RING_CLOSED);
  CHECK(!holds(m0, lease) && libring_request_cancelled(request));
  CHECK(ring_core_deadline(m0->core) == -1);
  REFUSED(m0, get("a"), RING_HALTED, "bad sector");
  REFUSED(m0, libring_op_handle("other"), RING_HALTED, "bad sector");
}

/* ---- Refusals. ---- */

/* Checks the status of a call on m0, and the text that ring_core_error() then has. */
#define EXPLAINED(call, status, part) explained_at(__LINE__, call, status, part)
#define BAD_INPUT(part, ...) EXPLAINED(pass(m0, (ring_input_t){__VA_ARGS__}), RING_INVALID, part)

static void explained_at(int line, ring_status_t status, ring_status_t expected, const char *part) {
  ring_error_t err = {.size = sizeof err};
  ring_core_error(m0->core, &err);
  check_error_at(__FILE__, line, status, &err, expected, part);
}

static void a_refusal_names_the_call_and_the_cause(void) {
  REFUSED(m0, libring_op_queue_work("mail", 1), RING_UNSUPPORTED, "mail");
  REFUSED(m0, libring_op_job_take("mail"), RING_UNSUPPORTED, "calls on queues");
  REFUSED(m0, libring_op_subscribe("words"), RING_UNSUPPORTED, "subscribe");
  REFUSED(m0, libring_op_metrics(), RING_UNSUPPORTED, "open a node");
  REFUSED(m0, libring_op_mirror("flags"), RING_UNSUPPORTED, "mirrors");
  REFUSED(m0, with_int(get("a"), LIBRING_PERMITS, 1), RING_INVALID, "LIBRING_PERMITS");
  REFUSED(m0, NULL, RING_INVALID, "NULL");
  EXPLAINED(libring_core_submit(m0->core, now, libring_op_get("", ring_text("a")), 1, NULL, NULL),
            RING_INVALID, "partition");

  ring_stream_t stream = {ring_text("text"), RING_UP, 0};
  ring_op_t op = ring_op(RING_OP_REQUEST);
  op.route = ring_text("route");
  op.streams = &stream;
  op.n_streams = 1;
  EXPLAINED(ring_core_submit(m0->core, now, &op, NULL), RING_UNSUPPORTED, "streams");
  op = ring_op(RING_OP_RESPOND);
  op.target = 12345;
  EXPLAINED(ring_core_submit(m0->core, now, &op, NULL), RING_INVALID, "no such request");
  EXPLAINED(ring_core_cancel(m0->core, now, 12345), RING_INVALID, "no such operation");
}

static void bad_inputs_change_nothing(void) {
  while (carry_out(m0)) continue;
  uint64_t digest = ring_core_digest(m0->core);
  BAD_INPUT("99", .kind = 99);
  BAD_INPUT("peer", .kind = RING_IN_CONNECTED);
  BAD_INPUT("token", .kind = RING_IN_CONNECTED, .peer = LINKS_MAX, .token = 12345);
  BAD_INPUT("token", .kind = RING_IN_CONNECT_FAILED, .token = 12345);
  BAD_INPUT("token", .kind = RING_IN_SYNCED, .token = UINT64_MAX);
  BAD_INPUT("RING_", .kind = RING_IN_STORED, .token = 1);
  BAD_INPUT("data", .kind = RING_IN_BYTES, .peer = 1, .data = {NULL, 1});
  BAD_INPUT("address", .kind = RING_IN_DATAGRAM, .token = 2, .data = ring_text("m1"));
  BAD_INPUT("token", .kind = RING_IN_DATAGRAM, .token = 3, .data = ring_text("m1"));
  EXPLAINED(ring_core_input(m0->core, now, NULL), RING_INVALID, "NULL");
  CHECK(!carry_out(m0) && ring_core_digest(m0->core) == digest);

  libring_result_t *result;
  CHECK_STATUS(libring_core_result(m0->core, &result, NULL), RING_MISUSE);
  CHECK_STATUS(libring_core_result(NULL, &result, NULL), RING_INVALID);
  CHECK_STATUS(libring_core_submit(NULL, now, get("a"), 1, NULL, NULL), RING_INVALID);
  CHECK_STATUS(ring_core_cancel(NULL, now, 1), RING_INVALID);
  CHECK(!holds(m0, NULL) && ring_core_lease_left(NULL, now, none(), none()) <= 0);
  SUCCEEDS(m0, put("a", "1"));
}

static void check_bad_options(ring_core_options_t options, const char *part) {
  ring_core_t *core;
  ring_error_t err = {.size = sizeof err};
  ring_status_t status = ring_core_open(&options, &core, &err);
  check_error_at(__FILE__, __LINE__, status, &err, RING_INVALID, part);
}

static void bad_options_are_named(void) {
  check_bad_options(core_options(1u << 30), "flags");
  check_bad_options(core_options(RING_CLIENT | RING_CORE_DURABLE), "RING_CORE_DURABLE");
  ring_core_options_t options = core_options(FULL);
  options.gossip = ring_text("m0");
  check_bad_options(options, "gossip");
  options = core_options(FULL);
  options.n_files = 1;
  check_bad_options(options, "files");
  options.flags = 0;
  options.files = &(ring_file_t){.number = 1};
  check_bad_options(options, "RING_CORE_DURABLE");
}

/* Shortens a struct, and fills the rest with bytes that no field accepts. */
static void shorten(void *whole, size_t whole_size, uint32_t size) {
  memset((char *)whole + size, 0xFF, whole_size - size);
  memcpy(whole, &size, sizeof size);
}

static void shorter_structs_are_refused(void) {
  CHECK(sizeof(ring_effect_t) == offsetof(ring_effect_t, event) + sizeof(ring_event_t));
  ring_core_options_t options = core_options(0);
  shorten(&options, sizeof options, offsetof(ring_core_options_t, now_ns) + sizeof(uint64_t));
  check_bad_options(options, "size");

  ring_input_t input = {.kind = RING_IN_WAKEUP};
  shorten(&input, sizeof input, offsetof(ring_input_t, data) + sizeof(ring_bytes_t));
  CHECK_STATUS(ring_core_input(m0->core, now, &input), RING_OK);
  input.size -= 8;
  EXPLAINED(ring_core_input(m0->core, now, &input), RING_INVALID, "size");
}

static void features_need_their_flag(void) {
  libring_op_t *extended[] = {
      request_to(m1),
      libring_op_handle("route"),
      libring_op_track(ring_text("a")),
      libring_op_replica(ring_text("a")),
      libring_op_topic_range("words"),
      libring_op_topic_tail("words"),
  };
  for (size_t k = 0; k < COUNT(extended); k++)
    REFUSED(m0, extended[k], RING_UNSUPPORTED, "RING_CORE_EXTENDED");
  REFUSED(m0, libring_op_lock("door"), RING_INVALID, "RING_CORE_EXTENDED");
  BAD_INPUT("RING_", .kind = RING_IN_SYNCED, .token = 1);
  ring_bytes_t address = ring_text("m0");
  ring_core_options_t joining = core_options(0);
  joining.address = ring_text("m3");
  joining.join = &address;
  joining.n_join = 1;
  check_bad_options(joining, "RING_CORE_EXTENDED");
  joining.address = none();
  check_bad_options(joining, "RING_CORE_EXTENDED");
  CHECK(is_about(SUCCEEDS(m0, lock_as("door", "me"))->lease->ttl_ms, 10000));
}

#define TEST(name, flags) {#name, name, flags}

static const struct {
  const char *name;
  void (*run)(void);
  uint32_t flags;
} TESTS[] = {
    TEST(times_exclude_the_uptime, FULL),
    TEST(generated_holders_differ_also_after_a_restart, FULL),
    TEST(an_ephemeral_key_expires_after_its_node_is_freed, FULL),
    TEST(a_lease_is_held_until_its_release_begins, FULL),
    TEST(a_transaction_that_times_out_leaves_its_lease_valid, FULL),
    TEST(an_isolated_holder_loses_its_lease_before_the_next_grant, FULL),
    TEST(each_kind_of_operation_can_be_cancelled, FULL),
    TEST(a_cancelled_acquire_holds_nothing, FULL),
    TEST(a_cancelled_claim_holds_nothing, FULL),
    TEST(a_duplicate_reports_its_cancelled_original, FULL),
    TEST(a_request_has_one_response, FULL),
    TEST(a_late_response_is_cancelled, FULL),
    TEST(tracked_keys_move_to_a_member_that_joins, FULL),
    TEST(a_tail_and_a_watch_resume_after_an_outage, FULL),
    TEST(a_range_spans_pages, FULL),
    TEST(a_halt_ends_every_operation, FULL),
    TEST(a_refusal_names_the_call_and_the_cause, FULL),
    TEST(bad_inputs_change_nothing, FULL),
    TEST(bad_options_are_named, FULL),
    TEST(shorter_structs_are_refused, 0),
    TEST(features_need_their_flag, 0),
};

int main(int argc, char **argv) {
  bool has_run = false;
  for (size_t k = 0; k < COUNT(TESTS); k++) {
    if (argc > 1 && !equal(argv[1], TESTS[k].name)) continue;
    puts(TESTS[k].name);
    open_cluster(TESTS[k].flags);
    TESTS[k].run();
    close_cluster();
    has_run = true;
  }
  CHECK(has_run);
  return 0;
}
