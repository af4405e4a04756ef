/* Sans-IO members in virtual time, and a record of their operations: a part of sans_calls.c.
 *
 * Each message and sync takes 1 ms. Every test checks here that an accepted operation has exactly
 * one DONE, that no event follows it, and that a refused operation has none. */

#define MS 1000000ULL
#define START_NS (400ULL * 24 * 3600 * SECONDS)
#define START_WALL_MS 1800000000000ULL

enum { MEMBERS_MAX = 4, LINKS_MAX = 256, INPUTS_MAX = 4096, OPS_MAX = 1024, RESULTS_MAX = 512 };

enum { FULL = RING_CORE_DURABLE | RING_CORE_EXTENDED };

/* Members with the flags FULL gossip. The last digit is the member's index. */
static const char *const GOSSIP[] = {
    "192.0.2.1:10", "192.0.2.1:11", "192.0.2.1:12", "192.0.2.1:13"};

/* Member k has the name and the address "mk". */
typedef struct {
  ring_core_t *core;
  bool is_isolated, may_halt, has_halted;
  libring_result_t *events[RESULTS_MAX];
  size_t event_count;
} member_t;

/* An operation, whose tag is its index plus 1. */
typedef struct {
  member_t *on;
  ring_id_t id;
  libring_result_t *results[RESULTS_MAX];
  size_t count;
  bool has_ended;
  ring_event_t done, gone; /* without their data */
  ring_error_t end;
} op_t;

/* A connection, whose number at both ends is its index. */
typedef struct {
  member_t *ends[2];
  bool is_up;
} link_t;

typedef struct {
  uint64_t at;
  member_t *to;
  ring_input_t input;
} queued_t;

static uint64_t now;
static member_t members[MEMBERS_MAX];
static op_t *ops[OPS_MAX];
static size_t op_count;
static link_t links[LINKS_MAX];
static uint64_t last_link;
static queued_t inputs[INPUTS_MAX];
static size_t inputs_queued, inputs_passed;

static ring_status_t pass(member_t *to, ring_input_t input) {
  input.size = sizeof input;
  return ring_core_input(to->core, now, &input);
}

static void enqueue(member_t *to, uint32_t kind, uint64_t peer, uint64_t token, ring_bytes_t data) {
  CHECK(inputs_queued - inputs_passed < INPUTS_MAX);
  if (data.len) data.ptr = memcpy(malloc(data.len), data.ptr, data.len);
  ring_input_t input = {.kind = kind, .peer = peer, .token = token, .data = data};
  inputs[inputs_queued++ % INPUTS_MAX] = (queued_t){now + MS, to, input};
}

static void break_link(uint64_t peer) {
  if (!links[peer].is_up) return;
  links[peer].is_up = false;
  for (int k = 0; k < 2; k++) enqueue(links[peer].ends[k], RING_IN_DISCONNECTED, peer, 0, none());
}

static void isolate(member_t *member) {
  member->is_isolated = true;
  for (uint64_t peer = 1; peer <= last_link; peer++)
    if (links[peer].ends[0] == member || links[peer].ends[1] == member) break_link(peer);
}

static void heal(member_t *member) { member->is_isolated = false; }

static void dial(member_t *from, const ring_effect_t *effect) {
  CHECK(effect->data.len == 2 && effect->data.ptr[0] == 'm');
  member_t *to = &members[effect->data.ptr[1] - '0'];
  if (!to->core || to->is_isolated || from->is_isolated) {
    enqueue(from, RING_IN_CONNECT_FAILED, 0, effect->token, none());
    return;
  }
  CHECK(++last_link < LINKS_MAX);
  links[last_link] = (link_t){{from, to}, true};
  enqueue(from, RING_IN_CONNECTED, last_link, effect->token, none());
  enqueue(to, RING_IN_CONNECTED, last_link, 0, none());
}

static void send_bytes(member_t *from, const ring_effect_t *effect) {
  const link_t *link = &links[effect->peer];
  member_t *to = link->ends[link->ends[0] == from];
  if (link->is_up) enqueue(to, RING_IN_BYTES, effect->peer, 0, effect->data);
}

static void send_datagram(member_t *from, const ring_effect_t *effect) {
  size_t split = (size_t)effect->token;
  member_t *to = &members[effect->data.ptr[split - 1] - '0'];
  if (from->is_isolated || to->is_isolated) return;
  ring_bytes_t payload = {effect->data.ptr + split, effect->data.len - split};
  datagram_t datagram;
  ring_input_t input = datagram_from(GOSSIP[from - members], payload, &datagram);
  enqueue(to, input.kind, 0, input.token, input.data);
}

static void on_event(member_t *member, const ring_event_t *event) {
  libring_result_t *result;
  ring_error_t err;
  ring_status_t status = libring_core_result(member->core, &result, &err);
  CHECK(err.code == status && (status == RING_OK) == (result != NULL));
  if (event->tag == 0) {
    CHECK(result && result->event->kind == event->kind && event->kind != RING_EV_DONE);
    CHECK(member->event_count < RESULTS_MAX);
    member->events[member->event_count++] = result;
    return;
  }
  CHECK(event->tag <= op_count);
  op_t *op = ops[event->tag - 1];
  CHECK(op->on == member && !op->has_ended && op->count < RESULTS_MAX);
  if (result) op->results[op->count++] = result;
  if (event->kind == RING_EV_GONE) op->gone = *event;
  if (event->kind != RING_EV_DONE) return;
  CHECK(event->id == op->id);
  op->has_ended = true;
  op->done = *event;
  op->end = err;
}

/* Carries out one effect. Returns false if there is none. */
static bool carry_out(member_t *member) {
  ring_effect_t effect;
  CHECK_STATUS(ring_core_next(member->core, &effect), RING_OK);
  if (effect.kind == RING_FX_CONNECT) dial(member, &effect);
  if (effect.kind == RING_FX_SEND) send_bytes(member, &effect);
  if (effect.kind == RING_FX_DATAGRAM) send_datagram(member, &effect);
  if (effect.kind == RING_FX_DISCONNECT) break_link(effect.peer);
  if (effect.kind == RING_FX_SYNC) enqueue(member, RING_IN_SYNCED, 0, effect.token, none());
  if (effect.kind == RING_FX_STORE) enqueue(member, RING_IN_STORED, 0, effect.token, none());
  if (effect.kind == RING_FX_EVENT) on_event(member, &effect.event);
  if (effect.kind == RING_FX_HALT) {
    CHECK(member->may_halt && !member->has_halted && effect.data.len > 0);
    /* A host frees the member now, so it would miss a later DONE. */
    for (size_t k = 0; k < op_count; k++) CHECK(ops[k]->on != member || ops[k]->has_ended);
    member->has_halted = true;
    isolate(member);
  }
  return effect.kind != RING_FX_NONE;
}

/* Carries out all effects. If there are none, advances to the next input, or else to `limit`. */
static void step(uint64_t limit) {
  bool has_acted = false;
  member_t *woken = NULL;
  for (member_t *member = members; member < members + MEMBERS_MAX; member++) {
    if (!member->core) continue;
    while (carry_out(member)) has_acted = true;
    int64_t deadline = ring_core_deadline(member->core);
    if (deadline < 0 || (uint64_t)deadline > limit) continue;
    limit = (uint64_t)deadline;
    woken = member;
  }
  if (has_acted) return;
  const queued_t *first = &inputs[inputs_passed % INPUTS_MAX];
  bool is_due = inputs_passed < inputs_queued && first->at <= limit;
  if (is_due) limit = first->at;
  if (limit > now) now = limit;
  if (is_due) {
    bool is_running = first->to->core && !first->to->has_halted;
    if (is_running) CHECK_STATUS(pass(first->to, first->input), RING_OK);
    free((void *)first->input.data.ptr);
    inputs_passed++;
  } else if (woken) {
    CHECK_STATUS(pass(woken, (ring_input_t){.kind = RING_IN_WAKEUP}), RING_OK);
  }
}

static void run_for(uint64_t duration_ns) {
  for (uint64_t end = now + duration_ns; now < end;) step(end);
}

#define RUN_UNTIL(condition) \
  for (uint64_t limit_ = now + WAIT_MS * MS; !(condition); step(limit_)) CHECK(now < limit_)

/* ---- Operations. ---- */

#define SUBMIT(on, op) submit_at(__FILE__, __LINE__, on, op, RING_OK, "")
/* Checks that a submission fails with `status`, and with a message that contains `part`. */
#define REFUSED(on, op, status, part) submit_at(__FILE__, __LINE__, on, op, status, part)
/* Waits for the end of an op_t, and returns its first result, which lasts as long as the test. */
#define AWAIT(op, status) await_at(__FILE__, __LINE__, op, status)
#define SUCCEEDS(on, op) AWAIT(SUBMIT(on, op), RING_OK)

static op_t *submit_at(const char *file, int line, member_t *on, libring_op_t *typed,
                       ring_status_t expected, const char *part) {
  op_t *op = calloc(1, sizeof *op);
  CHECK(op && op_count < OPS_MAX);
  ops[op_count++] = op;
  op->on = on;
  ring_status_t status = libring_core_submit(on->core, now, typed, op_count, &op->id, &op->end);
  check_error_at(file, line, status, &op->end, expected, part);
  op->has_ended = status != RING_OK;
  return op;
}

static const libring_result_t *await_at(const char *file, int line, op_t *op,
                                        ring_status_t expected) {
  for (uint64_t limit = now + WAIT_MS * MS; !op->has_ended && now < limit;) step(limit);
  if (!op->has_ended) op->end = (ring_error_t){.code = RING_AGAIN, .text = "it has not ended"};
  check_error_at(file, line, op->end.code, &op->end, expected, "");
  return op->results[0];
}

static op_t *cancel(op_t *op) {
  CHECK_STATUS(ring_core_cancel(op->on->core, now, op->id), RING_OK);
  return op;
}

/* The member's latest event of this kind, or NULL. */
static const libring_event_t *last_event(const member_t *member, uint32_t kind) {
  for (size_t k = member->event_count; k-- > 0;)
    if (member->events[k]->event->kind == kind) return member->events[k]->event;
  return NULL;
}

/* ---- The start and the end of a test. ---- */

static ring_core_options_t core_options(uint32_t flags) {
  ring_core_options_t options = {.size = sizeof options, .flags = flags, .now_ns = now};
  options.shards = 2;
  return options;
}

static void open_core(member_t *member, ring_core_options_t options) {
  static uint64_t last_seed;
  char name[] = {'m', (char)('0' + (member - members)), 0};
  options.name = ring_text(name);
  if (options.flags == FULL) options.gossip = ring_text(GOSSIP[member - members]);
  options.seed = ++last_seed;
  ring_error_t err = {.size = sizeof err};
  ring_status_t status = ring_core_open(&options, &member->core, &err);
  check_error_at(__FILE__, __LINE__, status, &err, RING_OK, "");
  ring_input_t wall = {.kind = RING_IN_WALL_CLOCK, .token = START_WALL_MS + (now - START_NS) / MS};
  CHECK_STATUS(pass(member, wall), RING_OK);
}

static void free_member(member_t *member) {
  ring_core_free(member->core);
  for (size_t k = 0; k < member->event_count; k++) libring_result_free(member->events[k]);
  memset(member, 0, sizeof *member);
}

static void crash(member_t *member) {
  isolate(member);
  free_member(member);
  run_for(10 * MS); /* discards its inputs */
}

/* Starts m0, m1 and m2. */
static void open_cluster(uint32_t flags) {
  ring_bytes_t listed[] = {ring_text("m0=m0"), ring_text("m1=m1"), ring_text("m2=m2")};
  now = START_NS;
  ring_core_options_t options = core_options(flags);
  options.members = listed;
  options.n_members = COUNT(listed);
  for (size_t k = 0; k < COUNT(listed); k++) open_core(&members[k], options);
  for (size_t k = 0; k < COUNT(listed); k++) SUCCEEDS(&members[k], put("ready", "yes"));
  run_for(3 * SECONDS);
}

/* Frees the results after their members, which they may outlive. */
static void close_cluster(void) {
  run_for(SECONDS);
  for (size_t k = 0; k < MEMBERS_MAX; k++) free_member(&members[k]);
  while (op_count > 0) {
    op_t *op = ops[--op_count];
    CHECK(op->has_ended);
    for (size_t k = 0; k < op->count; k++) libring_result_free(op->results[k]);
    free(op);
  }
  while (inputs_passed < inputs_queued)
    free((void *)inputs[inputs_passed++ % INPUTS_MAX].input.data.ptr);
  last_link = 0;
}
