/* The accepted operations of one node, and the rules that their events must follow. */
#ifndef ONE_DONE_LEDGER_H
#define ONE_DONE_LEDGER_H
#include <inttypes.h>
#include "check.h"

enum { ENTRIES_MAX = 256 };

/* The longest wait for an event. No deadline of an operation ends within it, unless it sets one. */
#define EVENT_TIMEOUT (30 * SECONDS)

struct entry {
  uint64_t tag;
  ring_id_t id;
  int is_done;
};

/* Threads append entries under a lock. Events are checked only while no thread submits. */
struct ledger {
  /* Names the round in messages. */
  char title[96];
  struct entry entries[ENTRIES_MAX];
  int n_entries;
  int is_closed;
  int violations;
};

static void violation(struct ledger *ledger, const char *rule, const ring_event_t *ev) {
  ledger->violations++;
  fprintf(stderr, "%s: %s", ledger->title, rule);
  if (ev) {
    fprintf(stderr, " (kind %" PRIu32 ", tag %" PRIu64 ", %s)", ev->kind, ev->tag,
            ring_status_name(ev->status));
  }
  fputc('\n', stderr);
}

static void add_entry(struct ledger *ledger, uint64_t tag, ring_id_t id) {
  struct entry entry = {tag, id, 0};
  CHECK(ledger->n_entries < ENTRIES_MAX);
  ledger->entries[ledger->n_entries++] = entry;
}

static struct entry *find_entry(struct ledger *ledger, uint64_t tag) {
  for (int i = 0; i < ledger->n_entries; i++) {
    if (ledger->entries[i].tag == tag) return &ledger->entries[i];
  }
  return NULL;
}

/* The number of operations without a DONE, from entry `first` on. */
static int count_open(const struct ledger *ledger, int first) {
  int open = 0;
  for (int i = first; i < ledger->n_entries; i++) open += !ledger->entries[i].is_done;
  return open;
}

static void check_event(struct ledger *ledger, const ring_event_t *ev) {
  if (ledger->is_closed) violation(ledger, "an event follows CLOSED", ev);
  if (ev->kind == RING_EV_CLOSED) {
    ledger->is_closed = 1;
    if (ev->status != RING_OK) violation(ledger, "the close failed", ev);
    return;
  }
  if (ev->kind == RING_EV_HALTED || ev->status == RING_PANICKED) {
    violation(ledger, "the node halted", ev);
  }
  if (ev->tag == 0 && ev->kind != RING_EV_DONE) return; /* an event of the node */
  struct entry *entry = find_entry(ledger, ev->tag);
  if (!entry) {
    violation(ledger, "a refused operation has an event", ev);
  } else if (ev->kind == RING_EV_DONE) {
    if (entry->is_done) violation(ledger, "an operation has a second DONE", ev);
    if (ev->id != entry->id) violation(ledger, "a DONE has another id than its operation", ev);
    entry->is_done = 1;
  } else if (entry->is_done && ev->kind != RING_EV_GONE) { /* a request outlives its handler */
    violation(ledger, "an event follows the DONE of its operation", ev);
  }
}

/* Checks the next event, and returns it without its data. Its kind is 0 after `timeout_ns`. */
static ring_event_t take_event(struct ledger *ledger, ring_cq_t *cq, int64_t timeout_ns) {
  ring_event_t ev;
  int32_t n;
  while ((n = ring_cq_drain(cq, &ev, 1)) == 0) {
    ring_status_t status = ring_cq_wait(cq, timeout_ns);
    if (status == RING_TIMEOUT) {
      memset(&ev, 0, sizeof ev);
      return ev;
    }
    CHECK_STATUS(status, RING_OK);
  }
  CHECK(n == 1);
  check_event(ledger, &ev);
  ring_events_release(&ev, 1);
  return ev;
}

/* Checks the events that are in the queue now. */
static void take_queued(struct ledger *ledger, ring_cq_t *cq) {
  while (take_event(ledger, cq, 0).kind != 0) {
  }
}

/* Waits for the DONE of each operation from entry `first` on, or for a violation. */
static void await_done(struct ledger *ledger, ring_cq_t *cq, int first) {
  while (!ledger->violations && count_open(ledger, first) > 0) {
    if (take_event(ledger, cq, EVENT_TIMEOUT).kind == 0) violation(ledger, "no DONE comes", NULL);
  }
}

/* Waits for CLOSED, or for a violation. */
static void await_closed(struct ledger *ledger, ring_cq_t *cq) {
  while (!ledger->violations && !ledger->is_closed) {
    if (take_event(ledger, cq, EVENT_TIMEOUT).kind == 0) violation(ledger, "the close hangs", NULL);
  }
}
#endif
