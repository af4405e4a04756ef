/* Transactions: a part of conform.c.
 *
 * The call `txn_commit` must report a stale read, which libring_transact() would retry. The driver
 * therefore reads outside the transaction, and adds each read as a condition. */

static step_t txn_steps[PAIRS_MAX];
static size_t txn_step_count;

static void add_step_at(libring_op_t *op, const char *partition, ring_bytes_t key) {
  CHECK(txn_step_count < COUNT(txn_steps) && key.len <= TEXT_MAX);
  step_t *step = &txn_steps[txn_step_count++];
  *step = (step_t){.op = op, .key_len = key.len};
  copy_name(step->partition, partition);
  memcpy(step->key, key.ptr, key.len);
}

static void call_transaction(node_t *on) {
  (void)on;
  while (txn_step_count > 0) libring_op_free(txn_steps[--txn_step_count].op);
}

static void call_txn_get(node_t *on) {
  const char *partition = text("in");
  ring_bytes_t key = bytes("key");
  const libring_result_t *found = run_allowing(on, libring_op_get(partition, key), RING_NOT_FOUND);
  if (found) put_bytes("value", found->value, found->value_len);
  add_step_at(libring_op_expect(partition, key, found ? found->revision : 0), partition, key);
}

static void call_txn_scan(node_t *on) {
  running_t *scan = start(on, with_range(libring_op_scan(text("in"))), NULL);
  if (!scan) return;
  uint32_t count = 0;
  uint64_t newest = 0;
  for (const libring_result_t *item; (item = next(scan)); count++) {
    put_bytes("item", item->key, item->key_len);
    put_part(item->value, item->value_len);
    if (item->revision > newest) newest = item->revision;
  }
  runner->free(scan);
  libring_op_t *op = with_range(libring_op_expect_range(text("in"), count, newest));
  add_step_at(op, text("in"), bytes(has("prefix") ? "prefix" : "from"));
}

static libring_op_t *new_step(void) {
  if (is_call("txn_put")) return new_put();
  if (is_call("txn_delete")) return libring_op_delete(text("in"), bytes("key"));
  if (is_call("txn_expire") || is_call("txn_persist")) return new_expire();
  if (is_call("txn_increment")) return new_increment();
  if (is_call("txn_append")) return new_record(text("topic"), bytes("body"));
  if (is_call("txn_add")) return new_job();
  if (is_call("txn_ack")) return libring_op_ack(text("token"));
  CHECK(is_call("txn_expect"));
  if (has("expect")) return libring_op_expect_value(text("in"), bytes("key"), bytes("expect"));
  return libring_op_expect(text("in"), bytes("key"), number("revision"));
}

static void call_step(node_t *on) {
  (void)on;
  add_step_at(new_step(), text("in"), bytes("key"));
}

static void call_lease_step(node_t *on) {
  const libring_lease_t *lease = named_lease(on);
  libring_op_t *op =
      is_call("txn_release") ? libring_op_release(lease) : libring_op_expect_held(lease);
  add_step_at(op, lease->name, libring_bytes(lease->holder, lease->holder_len));
}

static void call_holder_step(node_t *on) {
  (void)on;
  const char *name = text("name");
  ring_bytes_t holder = bytes("holder");
  uint64_t token = number("token");
  libring_op_t *op = is_call("txn_release_as") ? libring_op_release_as(name, holder, token)
                                               : libring_op_expect_held_as(name, holder, token);
  add_step_at(op, name, holder);
}

static void call_txn_commit(node_t *on) {
  size_t count = txn_step_count;
  size_t failed;
  txn_step_count = 0;
  ring_status_t status = runner->commit(on, txn_steps, count, &failed);
  if (succeeded(status) || status != RING_CONFLICT) return;
  CHECK(failed < count);
  const step_t *step = &txn_steps[failed];
  put_text("in", step->partition);
  put_bytes("key", step->key, step->key_len);
}

static size_t move_key(ring_bytes_t value, libring_op_t **steps) {
  strcpy(response, "ok"); /* an earlier attempt may have added its value */
  put_bytes("value", value.ptr, value.len);
  steps[0] = libring_op_delete(text("in"), bytes("key"));
  steps[1] = libring_op_put(text("to"), bytes("key"), value);
  return 2;
}

static void call_transact(node_t *on) {
  succeeded(runner->transact(on, text("in"), bytes("key"), move_key));
}

static const call_t TRANSACTION_CALLS[] = {
    {"transact", "libring_transact", call_transact},
    {"transaction", "libring_op_atomic", call_transaction},
    {"txn_get", "libring_op_get", call_txn_get},
    {"txn_scan", "libring_op_scan", call_txn_scan},
    {"txn_put", "libring_op_put", call_step},
    {"txn_delete", "libring_op_delete", call_step},
    {"txn_expire", "libring_op_expire", call_step},
    {"txn_persist", "libring_op_persist", call_step},
    {"txn_expect", "libring_op_expect", call_step},
    {"txn_increment", "libring_op_increment", call_step},
    {"txn_append", "libring_op_topic_commit", call_step},
    {"txn_add", "libring_op_job_add", call_step},
    {"txn_ack", "libring_op_ack", call_step},
    {"txn_release", "libring_op_release", call_lease_step},
    {"txn_expect_held", "libring_op_expect_held", call_lease_step},
    {"txn_release_as", "libring_op_release_as", call_holder_step},
    {"txn_expect_held_as", "libring_op_expect_held_as", call_holder_step},
    {"txn_commit", "libring_op_atomic", call_txn_commit},
    {NULL, NULL, NULL},
};
