/* Transactions: atomicity, leases, invalid steps (a step is one condition or write), and which step
 * is reported on a conflict. If argv[1] is an address, the program is a client of that cluster. */
#include "check.h"

static ring_node_t *node;
static ring_error_t err = {sizeof err, RING_OK, 0, ""};
static size_t failed_step;

static ring_step_t step(uint16_t kind, const char *partition, const char *key, const char *value) {
  ring_step_t made = ring_step(kind, ring_text(partition), ring_text(key));
  made.value = ring_text(value);
  return made;
}

static ring_status_t call(ring_op_t op) {
  ring_event_t done;
  ring_status_t status = ring_call(node, &op, &done, &err);
  failed_step = ring_event_step(&done);
  ring_events_release(&done, 1);
  return status;
}

static ring_op_t transact(const ring_step_t *steps, size_t count) {
  ring_op_t op = ring_op(RING_OP_TRANSACT);
  op.steps = steps;
  op.n_steps = count;
  op.timeout_ns = 60 * SECONDS;
  return op;
}

/* Returns the revision of a key, or 0 if the key does not exist. */
static uint64_t revision_of(const char *partition, const char *key) {
  ring_event_t done;
  ring_op_t op = new_op(RING_OP_GET, 0, key, NULL);
  op.partition = ring_text(partition);
  ring_status_t status = ring_call(node, &op, &done, NULL);
  CHECK(status == RING_OK || status == RING_NOT_FOUND);
  uint64_t revision = ring_event_revision(&done);
  ring_events_release(&done, 1);
  return revision;
}

static void all_or_nothing(void) {
  ring_step_t steps[] = {
      step(RING_STEP_PUT, "checking", "ada", "1"), step(RING_STEP_PUT, "checking", "ada", "70"),
      step(RING_STEP_PUT, "savings", "ada", "30"), step(RING_STEP_EXPECT, "savings", "ada", NULL)};
  CHECK_STATUS(call(transact(NULL, 0)), RING_OK);
  CHECK_STATUS(call(transact(steps, 4)), RING_OK); /* conditions are checked before writes */
  uint64_t revision = revision_of("checking", "ada");
  CHECK_STATUS(call(transact(steps, 4)), RING_CONFLICT);
  CHECK(failed_step == 3 && strstr(err.text, "\"ada\" in \"savings\""));
  CHECK(revision != 0 && revision_of("checking", "ada") == revision);

  steps[0] = step(RING_STEP_EXPECT, "checking", "ada", "70");
  steps[0].flags = RING_IF_VALUE;
  steps[1] = step(RING_STEP_EXPECT_RANGE, "checking", "a", NULL);
  steps[1].flags = RING_PREFIX;
  steps[1].expect = revision;
  steps[2] = step(RING_STEP_DELETE, "savings", "ada", NULL);
  CHECK_STATUS(call(transact(steps, 3)), RING_CONFLICT);
  CHECK(failed_step == 1);
  steps[1].keys = 1;
  CHECK_STATUS(call(transact(steps, 3)), RING_OK);
  CHECK(revision_of("savings", "ada") == 0);
}

static void a_commit_ends_a_lease(void) {
  ring_event_t held;
  ring_op_t op = new_op(RING_OP_ACQUIRE, 0, "me", NULL);
  op.more_flags = RING_EXCLUSIVE;
  op.lease_ns = 600 * SECONDS;
  CHECK_STATUS(ring_call(node, &op, &held, NULL), RING_OK);
  ring_step_t steps[] = {step(RING_STEP_PUT, "savings", "bob", "1"),
                         step(RING_STEP_RELEASE, "test", "me", NULL)};
  steps[1].expect = ring_event_token(&held) + 1;
  ring_events_release(&held, 1);
  CHECK_STATUS(call(transact(steps, 2)), RING_CONFLICT);
  CHECK(failed_step == 1 && ring_lease_left(node, op.key) > 0);
  steps[1].expect--;
  CHECK_STATUS(call(transact(steps, 2)), RING_OK);
  CHECK(ring_lease_left(node, op.key) == 0);
}

static void bad_steps_change_nothing(void) {
  ring_step_t good = step(RING_STEP_PUT, "test", "never", "x");
  ring_step_t bad[] = {good, good, step(RING_STEP_EXPECT_RANGE, "test", "a", "b"),
                       step(RING_STEP_EXPECT_RANGE, "test", "a", "b"), step(0, "test", "k", NULL),
                       step(RING_STEP_PUT, "", "k", NULL), step(RING_STEP_PUT, "\xff", "k", NULL),
                       step(RING_STEP_RELEASE, "test", "no token", NULL)};
  bad[0].flags = RING_PREFIX;
  bad[1].value.ptr = NULL;
  bad[2].flags = RING_PREFIX;
  bad[3].keys = 4097;
  for (size_t k = 0; k < sizeof bad / sizeof *bad; k++) {
    ring_step_t both[] = {good, bad[k]};
    CHECK_STATUS(call(transact(both, 2)), RING_INVALID);
  }
  CHECK(strstr(err.text, "steps[1]"));
  CHECK_STATUS(call(transact(NULL, 1)), RING_INVALID);
  CHECK_STATUS(call(transact(&good, 4097)), RING_INVALID);
  ring_op_t op = transact(&good, 1);
  op.flags = RING_LOCAL;
  CHECK_STATUS(call(op), RING_INVALID);
  CHECK(revision_of("test", "never") == 0);

  /* Other operations have no steps. */
  op = new_op(RING_OP_PUT, 0, "k", "v");
  op.n_steps = 1;
  CHECK_STATUS(call(op), RING_INVALID);
}

/* Drives a sans-IO cluster of one until an operation has ended. */
static ring_status_t drive(ring_core_t *core, uint64_t *now, ring_op_t op) {
  CHECK_STATUS(ring_core_submit(core, *now, &op, NULL), RING_OK);
  for (;;) {
    ring_effect_t fx;
    CHECK_STATUS(ring_core_next(core, &fx), RING_OK);
    if (fx.kind == RING_FX_EVENT && fx.event.kind == RING_EV_DONE) return fx.event.status;
    if (fx.kind != RING_FX_STORE && fx.kind != RING_FX_NONE) continue;
    ring_input_t in = {sizeof in, RING_IN_STORED, 0, fx.token, {NULL, 0}};
    if (fx.kind == RING_FX_NONE) {
      CHECK(ring_core_deadline(core) >= 0);
      *now = (uint64_t)ring_core_deadline(core);
      in.kind = RING_IN_WAKEUP;
    }
    CHECK_STATUS(ring_core_input(core, *now, &in), RING_OK);
  }
}

static void a_sans_io_member_commits(void) {
  ring_core_t *core = NULL;
  ring_core_options_t options = {.size = sizeof options, .shards = 4, .seed = 1};
  uint64_t now = 0;
  CHECK_STATUS(ring_core_open(&options, &core, NULL), RING_OK);
  ring_step_t steps[] = {step(RING_STEP_EXPECT, "checking", "ada", NULL),
                         step(RING_STEP_PUT, "checking", "ada", "70"),
                         step(RING_STEP_PUT, "savings", "ada", "30")};
  CHECK_STATUS(drive(core, &now, transact(steps, 3)), RING_OK);
  CHECK_STATUS(drive(core, &now, transact(steps, 3)), RING_CONFLICT);
  ring_core_free(core);
}

int main(int argc, char **argv) {
  if (argc > 1) {
    ring_bytes_t address = ring_text(argv[1]);
    ring_options_t options;
    ring_options_init(&options, sizeof options);
    options.flags = RING_CLIENT;
    options.join = &address;
    options.n_join = 1;
    CHECK_STATUS(ring_node_open(&options, NULL, &node, NULL), RING_OK);
  } else {
    node = new_node();
  }
  /* The two partitions are in different shards, out of four. */
  CHECK(ring_slot(ring_text("checking")) / 16384 != ring_slot(ring_text("savings")) / 16384);
  all_or_nothing();
  a_commit_ends_a_lease();
  bad_steps_change_nothing();
  close_all(node, new_queue());
  a_sans_io_member_commits();
  CHECK(strcmp(ring_status_name(RING_LOCKED), "RING_LOCKED") == 0);
  return 0;
}
