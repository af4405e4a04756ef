/* libring.h: the results of blocking calls, leases, node events, and calls without a time limit. */
#include "typed_check.h"

static void inputs_are_copied_and_data_is_terminated(ring_node_t *node) {
  char partition[] = "test";
  char value[] = {'a', 0, 'b'};
  libring_op_t *op = libring_op_put(partition, ring_text("binary"), libring_bytes(value, 3));
  partition[0] = value[0] = 'x';
  libring_result_t *written = CALL(node, op);
  CHECK(written->revision > 0 && !written->value && !written->items && !written->json);
  libring_result_t *read = CALL(node, get("binary"));
  CHECK(read->value_len == 3 && memcmp(read->value, "a\0b", 4) == 0);
  CHECK(read->revision == written->revision && read->staleness_ms == 0);
  libring_result_free(read);
  libring_result_free(written);
}

static void an_empty_value_differs_from_a_missing_one(ring_node_t *node) {
  CHECK_STATUS(libring_call(node, put("empty", ""), NULL, NULL), RING_OK);
  ring_bytes_t keys[] = {ring_text("empty"), ring_text("missing")};
  libring_result_t *both = CALL(node, libring_op_get_many("test", keys, COUNT(keys)));
  CHECK(both->item_count == 2);
  CHECK(equal(both->items[0]->value, "") && both->items[0]->revision > 0);
  CHECK(both->items[1]->value == NULL && both->items[1]->revision == 0);
  libring_result_free(both);
}

static void a_conflict_reports_the_revision(ring_node_t *node) {
  libring_result_t *written = CALL(node, put("contended", "first"));
  ring_error_t err;
  libring_op_t *op = libring_op_compare_and_set("test", ring_text("contended"), 0, none());
  CHECK_ERROR(libring_call(node, op, NULL, &err), err, RING_CONFLICT, "");
  CHECK(err.detail == written->revision);
  libring_result_free(written);
}

static void times_are_milliseconds_and_the_last_setting_counts(ring_node_t *node) {
  libring_op_t *op = put("timed", "");
  libring_set_int(op, LIBRING_EPHEMERAL, 1);
  libring_set_int(op, LIBRING_EPHEMERAL, 0);
  libring_set_int(op, LIBRING_TTL_MS, 1);
  libring_set_int(op, LIBRING_TTL_MS, 600000);
  RUN(node, op);
  libring_result_t *expiry = CALL(node, libring_op_ttl("test", ring_text("timed")));
  CHECK(expiry->ttl_ms > 500000 && expiry->ttl_ms < 700000 && !expiry->ephemeral);
  libring_result_free(expiry);

  RUN(node, put("timed", ""));
  expiry = CALL(node, libring_op_ttl("test", ring_text("timed")));
  CHECK(expiry->ttl_ms == LIBRING_FOREVER);
  libring_result_free(expiry);
}

static libring_op_t *expire(const char *key) {
  return with_int(libring_op_expire("test", ring_text(key)), LIBRING_TTL_MS, 600000);
}

static void an_expire_reports_a_missing_key_and_a_changed_one(ring_node_t *node) {
  libring_result_t *written = CALL(node, put("session", "ada"));
  libring_result_t *touched = CALL(node, expire("session"));
  CHECK(touched->revision > written->revision && has_value(node, "session", "ada"));
  ring_error_t err;
  libring_op_t *stale = with_int(expire("session"), LIBRING_IF_REVISION, (int64_t)written->revision);
  CHECK_ERROR(libring_call(node, stale, NULL, &err), err, RING_CONFLICT, "");
  CHECK(err.detail == touched->revision);
  libring_result_free(touched);
  libring_result_free(written);

  FAILS(node, expire("missing"), RING_NOT_FOUND, "no such key");
  FAILS(node, with_int(expire("missing"), LIBRING_IF_REVISION, 1), RING_NOT_FOUND, "no such key");
  FAILS(node, with_int(expire("session"), LIBRING_IF_REVISION, 0), RING_INVALID, "at least 1");
  FAILS(node, libring_op_expire("test", ring_text("session")), RING_INVALID, "LIBRING_TTL_MS");
  libring_op_t *step = with_int(expire("session"), LIBRING_IF_REVISION, 1);
  FAILS(node, libring_op_atomic(&step, 1), RING_INVALID, "LIBRING_IF_REVISION");
}

static libring_op_t *page_of_partitions(void) {
  return with_int(with_text(libring_op_partitions(), LIBRING_PREFIX, "page/"), LIBRING_LIMIT, 2);
}

static void a_cursor_continues_a_list(ring_node_t *node) {
  const char *names[] = {"page/a", "page/b", "page/c"};
  for (size_t i = 0; i < COUNT(names); i++) {
    RUN(node, libring_op_put(names[i], ring_text("key"), none()));
  }
  libring_result_t *first = CALL(node, page_of_partitions());
  CHECK(first->item_count == 2 && first->cursor);
  libring_op_t *op = page_of_partitions();
  libring_set_bytes(op, LIBRING_CURSOR, libring_bytes(first->cursor, first->cursor_len));
  libring_result_t *last = CALL(node, op);
  CHECK(last->item_count == 1 && !last->cursor);
  for (size_t i = 0; i < 2; i++) CHECK(!equal(first->items[i]->name, last->items[0]->name));
  libring_result_free(first);
  libring_result_free(last);
}

static void a_claim_names_its_source(ring_node_t *node) {
  libring_op_t *op = libring_op_topic_commit("orders", ring_text("tea"));
  libring_set_header(op, "trace", ring_text("7"));
  libring_result_t *committed = CALL(node, op);
  libring_result_t *claimed = CALL(node, libring_op_claim("orders", "billing"));
  CHECK(equal(claimed->claim->topic, "orders") && equal(claimed->claim->proc_name, "billing"));
  CHECK(claimed->claim->failures == 0 && claimed->item_count == 1);
  const libring_result_t *item = claimed->items[0];
  CHECK(equal(item->id, committed->id) && equal(item->value, "tea"));
  CHECK(item->header_count == 1 && equal(item->headers[0].name, "trace"));
  RUN(node, libring_op_ack(claimed->claim->token));
  libring_result_free(claimed);
  libring_result_free(committed);
}

static void a_member_is_a_struct(void) {
  ring_pair_t tag = {ring_text("role"), ring_text("cache")};
  ring_options_t options = memory_options();
  options.name = ring_text("solo");
  options.tags = &tag;
  options.n_tags = 1;
  ring_node_t *node;
  CHECK_STATUS(libring_open(&options, &node, NULL), RING_OK);
  libring_result_t *members = CALL(node, libring_op_members());
  libring_close(node);

  CHECK(members->item_count == 1 && !members->json);
  const libring_member_t *member = members->items[0]->member;
  CHECK(member->id == members->member_id && !member->client);
  CHECK(equal(member->name, "solo") && equal(member->state, "alive"));
  CHECK(member->tag_count == 1);
  CHECK(equal(member->tags[0].name, "role") && equal(member->tags[0].value, "cache"));
  libring_result_free(members);
}

static void a_lease_ends_with_its_release_and_not_with_its_result(ring_node_t *node) {
  libring_result_t *first = CALL(node, libring_op_lock("lock"));
  CHECK(equal(first->lease->name, "lock") && first->lease->ttl_ms > 0);
  CHECK(libring_lease_held(node, first->lease));
  RUN(node, libring_op_release(first->lease));
  CHECK(!libring_lease_held(node, first->lease));

  libring_result_t *second = CALL(node, try_lock("lock"));
  CHECK(second->lease->token > first->lease->token);
  FAILS(node, libring_op_renew(first->lease), RING_FENCED, "lock");
  libring_op_t *release = libring_op_release(second->lease);
  libring_result_free(second);
  FAILS(node, try_lock("lock"), RING_TAKEN, "lock");
  RUN(node, release);
  RUN(node, try_lock("lock"));
  libring_result_free(first);
}

static void a_manual_lease_lasts_as_long_as_requested(ring_node_t *node) {
  libring_op_t *op = with_int(libring_op_lock("manual"), LIBRING_MANUAL_RENEWAL, 1);
  libring_result_t *expired = CALL(node, with_int(op, LIBRING_TTL_MS, 500));
  libring_result_t *held =
      CALL(node, with_int(libring_op_lock("manual"), LIBRING_MANUAL_RENEWAL, 1));
  CHECK(!libring_lease_held(node, expired->lease));

  libring_result_t *renewed =
      CALL(node, with_int(libring_op_renew(held->lease), LIBRING_TTL_MS, 600000));
  CHECK(equal(renewed->lease->name, "manual") && renewed->lease->token == held->lease->token);
  CHECK(renewed->lease->ttl_ms > 500000 && renewed->lease->ttl_ms <= 600000);
  CHECK(libring_lease_held(node, held->lease));
  libring_result_free(renewed);
  libring_result_free(held);
  libring_result_free(expired);
}

/* Tokens count per shard, so the first leases of a node include some with equal tokens. */
static void the_leases_of_one_holder_are_distinct(void) {
  ring_node_t *node = open_member();
  libring_result_t *old = CALL(node, with_text(libring_op_lock("a"), LIBRING_HOLDER, "host"));
  RUN(node, libring_op_release(old->lease));
  const char *names[] = {"b", "c", "d", "a"};
  for (size_t i = 0; i < COUNT(names); i++) {
    libring_op_t *op = with_text(libring_op_lock(names[i]), LIBRING_HOLDER, "host");
    libring_result_t *held = CALL(node, op);
    CHECK(!libring_lease_held(node, old->lease));
    op = with_text(libring_op_lock("other"), LIBRING_HOLDER, "host");
    FAILS(node, op, RING_INVALID, "already holds");
    CHECK(libring_call(node, libring_op_release(old->lease), NULL, NULL) != RING_OK);
    CHECK(libring_lease_held(node, held->lease));
    RUN(node, libring_op_release(held->lease));
    libring_result_free(held);
  }
  libring_result_free(old);
  libring_close(node);
}

static libring_result_t *next_of_kind(libring_iter_t *events, uint32_t kind) {
  for (;;) {
    libring_result_t *result = NEXT(events);
    if (result->event->kind == kind) return result;
    libring_result_free(result);
  }
}

static void every_follower_receives_an_event(ring_node_t *node) {
  libring_iter_t *followers[] = {ITERATE(node, libring_op_events()),
                                 ITERATE(node, libring_op_events())};
  RUN(node, libring_op_topic_commit("inbox", none()));
  libring_op_t *op = with_int(libring_op_claim("inbox", "parser"), LIBRING_MAX_RECLAIMS, 1);
  libring_result_t *claimed = CALL(node, with_int(op, LIBRING_DISABLE_ON_FAILURE, 1));
  RUN(node, libring_op_reclaim(claimed->claim->token, "malformed"));
  libring_result_free(claimed);
  op = with_int(libring_op_claim("inbox", "parser"), LIBRING_SKIP_DISABLED, 1);
  FAILS(node, op, RING_NOT_FOUND, "");
  for (size_t i = 0; i < COUNT(followers); i++) {
    libring_result_t *result = next_of_kind(followers[i], RING_EV_PROC_DISABLED);
    CHECK(equal(result->event->name, "parser") && equal(result->event->topic, "inbox"));
    CHECK(result->event->missed == 0 && !result->event->lease);
    libring_result_free(result);
    libring_iter_stop(followers[i]);
    ENDS(followers[i], LIBRING_END);
    libring_iter_free(followers[i]);
  }
  RUN(node, libring_op_proc_destroy("inbox", "parser"));
}

static libring_op_t *forever(libring_op_t *op) {
  return with_int(op, LIBRING_TIMEOUT_MS, LIBRING_FOREVER);
}

static void each_kind_of_call_accepts_forever(ring_node_t *node) {
  libring_op_t *steps[] = {put("one", ""), libring_op_topic_commit("endless", none())};
  RUN(node, forever(put("key", "value")));
  RUN(node, forever(get("key")));
  RUN(node, forever(libring_op_atomic(steps, COUNT(steps))));
  RUN(node, forever(libring_op_clear("other")));
  RUN(node, forever(libring_op_partitions()));
  RUN(node, forever(libring_op_status(0)));
  RUN(node, forever(libring_op_metrics()));
  RUN(node, forever(libring_op_contended()));
  RUN(node, forever(libring_op_topic_commit("endless", none())));
  RUN(node, forever(libring_op_topics()));
  RUN(node, forever(libring_op_wait_for_procs()));
  RUN(node, forever(libring_op_subscribe("endless")));
  RUN(node, forever(libring_op_job_add("queue", none())));
  RUN(node, forever(libring_op_queue_clear("queue")));
  RUN(node, forever(libring_op_queue_wait("queue")));
  RUN(node, with_int(libring_op_queue_configure("queue"), LIBRING_ATTEMPTS, LIBRING_FOREVER));
  RUN(node, with_int(libring_op_lock("endless"), LIBRING_WAIT_MS, LIBRING_FOREVER));
  FAILS(node, forever(libring_op_request(ring_text("key"), "route", none())), RING_NO_HANDLER, "");

  libring_op_t *claim = forever(libring_op_claim("endless", "reader"));
  libring_set_int(claim, LIBRING_WAIT_MS, LIBRING_FOREVER);
  libring_set_int(claim, LIBRING_RECLAIM_TIMEOUT_MS, LIBRING_FOREVER);
  libring_result_t *claimed = CALL(node, claim);
  CHECK(claimed->ttl_ms == LIBRING_FOREVER);
  libring_result_free(claimed);

  libring_op_t *sources[] = {
      libring_op_scan("test"),
      with_int(libring_op_watch("test"), LIBRING_REPORT_START, 1),
      libring_op_observe("election"),
      libring_op_topic_range("endless"),
      with_text(libring_op_topic_tail("endless"), LIBRING_OFFSET, ">"),
  };
  for (size_t i = 0; i < COUNT(sources); i++) {
    libring_iter_t *iter = ITERATE(node, forever(sources[i]));
    libring_result_free(NEXT(iter));
    libring_iter_free(iter);
  }
}

static void *wait_for_lock(void *node) {
  FAILS(node, with_int(libring_op_lock("taken"), LIBRING_WAIT_MS, LIBRING_FOREVER), RING_CANCELLED,
        "taken");
  return NULL;
}

static bool has_waiter(ring_node_t *node) {
  libring_result_t *report = CALL(node, libring_op_holders("taken"));
  bool is_waiting = strstr(report->json, "\"waiting\":1") != NULL;
  libring_result_free(report);
  return is_waiting;
}

static void a_close_ends_the_wait_of_another_thread(void) {
  ring_node_t *node = open_member();
  RUN(node, libring_op_lock("taken"));
  pthread_t waiter = spawn(wait_for_lock, node);
  EVENTUALLY(has_waiter(node));
  libring_close(node);
  join(waiter);
}

int main(void) {
  ring_node_t *node = open_member();
  inputs_are_copied_and_data_is_terminated(node);
  an_empty_value_differs_from_a_missing_one(node);
  a_conflict_reports_the_revision(node);
  times_are_milliseconds_and_the_last_setting_counts(node);
  an_expire_reports_a_missing_key_and_a_changed_one(node);
  a_cursor_continues_a_list(node);
  a_claim_names_its_source(node);
  a_lease_ends_with_its_release_and_not_with_its_result(node);
  a_manual_lease_lasts_as_long_as_requested(node);
  every_follower_receives_an_event(node);
  each_kind_of_call_accepts_forever(node);
  libring_close(node);

  a_member_is_a_struct();
  the_leases_of_one_holder_are_distinct();
  a_close_ends_the_wait_of_another_thread();
  return 0;
}
