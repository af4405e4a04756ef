/* Semaphores, locks and elections: a part of conform.c. */

/* A lease with its name in the suite. It is kept after its release, for calls that must fail. */
typedef struct {
  node_t *on;
  char name[NAME_BYTES];
  libring_result_t *result;
} named_lease_t;

static named_lease_t leases[RESULTS_MAX];
static size_t lease_count;

/* Returns the node's latest lease with the name in `as`. */
static const libring_lease_t *named_lease(node_t *on) {
  for (size_t k = lease_count; k-- > 0;)
    if (leases[k].on == on && has_value("as", leases[k].name)) return leases[k].result->lease;
  fprintf(stderr, "no such lease: %s\n", text("as"));
  exit(1);
}

static void free_leases(void) {
  while (lease_count > 0) libring_result_free(leases[--lease_count].result);
}

static libring_op_t *with_lease_options(libring_op_t *op) {
  int_option(op, LIBRING_PERMITS, "permits");
  int_option(op, LIBRING_TTL_MS, "lease_ms");
  int_option(op, LIBRING_WAIT_MS, "wait_ms");
  if (has("try")) libring_set_int(op, LIBRING_WAIT_MS, 0);
  return op;
}

/* Acquires a lease, and keeps it under the name in `as`. */
static void hold(node_t *on, libring_op_t *op) {
  CHECK(lease_count < COUNT(leases));
  named_lease_t *entry = &leases[lease_count];
  if (!succeeded(runner->call(on, with_lease_options(op), &entry->result))) return;
  CHECK(runner->holds(on, entry->result->lease));
  entry->on = on;
  copy_name(entry->name, text("as"));
  lease_count++;
  put_number("token", entry->result->lease->token);
}

static void call_create(node_t *on) {
  run(on, libring_op_semaphore_create(text("name"), (uint32_t)number("permits")));
}

static void call_resize(node_t *on) {
  libring_op_t *op = libring_op_semaphore_resize(text("name"), (uint32_t)number("to"));
  int_option(op, LIBRING_PERMITS, "permits");
  report_count(on, "previous", op);
}

static void call_destroy(node_t *on) { run(on, libring_op_semaphore_destroy(text("name"))); }

static void call_acquire(node_t *on) { hold(on, libring_op_acquire(text("name"))); }

static void call_lock(node_t *on) {
  hold(on, has("shared") ? libring_op_lock_shared(text("name")) : libring_op_lock(text("name")));
}

static void call_elect(node_t *on) { hold(on, libring_op_elect(text("name"), bytes("value"))); }

static void call_release(node_t *on) {
  const libring_lease_t *lease = named_lease(on);
  if (run(on, libring_op_release(lease))) CHECK(!runner->holds(on, lease));
}

static void call_holder(node_t *on) {
  const libring_lease_t *lease = named_lease(on);
  put_bytes("holder", lease->holder, lease->holder_len);
}

static bool reports_loss(const libring_event_t *event, const libring_lease_t *lease) {
  return event->kind == RING_EV_LEASE_LOST && event->lease->token == lease->token &&
         equal(event->lease->name, lease->name);
}

static void call_lost(node_t *on) {
  const libring_lease_t *lease = named_lease(on);
  for (size_t k = 0; !reports_loss(event_at(on, k), lease); k++) continue;
  CHECK(!runner->holds(on, lease));
}

/* The C API takes no closure, so the driver performs the steps itself. */
static void call_run(node_t *on) {
  const libring_result_t *permit = run(on, with_lease_options(libring_op_acquire(text("name"))));
  if (permit && run(on, libring_op_release(permit->lease))) put_text("body", "done");
}

static void report_token(node_t *on, libring_op_t *op) {
  const libring_result_t *result = run(on, op);
  if (result) put_number("token", result->lease->token);
}

static void call_acquire_as(node_t *on) {
  libring_op_t *op = with_lease_options(libring_op_acquire(text("name")));
  bytes_option(op, LIBRING_HOLDER, "holder");
  libring_set_int(op, LIBRING_MANUAL_RENEWAL, 1);
  report_token(on, op);
}

static void call_renew(node_t *on) {
  report_token(on, libring_op_renew_as(text("name"), bytes("holder"), number("token")));
}

static void call_release_as(node_t *on) {
  libring_op_t *op = libring_op_release_as(text("name"), bytes("holder"), number("token"));
  bool is_released = run_allowing(on, op, RING_NOT_HELD) != NULL;
  if (is_released || last_error.code == RING_NOT_HELD) put_flag("released", is_released);
}

static void call_observe(node_t *on) {
  const char *name = text("name");
  if (!find_named(on, "observer", name))
    keep_named(on, "observer", name, start(on, libring_op_observe(name), NULL));
  const libring_result_t *leader = next(named(on, "observer", name));
  CHECK(leader);
  if (leader->token) put_bytes("leader", leader->value, leader->value_len);
}

static void call_holders(node_t *on) {
  const libring_result_t *holders = run(on, libring_op_holders(text("name")));
  if (!holders) return;
  put_json(" permits=", holders->json, "permits");
  put_number("active", holders->count);
  put_json(" waiting=", holders->json, "waiting");
}

static void call_contended(node_t *on) {
  const libring_result_t *list = run(on, libring_op_contended());
  if (list) put_json_of_each(" name=", list->json, "name");
}

static const call_t SEMAPHORE_CALLS[] = {
    {"create", "libring_op_semaphore_create", call_create},
    {"resize", "libring_op_semaphore_resize", call_resize},
    {"destroy", "libring_op_semaphore_destroy", call_destroy},
    {"acquire", "libring_op_acquire", call_acquire},
    {"lock", "libring_op_lock", call_lock},
    {"elect", "libring_op_elect", call_elect},
    {"release", "libring_op_release", call_release},
    {"holder", "lease->holder", call_holder},
    {"lost", "RING_EV_LEASE_LOST", call_lost},
    {"run", "libring_op_acquire", call_run},
    {"acquire_as", "LIBRING_MANUAL_RENEWAL", call_acquire_as},
    {"renew", "libring_op_renew_as", call_renew},
    {"release_as", "libring_op_release_as", call_release_as},
    {"observe", "libring_op_observe", call_observe},
    {"holders", "libring_op_holders", call_holders},
    {"contended", "libring_op_contended", call_contended},
    {NULL, NULL, NULL},
};
