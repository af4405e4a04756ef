/* The callers of sans_crashes.c and their checkers. Each member has a writer and a contender. */
#ifndef SANS_WORKLOAD_H
#define SANS_WORKLOAD_H
#include <inttypes.h>
#include "sans_network.h"

enum { KEYS = 32, PARTITIONS = 4, UNKNOWN_MAX = 32, VALUE_WORDS = 16, BALLAST_BYTES = 300000 };
enum tag { MEMBER_EVENT, READ, WRITE, AUDIT, ACQUIRE, RELEASE, BALLAST };
#define LEASE (600 * MS)

/* The first violation of a guarantee, which ends the run. */
static char violation[512];

#define EXPECT(condition, ...) \
  do { \
    if (!(condition) && !violation[0]) snprintf(violation, sizeof violation, __VA_ARGS__); \
  } while (0)

/* The reference model of a key. Each put has a new version, and 0 stands for a deleted key. */
struct key {
  uint64_t version;
  uint64_t unknown[UNKNOWN_MAX]; /* writes that may still take effect, once each */
  size_t n_unknown;
  bool is_busy;
};

/* Reads a key before it writes it, so that no write hides the loss of an earlier one. */
struct writer {
  enum { IDLE, READING, HAS_READ, WRITING } state;
  size_t key;
  uint64_t version;
  size_t audited; /* the number of final reads that have succeeded */
};

struct contender {
  bool is_calling;
  uint8_t holder[255];
  size_t holder_len; /* 0 without a lease */
  uint64_t token, release_at;
  uint64_t valid_until; /* as the member has reported; a crash does not shorten it */
};

struct workload {
  struct key keys[KEYS];
  struct writer writers[MEMBERS];
  struct contender contenders[MEMBERS];
  uint64_t last_version, last_token;
  unsigned puts, deletions, grants, renewals;
};

/* A member at one moment. `now` is the simulation's time, and `clock` is the member's own. */
struct caller {
  size_t index;
  ring_core_t *core;
  uint64_t now, clock;
};

static void submit(struct caller caller, ring_op_t op) {
  op.timeout_ns = 2 * SECONDS;
  CHECK_STATUS(ring_core_submit(caller.core, caller.clock, &op, NULL), RING_OK);
}

/* The operation is valid until the next call. */
static ring_op_t key_op(uint16_t code, enum tag tag, size_t key) {
  static char partition[32];
  static char name[32];
  snprintf(partition, sizeof partition, "%zu-part", key % PARTITIONS);
  snprintf(name, sizeof name, "key-%zu", key);
  ring_op_t op = new_op(code, tag, name, "");
  op.partition = ring_text(partition);
  return op;
}

/*
 * Identifies the shard whose snapshot ends in `bytes` by one of its partitions, or returns 0. Only
 * a snapshot sends keys in their stored form, where a key directly follows its partition.
 */
static uint8_t snapshot_in(ring_bytes_t bytes) {
  const uint8_t *found = memmem(bytes.ptr + 1, bytes.len - 1, "-partkey-", 9);
  return found ? found[-1] : 0;
}

/* Puts a value that makes snapshots and files span several chunks. It sorts before all keys. */
static void put_ballast(struct caller caller) {
  static const uint8_t ballast[BALLAST_BYTES] = {1};
  ring_op_t op = key_op(RING_OP_PUT, BALLAST, 0);
  op.key = ring_text("ballast");
  op.value = view_of(ballast, sizeof ballast);
  submit(caller, op);
}

static void step_writer(struct workload *load, struct caller caller) {
  struct writer *writer = &load->writers[caller.index];
  if (writer->state == IDLE && one_in(40)) {
    /* Keys with high numbers change rarely, so they depend on old deltas and images. */
    writer->key = below(1 + below(KEYS));
    if (load->keys[writer->key].is_busy) return;
    load->keys[writer->key].is_busy = true;
    writer->state = READING;
    submit(caller, key_op(RING_OP_GET, READ, writer->key));
  } else if (writer->state == HAS_READ) {
    writer->state = WRITING;
    writer->version = one_in(4) ? 0 : ++load->last_version;
    uint64_t value[VALUE_WORDS];
    for (size_t i = 0; i < VALUE_WORDS; i++) value[i] = writer->version;
    ring_op_t op = key_op(writer->version ? RING_OP_PUT : RING_OP_DELETE, WRITE, writer->key);
    if (writer->version) op.value = view_of(value, sizeof value);
    submit(caller, op);
  }
}

static uint64_t version_in(const ring_event_t *event) {
  if (event->status == RING_NOT_FOUND) return 0;
  uint64_t value[VALUE_WORDS];
  CHECK_STATUS(event->status, RING_OK);
  CHECK(event->data.len == sizeof value);
  memcpy(value, event->data.ptr, sizeof value);
  for (size_t i = 0; i < VALUE_WORDS; i++) CHECK(value[i] == value[0]);
  return value[0];
}

static void check_read(struct workload *load, size_t index, uint64_t version) {
  struct key *key = &load->keys[index];
  for (size_t i = 0; i < key->n_unknown && version != key->version; i++) {
    if (key->unknown[i] != version) continue;
    key->version = version;
    key->unknown[i] = key->unknown[--key->n_unknown];
  }
  EXPECT(version == key->version, "lost write: key %zu has version %" PRIu64 ", not %" PRIu64,
         index, version, key->version);
}

static void end_call(struct workload *load, struct writer *writer, ring_status_t status) {
  struct key *key = &load->keys[writer->key];
  CHECK(status == RING_OK || status == RING_TIMEOUT || status == RING_OUTCOME_UNKNOWN);
  if (writer->state == WRITING && status == RING_OK) {
    key->version = writer->version;
    load->puts += writer->version != 0;
    load->deletions += writer->version == 0;
  } else if (writer->state == WRITING && status == RING_OUTCOME_UNKNOWN) {
    CHECK(key->n_unknown < UNKNOWN_MAX);
    key->unknown[key->n_unknown++] = writer->version;
  }
  key->is_busy = false;
  writer->state = IDLE;
}

static void on_read(struct workload *load, struct writer *writer, const ring_event_t *event) {
  if (event->status == RING_TIMEOUT) {
    end_call(load, writer, RING_TIMEOUT);
    return;
  }
  check_read(load, writer->key, version_in(event));
  writer->state = HAS_READ;
}

/* Reads each key linearizably, and then from the nearest replica. Returns true at the end. */
static bool step_audit(struct workload *load, struct caller caller) {
  struct writer *writer = &load->writers[caller.index];
  if (writer->audited == 2 * KEYS) return true;
  if (writer->state == IDLE) {
    writer->state = READING;
    writer->key = writer->audited % KEYS;
    ring_op_t op = key_op(RING_OP_GET, AUDIT, writer->key);
    if (writer->audited >= KEYS) op.flags = RING_LOCAL;
    submit(caller, op);
  }
  return false;
}

/* A stale replica is read again, so the audit of a replica that has diverged never ends. */
static void on_audit(struct workload *load, struct writer *writer, const ring_event_t *event) {
  writer->state = IDLE;
  if (event->status == RING_TIMEOUT) return;
  uint64_t version = version_in(event);
  if (writer->audited < KEYS) check_read(load, writer->key, version);
  if (version == load->keys[writer->key].version) writer->audited++;
}

/* Checks a report that the caller's lease is valid for another `left` nanoseconds. */
static void check_lease(struct workload *load, struct caller caller, uint64_t left) {
  EXPECT(left <= LEASE, "a lease is reported as valid for %" PRIu64 " ms", left / MS);
  for (size_t other = 0; other < MEMBERS; other++) {
    EXPECT(other == caller.index || load->contenders[other].valid_until <= caller.now,
           "members %zu and %zu both hold the lock", other, caller.index);
  }
  struct contender *contender = &load->contenders[caller.index];
  if (caller.now + left > contender->valid_until) contender->valid_until = caller.now + left;
}

static void step_contender(struct workload *load, struct caller caller) {
  struct contender *contender = &load->contenders[caller.index];
  ring_bytes_t holder = view_of(contender->holder, contender->holder_len);
  if (holder.len && caller.now < contender->release_at) {
    int64_t left = ring_core_lease_left(caller.core, caller.clock, ring_text("test"), holder);
    if (left <= 0) return;
    load->renewals += caller.now + (uint64_t)left > contender->valid_until;
    check_lease(load, caller, (uint64_t)left);
  } else if (holder.len) {
    ring_op_t op = new_op(RING_OP_RELEASE, RELEASE, "", "");
    op.key = holder;
    op.expect = contender->token;
    submit(caller, op);
    *contender = (struct contender){.is_calling = true};
  } else if (!contender->is_calling && one_in(200)) {
    ring_op_t op = new_op(RING_OP_ACQUIRE, ACQUIRE, "", "");
    op.more_flags = one_in(2) ? RING_EXCLUSIVE : RING_EXCLUSIVE | RING_TRY;
    op.lease_ns = LEASE;
    submit(caller, op);
    contender->is_calling = true;
  }
}

static void on_acquired(struct workload *load, struct caller caller, const ring_event_t *event) {
  struct contender *contender = &load->contenders[caller.index];
  contender->is_calling = false;
  ring_status_t status = event->status;
  if (status == RING_TAKEN || status == RING_TIMEOUT || status == RING_OUTCOME_UNKNOWN) return;
  CHECK_STATUS(status, RING_OK);
  CHECK(event->data.len > 0 && event->data.len <= sizeof contender->holder);
  memcpy(contender->holder, event->data.ptr, event->data.len);
  contender->holder_len = event->data.len;
  contender->token = event->a;
  contender->release_at = caller.now + below(one_in(3) ? 2 * LEASE : 100 * MS);
  if (event->b == 0) return; /* the lease expired in transit */

  EXPECT(contender->valid_until <= caller.now, "a restart freed the lock early");
  EXPECT(event->a > load->last_token, "the fencing token %" PRIu64 " is not new", event->a);
  check_lease(load, caller, event->b);
  load->last_token = event->a;
  load->grants++;
}

static void on_completion(struct workload *load, struct caller caller, const ring_event_t *event) {
  struct writer *writer = &load->writers[caller.index];
  CHECK(event->kind == RING_EV_DONE);
  switch (event->tag) {
    case READ: on_read(load, writer, event); break;
    case WRITE: end_call(load, writer, event->status); break;
    case AUDIT: on_audit(load, writer, event); break;
    case ACQUIRE: on_acquired(load, caller, event); break;
    case RELEASE: load->contenders[caller.index].is_calling = false; break;
    default: CHECK(event->tag == BALLAST);
  }
}

static void on_caller_crashed(struct workload *load, size_t index) {
  struct writer *writer = &load->writers[index];
  if (writer->state != IDLE) end_call(load, writer, RING_OUTCOME_UNKNOWN);
  load->contenders[index].is_calling = false;
  load->contenders[index].holder_len = 0;
}
#endif
