/* Named limits: their list, invalid values, and the effect of lowering and raising one.
 * Also the range of the election timeout. */
#include "check.h"

static ring_error_t err = {sizeof err, 0, 0, ""};

static ring_status_t open_with(const ring_limit_t *limits, size_t count, ring_node_t **node) {
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY;
  options.shards = 1;
  options.limits = limits;
  options.n_limits = count;
  return ring_node_open(&options, NULL, node, &err);
}

static ring_limit_t limit(const char *name, uint64_t value) {
  ring_limit_t made = {ring_text(name), value};
  return made;
}

static void every_listed_limit_is_accepted_at_both_ends(void) {
  ring_limit_t lowest[64], highest[64];
  ring_limit_info_t info;
  ring_node_t *node;
  uint32_t count = 0;
  for (; count < 64 && ring_limit_info(count, &info) == RING_OK; count++) {
    CHECK(info.lowest <= info.default_value && info.default_value <= info.highest);
    lowest[count].name = highest[count].name = info.name;
    lowest[count].value = info.lowest;
    highest[count].value = info.highest;
  }
  CHECK(count > 20);
  CHECK_STATUS(ring_limit_info(count, &info), RING_NOT_FOUND);
  CHECK_STATUS(ring_limit_info(0, NULL), RING_INVALID);
  for (int end = 0; end < 2; end++) {
    ring_op_t put = new_op(RING_OP_PUT, 0, "k", "v");
    ring_event_t ev;
    CHECK_STATUS(open_with(end ? highest : lowest, count, &node), RING_OK);
    CHECK_STATUS(ring_call(node, &put, &ev, &err), RING_OK);
    ring_events_release(&ev, 1);
    ring_node_free(node);
  }
}

static void wrong_limits_are_named(void) {
  ring_limit_t limits[] = {limit("size", 1), limit("calls", 0), limit("reads", 1),
                           limit("reads", 2)};
  ring_node_t *node;
  CHECK_STATUS(open_with(limits, 1, &node), RING_INVALID);
  CHECK(strstr(err.text, "unknown name \"size\""));
  CHECK_STATUS(open_with(limits + 1, 1, &node), RING_INVALID);
  CHECK(strstr(err.text, "calls: 0; 1 to 16777216 are allowed"));
  CHECK_STATUS(open_with(limits + 2, 2, &node), RING_INVALID);
  CHECK(strstr(err.text, "reads is given twice"));
  CHECK_STATUS(open_with(NULL, 1, &node), RING_INVALID);
}

static void a_raised_and_a_lowered_limit_take_effect(void) {
  ring_limit_t limits[] = {limit("value_bytes", 9 << 20), limit("calls", 1)};
  ring_cq_t *cq = new_queue();
  ring_node_t *node;
  ring_event_t ev;
  uint8_t *value = calloc((9 << 20) + 1, 1);
  ring_op_t put = new_op(RING_OP_PUT, 0, "k", "");
  CHECK_STATUS(open_with(limits, 2, &node), RING_OK);
  put.timeout_ns = 60 * SECONDS;
  put.value.ptr = value;
  put.value.len = 9 << 20;
  CHECK_STATUS(ring_call(node, &put, &ev, &err), RING_OK);
  ring_events_release(&ev, 1);
  put.value.len++;
  CHECK_STATUS(ring_call(node, &put, &ev, &err), RING_INVALID);
  ring_events_release(&ev, 1);
  CHECK(strstr(err.text, "the limit of 9437184 (limits.value_bytes)"));

  /* Submitting is faster than committing, so a second call is soon in flight. */
  ring_status_t status = RING_OK;
  put.value.len = 1;
  for (int i = 0; i < 50000 && status == RING_OK; i++)
    status = ring_submit_explained(node, cq, &put, NULL, &err);
  CHECK_STATUS(status, RING_AGAIN);
  CHECK(strstr(err.text, "limits.calls = 1"));
  close_all(node, cq);
  free(value);
}

static ring_status_t open_and_free(int64_t election_timeout_ns) {
  ring_options_t options;
  ring_node_t *node = NULL;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY;
  options.shards = 1;
  options.election_timeout_ns = election_timeout_ns;
  ring_status_t status = ring_node_open(&options, NULL, &node, &err);
  ring_node_free(node);
  return status;
}

static void the_election_timeout_has_a_range(void) {
  CHECK_STATUS(open_and_free(SECONDS / 10), RING_OK);
  CHECK_STATUS(open_and_free(99 * SECONDS / 1000), RING_INVALID);
  CHECK(strstr(err.text, "election_timeout: 99ms; 100ms to 5s are allowed"));
  CHECK_STATUS(open_and_free(INT64_MAX), RING_INVALID);
  CHECK(strstr(err.text, "election_timeout: "));
}

int main(void) {
  every_listed_limit_is_accepted_at_both_ends();
  wrong_limits_are_named();
  a_raised_and_a_lowered_limit_take_effect();
  the_election_timeout_has_a_range();
  return 0;
}
