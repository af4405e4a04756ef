/* Nodes, membership and the ring: a part of conform.c. */

enum { MEMBERS_MAX = 16 };

static uint64_t own_id(node_t *on) {
  const libring_result_t *members = run(on, libring_op_members());
  CHECK(members);
  return members->member_id;
}

/* Returns the node's event with this index, counted from its opening. Waits for it if necessary. */
static const libring_event_t *event_at(node_t *on, size_t index) {
  CHECK(index < EVENTS_MAX);
  while (on->event_count <= index)
    CHECK_STATUS(runner->next(named(on, "events", ""), &on->events[on->event_count++]), RING_OK);
  return on->events[index]->event;
}

static void await_event(node_t *on, uint32_t kind) {
  for (size_t k = 0; event_at(on, k)->kind != kind; k++) continue;
}

static void call_open(node_t *on) {
  ring_bytes_t join[PAIRS_MAX];
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = (has("client") ? RING_CLIENT : 0) | (has("hold") ? RING_HOLD : 0);
  options.name = bytes("name");
  options.data_dir = bytes("data");
  options.listen = bytes("listen");
  options.join = join;
  FOR_EACH_PAIR(pair, "join") join[options.n_join++] = pair->parts[0];
  copy_name(on->name, text("on"));
  if (runner->open(on, &options) != RING_OK) {
    fprintf(stderr, "%s\n", last_error.text);
    exit(1);
  }
  keep_named(on, "events", "", runner->events(on));
  put_number("id", own_id(on));
}

static void call_close(node_t *on) { runner->close(on); }

static void call_whoami(node_t *on) { put_number("id", own_id(on)); }

static int by_member_name(const void *a, const void *b) {
  return strcmp(((const libring_member_t *)a)->name, ((const libring_member_t *)b)->name);
}

static void call_members(node_t *on) {
  libring_member_t sorted[MEMBERS_MAX];
  const libring_result_t *members = run(on, libring_op_members());
  if (!members) return;
  CHECK(members->item_count <= MEMBERS_MAX);
  for (size_t k = 0; k < members->item_count; k++) {
    sorted[k] = *members->items[k]->member;
    if (!sorted[k].name) sorted[k].name = "";
  }
  qsort(sorted, members->item_count, sizeof *sorted, by_member_name);
  for (size_t k = 0; k < members->item_count; k++)
    put_format(" member=%s,%s", sorted[k].name, sorted[k].state);
}

static void call_status(node_t *on) {
  const libring_result_t *status = run(on, libring_op_status(number("member")));
  if (status) put_number("id", status->member_id);
}

static void call_metrics(node_t *on) {
  const libring_result_t *metrics = run(on, libring_op_metrics());
  if (!metrics) return;
  const char *newline = strstr(metrics->value, "\nring_");
  CHECK(newline);
  put_bytes("metric", newline + 1, strcspn(newline + 1, " {"));
}

static void call_event(node_t *on) {
  await_event(on, has_value("kind", "steal") ? RING_EV_STEAL : RING_EV_STATE);
}

static void call_join(node_t *on) { run(on, libring_op_join(text("address"))); }

static void call_leave(node_t *on) {
  if (run(on, libring_op_leave(0))) await_event(on, RING_EV_LEFT);
}

static void call_tell_to_leave(node_t *on) { run(on, libring_op_leave(number("member"))); }

static void call_replication(node_t *on) { report_count(on, "replicas", libring_op_replication()); }

static void call_set_replication(node_t *on) {
  run(on, libring_op_set_replication((uint32_t)number("replicas")));
}

static void call_finalize_upgrade(node_t *on) {
  run(on, libring_op_finalize_upgrade((uint32_t)number("format")));
}

static void call_wait_until_ready(node_t *on) {
  libring_op_t *op = libring_op_wait_until_ready();
  int_option(op, LIBRING_TIMEOUT_MS, "wait_ms");
  run(on, op);
}

static void call_verdict(node_t *on) {
  static const char *const levels[] = {"", "healthy", "at risk", "not working"};
  libring_op_t *op = libring_op_verdict();
  int_option(op, LIBRING_TIMEOUT_MS, "wait_ms");
  const libring_result_t *result = run(on, op);
  if (!result) return;
  const char *level = levels[result->verdict->level];
  put_bytes("level", level, strlen(level));
  put_number("problems", result->verdict->problem_count);
}

/* ---- The ring. ---- */

static const libring_result_t *owners_of(node_t *on, ring_bytes_t key, uint64_t count) {
  const libring_result_t *owners = run(on, libring_op_owners(key, (uint32_t)count));
  CHECK(owners);
  return owners;
}

/* Whether the node has this position in the key's preference order. */
static bool has_place(node_t *on, ring_bytes_t key, uint64_t place) {
  const libring_result_t *owners = owners_of(on, key, place + 1);
  return place < owners->item_count && owners->items[place]->member_id == own_id(on);
}

static void call_slot(node_t *on) {
  (void)on;
  put_number("slot", ring_slot(bytes("key")));
}

static void call_owner(node_t *on) { put_number("id", owners_of(on, bytes("key"), 1)->member_id); }

static void call_owners(node_t *on) {
  const libring_result_t *owners = owners_of(on, bytes("key"), number("count"));
  for (size_t k = 0; k < owners->item_count; k++) put_number("id", owners->items[k]->member_id);
}

static bool is_skipped(uint64_t member_id) {
  FOR_EACH_PAIR(pair, "skip") {
    if (strtoull(part_text(pair, 0), NULL, 10) == member_id) return true;
  }
  return false;
}

static void call_next(node_t *on) {
  const libring_result_t *owners = owners_of(on, bytes("key"), MEMBERS_MAX);
  size_t place = 1;
  while (place < owners->item_count && is_skipped(owners->items[place]->member_id)) place++;
  if (place < owners->item_count) put_number("id", owners->items[place]->member_id);
}

static void call_is_mine(node_t *on) { put_flag("mine", has_place(on, bytes("key"), 0)); }

static void call_find(node_t *on) {
  char key[NAME_BYTES];
  for (unsigned k = 0;; k++) {
    snprintf(key, sizeof key, "k%u", k);
    if (has_place(on, ring_text(key), number("place"))) break;
    free_call_results();
  }
  put_text("key", key);
}

static void call_track(node_t *on) {
  libring_op_t *op = libring_op_track(bytes("key"));
  libring_set_int(op, LIBRING_WITH_SUCCESSOR, 1);
  running_t *moves = keep_named(on, "track", text("key"), start(on, op, NULL));
  const libring_result_t *successor = moves ? next(moves) : NULL;
  if (successor) put_number("next", successor->member_id);
}

static void call_replica(node_t *on) {
  running_t *moves = start(on, libring_op_replica(bytes("key")), NULL);
  keep_named(on, "replica", text("key"), moves);
  /* No result confirms the start, so the driver waits only where it expects a refusal. */
  if (moves && has_place(on, bytes("key"), 0)) next(moves);
}

/* Waits until the key has moved, and returns its new owner. */
static uint64_t await_move(node_t *on, const char *kind) {
  const libring_result_t *result;
  do {
    result = next(named(on, kind, text("key")));
    CHECK(result);
  } while (!result->moved);
  finish_named(on, kind, text("key"));
  return result->member_id;
}

static void call_tracked(node_t *on) { put_number("owner", await_move(on, "track")); }

static void call_replicated(node_t *on) { await_move(on, "replica"); }

static const call_t CLUSTER_CALLS[] = {
    {"open", "libring_open", call_open},
    {"close", "libring_close", call_close},
    {"whoami", "libring_op_members", call_whoami},
    {"members", "libring_op_members", call_members},
    {"status", "libring_op_status", call_status},
    {"metrics", "libring_op_metrics", call_metrics},
    {"event", "libring_op_events", call_event},
    {"join", "libring_op_join", call_join},
    {"leave", "libring_op_leave", call_leave},
    {"tell_to_leave", "libring_op_leave", call_tell_to_leave},
    {"replication", "libring_op_replication", call_replication},
    {"set_replication", "libring_op_set_replication", call_set_replication},
    {"finalize_upgrade", "libring_op_finalize_upgrade", call_finalize_upgrade},
    {"wait_until_ready", "libring_op_wait_until_ready", call_wait_until_ready},
    {"verdict", "libring_op_verdict", call_verdict},
    {"slot", "ring_slot", call_slot},
    {"owner", "libring_op_owners", call_owner},
    {"owners", "libring_op_owners", call_owners},
    {"next", "libring_op_owners", call_next},
    {"is_mine", "libring_op_owners", call_is_mine},
    {"find", NULL, call_find},
    {"track", "libring_op_track", call_track},
    {"tracked", NULL, call_tracked},
    {"replica", "libring_op_replica", call_replica},
    {"replicated", NULL, call_replicated},
    {NULL, NULL, NULL},
};
