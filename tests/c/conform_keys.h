/* Partitions and their keys: a part of conform.c. */

static libring_op_t *with_expiry(libring_op_t *op) {
  int_option(op, LIBRING_TTL_MS, "ttl_ms");
  int_option(op, LIBRING_EXPIRES_AT_MS, "at_ms");
  int_option(op, LIBRING_EPHEMERAL, "while_up");
  int_option(op, LIBRING_KEEP_TTL, "keep_ttl");
  int_option(op, LIBRING_MAX_BYTES, "max_bytes");
  return op;
}

static libring_op_t *with_range(libring_op_t *op) {
  bytes_option(op, LIBRING_PREFIX, "prefix");
  bytes_option(op, LIBRING_FROM, "from");
  bytes_option(op, LIBRING_TO, "to");
  return op;
}

static libring_op_t *new_put(void) {
  return with_expiry(libring_op_put(text("in"), bytes("key"), bytes("value")));
}

static libring_op_t *new_increment(void) {
  libring_op_t *op = libring_op_increment(text("in"), bytes("key"), signed_number("by"));
  int_option(op, LIBRING_MIN, "min");
  int_option(op, LIBRING_MAX, "max");
  return with_expiry(op);
}

static void report_revision(node_t *on, libring_op_t *op) {
  const libring_result_t *result = run(on, op);
  if (result) put_number("revision", result->revision);
}

static void call_put(node_t *on) { report_revision(on, new_put()); }

static void call_put_for(node_t *on) {
  libring_op_t *op = new_put();
  int_option(op, LIBRING_TTL_MS, "ms");
  report_revision(on, op);
}

static void call_put_while_up(node_t *on) {
  libring_op_t *op = new_put();
  libring_set_int(op, LIBRING_EPHEMERAL, 1);
  report_revision(on, op);
}

static void call_get(node_t *on) {
  libring_op_t *op = libring_op_get(text("in"), bytes("key"));
  if (is_call("get_local")) libring_set_int(op, LIBRING_LOCAL, 1);
  const libring_result_t *found = run_allowing(on, op, RING_NOT_FOUND);
  if (!found) return;
  put_bytes("value", found->value, found->value_len);
  put_number("revision", found->revision);
}

static void call_delete(node_t *on) {
  report_changed(on, "existed", libring_op_delete(text("in"), bytes("key")));
}

static libring_op_t *new_comparison(const char *partition, ring_bytes_t key) {
  if (has("expect") && has("value"))
    return libring_op_compare_value_and_set(partition, key, bytes("expect"), bytes("value"));
  if (has("expect")) return libring_op_compare_value_and_delete(partition, key, bytes("expect"));
  if (has("value"))
    return libring_op_compare_and_set(partition, key, number("revision"), bytes("value"));
  return libring_op_compare_and_delete(partition, key, number("revision"));
}

/* Runs a conditional write, which fails with `mismatch` if its condition does not hold. */
static void report_swap(node_t *on, libring_op_t *op, ring_status_t mismatch) {
  const libring_result_t *swapped = run_allowing(on, op, mismatch);
  if (!swapped && last_error.code != mismatch) return;
  put_flag("swapped", swapped != NULL);
  put_number("revision", swapped ? swapped->revision : last_error.detail);
}

static void call_compare_and_set(node_t *on) {
  report_swap(on, with_expiry(new_comparison(text("in"), bytes("key"))), RING_CONFLICT);
}

static void call_batch(node_t *on) {
  libring_op_t *changes[PAIRS_MAX];
  size_t count = 0;
  for (const pair_t *pair = pairs; pair < pairs + pair_count; pair++) {
    if (equal(pair->name, "put"))
      changes[count++] = with_expiry(libring_op_put(text("in"), pair->parts[0], pair->parts[1]));
    if (equal(pair->name, "delete"))
      changes[count++] = libring_op_delete(text("in"), pair->parts[0]);
  }
  report_revision(on, libring_op_batch(changes, count));
}

/* Adds the parts that follow a key: its value, if it has one, and its revision. */
static void put_version(const libring_result_t *item) {
  if (item->value) put_part(item->value, item->value_len);
  put_format(",%" PRIu64, item->revision);
}

static void put_scanned(const libring_result_t *item) {
  put_bytes("item", item->key, item->key_len);
  put_version(item);
}

static void call_scan(node_t *on) {
  libring_op_t *op = with_range(libring_op_scan(text("in")));
  int_option(op, LIBRING_LIMIT, "limit");
  int_option(op, LIBRING_REVERSE, "reverse");
  int_option(op, LIBRING_LOCAL, "local");
  if (report_each(on, op, put_scanned)) put_number("revision", last_error.detail);
}

static void call_watch(node_t *on) {
  libring_op_t *op = with_range(libring_op_watch(text("in")));
  int_option(op, LIBRING_AFTER_REVISION, "after");
  libring_set_int(op, LIBRING_REPORT_START, 1);
  running_t *watch = keep_named(on, "watch", text("as"), start(on, op, NULL));
  const libring_result_t *first = watch ? next(watch) : NULL;
  if (!first) return;
  CHECK(first->started);
  put_number("after", first->revision);
}

static void call_watched(node_t *on) {
  for (uint64_t k = 0; k < number("count"); k++) {
    const libring_result_t *change = next(named(on, "watch", text("as")));
    if (!change) return;
    put_bytes(change->deleted ? "removed" : "set", change->key, change->key_len);
    put_version(change);
  }
}

static void call_unwatch(node_t *on) { finish_named(on, "watch", text("as")); }

static void call_info(node_t *on) { report_count(on, "keys", libring_op_info(text("in"))); }

static void call_ttl(node_t *on) {
  libring_op_t *op = libring_op_ttl(text("in"), bytes("key"));
  const libring_result_t *expiry = run_allowing(on, op, RING_NOT_FOUND);
  if (!expiry) return;
  if (expiry->ttl_ms == LIBRING_FOREVER) put_text("ttl", expiry->ephemeral ? "while_up" : "never");
  else put_format(" ttl=%" PRId64, (expiry->ttl_ms + HOUR_MS - 1) / HOUR_MS);
}

static void call_evictable(node_t *on) {
  libring_op_t *op = libring_op_ttl(text("in"), bytes("key"));
  const libring_result_t *expiry = run_allowing(on, op, RING_NOT_FOUND);
  if (expiry) put_flag("evictable", expiry->evictable);
}

static void call_budget(node_t *on) {
  const libring_result_t *info = run(on, libring_op_info(text("in")));
  if (!info) return;
  const char *budget = json_get(info->json, "budget");
  put_json(" max_bytes=", budget, "max_bytes");
  put_json(" bytes=", budget, "bytes");
  put_json(" keys=", budget, "keys");
  put_json(" evictions=", budget, "evictions");
}

static libring_op_t *new_expire(void) {
  if (is_call("persist") || is_call("txn_persist"))
    return libring_op_persist(text("in"), bytes("key"));
  return with_expiry(libring_op_expire(text("in"), bytes("key")));
}

static void call_expire(node_t *on) {
  libring_op_t *op = new_expire();
  int_option(op, LIBRING_IF_REVISION, "revision");
  report_swap(on, op, has("revision") ? RING_CONFLICT : RING_NOT_FOUND);
}

static void call_increment(node_t *on) {
  const libring_result_t *counter = run(on, new_increment());
  if (counter) put_format(" value=%" PRId64, counter->sum);
}

static void call_get_many(node_t *on) {
  ring_bytes_t keys[PAIRS_MAX];
  size_t count = 0;
  FOR_EACH_PAIR(pair, "key") keys[count++] = pair->parts[0];
  const libring_result_t *found = run(on, libring_op_get_many(text("in"), keys, count));
  if (!found) return;
  CHECK(found->item_count == count);
  for (size_t k = 0; k < count; k++) {
    const libring_result_t *item = found->items[k];
    put_bytes(item->value ? "item" : "absent", keys[k].ptr, keys[k].len);
    if (item->value) put_version(item);
  }
}

static void call_delete_range(node_t *on) {
  report_count(on, "deleted", with_range(libring_op_delete_range(text("in"))));
}

static void call_clear(node_t *on) { report_count(on, "deleted", libring_op_clear(text("in"))); }

static int by_text(const void *a, const void *b) {
  return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static void call_partitions(node_t *on) {
  const char *sorted[RESULTS_MAX];
  const libring_result_t *list = run(on, with_range(libring_op_partitions()));
  if (!list) return;
  CHECK(list->item_count <= COUNT(sorted));
  for (size_t k = 0; k < list->item_count; k++) sorted[k] = list->items[k]->name;
  qsort(sorted, list->item_count, sizeof *sorted, by_text);
  for (size_t k = 0; k < list->item_count; k++) put_text("name", sorted[k]);
}

static const call_t KEY_CALLS[] = {
    {"put", "libring_op_put", call_put},
    {"put_for", "LIBRING_TTL_MS", call_put_for},
    {"put_while_up", "LIBRING_EPHEMERAL", call_put_while_up},
    {"get", "libring_op_get", call_get},
    {"get_local", "LIBRING_LOCAL", call_get},
    {"delete", "libring_op_delete", call_delete},
    {"compare_and_set", "libring_op_compare_and_set", call_compare_and_set},
    {"batch", "libring_op_batch", call_batch},
    {"scan", "libring_op_scan", call_scan},
    {"watch", "libring_op_watch", call_watch},
    {"watched", NULL, call_watched},
    {"unwatch", NULL, call_unwatch},
    {"info", "libring_op_info", call_info},
    {"ttl", "libring_op_ttl", call_ttl},
    {"evictable", "result->evictable", call_evictable},
    {"budget", "libring_op_info", call_budget},
    {"expire", "libring_op_expire", call_expire},
    {"persist", "libring_op_persist", call_expire},
    {"increment", "libring_op_increment", call_increment},
    {"get_many", "libring_op_get_many", call_get_many},
    {"delete_range", "libring_op_delete_range", call_delete_range},
    {"clear", "libring_op_clear", call_clear},
    {"partitions", "libring_op_partitions", call_partitions},
    {NULL, NULL, NULL},
};
