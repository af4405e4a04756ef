/*
 * Five durable sans-IO members under seeded faults of their network and disks. No acknowledged
 * write may be lost, no lock may have two holders, and two runs of a seed must be identical.
 *
 *   sans_crashes FIRST LAST  runs these seeds, and checks what they have reached
 *   sans_crashes seed SEED   replays one seed, and prints its crashes and its effects on files
 */
#include "sans_disk.h"
#include "sans_workload.h"

#define TICK (2 * MS)
#define DAY (86400000 * MS)
#define FAULTS_END (10000 * MS)
#define AUDIT_END (FAULTS_END + 30000 * MS)
#define FIRST_MARK UINT64_C(0x0340000000000001)
#define DOUBT_FILE UINT64_C(0x0500000000000001)

/* The situations that a series of seeds must reach. */
#define GOALS(X) \
  X(PUTS) X(DELETIONS) X(GRANTS) X(RENEWALS) X(IMAGES) X(WAL_CUTS) X(DISCARDED_SEGMENTS) \
  X(DISCARDED_DELTAS) X(DISCARDED_IMAGES) X(INSTALLATIONS) X(STALLED_INSTALLATIONS) \
  X(CRASHES_IN_INSTALLATION) X(CRASHES_IN_DELTA) X(CRASHES_IN_IMAGE) X(CRASHES_IN_RECOVERY) \
  X(CRASHES_OF_ALL) X(TORN_FILES) X(FAILED_SYNCS) X(DATAGRAMS) X(MEMBERS_DECLARED_FAILED)
#define GOAL_CONSTANT(name) name,
#define GOAL_NAME(name) #name,
enum goal { GOALS(GOAL_CONSTANT) GOAL_COUNT };

/* An effect that waits for the disk. Its data follows it in memory. */
struct disk_task {
  struct disk_task *next;
  ring_effect_t effect;
};

/* The part of a member that a crash destroys. */
struct process {
  ring_core_t *core;
  uint64_t clock_offset;
  struct disk_task *tasks;
  uint64_t disk_busy_until;
  uint64_t tasks_until_crash; /* 0: no crash is planned */
  bool has_recovered, has_disk_failed, has_halted, is_quarantined;
  uint64_t last_delta, last_image;
  bool has_synced_delta;     /* since the last round that compacted a Raft log */
  bool has_begun_compaction; /* since the last delta began */
  uint64_t snapshot_arrival; /* of the last snapshot received */
  uint64_t installing_delta; /* contains that snapshot, and is not synced yet */
};

struct member {
  size_t index;
  struct process process;
  struct disk disk;
  uint64_t restart_at;
};

struct plan {
  uint64_t seed;
  bool skips_delta_syncs, is_traced;
};

static struct {
  struct plan plan;
  struct network net;
  struct workload load;
  struct member members[MEMBERS];
  uint64_t digest;
  unsigned reached[GOAL_COUNT];
} world;

static void trace(const struct member *member, const char *action, const ring_effect_t *effect) {
  if (!world.plan.is_traced) return;
  printf("%6" PRIu64 " ms, member %zu: %s", world.net.now / MS, member->index, action);
  if (effect) {
    printf(" %016" PRIx64, effect->peer);
    if (effect->data.len) printf(", %zu bytes at %" PRIu64, effect->data.len, effect->token);
  }
  printf("\n");
}

static bool fault_one_in(uint64_t count) {
  return world.net.is_faulty && one_in(count);
}

static struct caller caller_on(const struct member *member) {
  uint64_t now = world.net.now;
  const struct process *process = &member->process;
  return (struct caller){member->index, process->core, now, now + process->clock_offset};
}

static void feed(struct member *member, ring_input_t input) {
  input.size = sizeof input;
  CHECK_STATUS(ring_core_input(member->process.core, caller_on(member).clock, &input), RING_OK);
}

/* Plans a crash within the member's next `tasks` effects on files. */
static void plan_crash(struct process *process, uint64_t tasks) {
  if (!process->tasks_until_crash) process->tasks_until_crash = 1 + below(tasks);
}

static size_t u32_at(const uint8_t *bytes) {
  return bytes[0] | (size_t)bytes[1] << 8 | (size_t)bytes[2] << 16 | (size_t)bytes[3] << 24;
}

/* Counts the records of a WAL batch that compact a Raft log: see `core/src/wal/codec.rs`. */
static unsigned cuts_in(ring_bytes_t batch) {
  enum { HEADER = 64, RECORD_CUT = 7 };
  CHECK(batch.len > HEADER && memcmp(batch.ptr, "RGWL", 4) == 0);
  unsigned cuts = 0;
  const uint8_t *record = batch.ptr + HEADER + 4;
  for (size_t left = u32_at(batch.ptr + HEADER); left > 0; left--) {
    cuts += record[4] == RECORD_CUT;
    record += 4 + u32_at(record);
  }
  return cuts;
}

/*
 * A Raft log may be compacted only after its delta is confirmed. Crashes alone would miss that
 * mistake whenever the delta precedes the WAL batch in the disk's queue.
 */
static void on_wal_batch(const struct process *process, ring_bytes_t batch) {
  unsigned cuts = cuts_in(batch);
  world.reached[WAL_CUTS] += cuts;
  if (cuts == 0 || process->has_synced_delta) return;
  for (const struct disk_task *task = process->tasks; task; task = task->next) {
    bool is_delta = task->effect.kind == RING_FX_SYNC && kind_of(task->effect.peer) == DELTA;
    EXPECT(!is_delta, "a Raft log is compacted before its delta is confirmed");
  }
}

/* Only a compaction or an installation begins a delta. A stalled disk makes the leader probe. */
static void on_delta_begun(struct process *process) {
  if (world.net.now - process->snapshot_arrival <= TICK && !process->has_begun_compaction) {
    world.reached[INSTALLATIONS]++;
    process->installing_delta = process->last_delta;
    if (fault_one_in(3)) process->disk_busy_until = world.net.now + 500 * MS;
    if (fault_one_in(2)) plan_crash(process, 6);
  }
  process->has_begun_compaction = false;
  if (fault_one_in(16)) plan_crash(process, 12);
}

static void on_write(struct process *process, const ring_effect_t *effect) {
  enum file_kind kind = kind_of(effect->peer);
  if (!process->has_recovered) return;
  if (kind == SEGMENT) {
    on_wal_batch(process, effect->data);
  } else if (kind == DELTA && effect->peer > process->last_delta) {
    process->last_delta = effect->peer;
    on_delta_begun(process);
  } else if (kind == IMAGE && effect->peer > process->last_image) {
    process->last_image = effect->peer;
    world.reached[IMAGES]++;
    if (fault_one_in(8)) plan_crash(process, 12);
  }
}

static void queue_disk_task(struct process *process, const ring_effect_t *effect) {
  struct disk_task *task = allocate_with(sizeof *task, effect->data);
  task->effect = *effect;
  task->effect.data = view_of(task + 1, effect->data.len);
  struct disk_task **end = &process->tasks;
  while (*end) end = &(*end)->next;
  *end = task;
  if (effect->kind == RING_FX_WRITE) on_write(process, effect);
}

static void on_event(struct member *member, const ring_event_t *event) {
  if (event->tag != MEMBER_EVENT) {
    /* A call that a halt ends with RING_CLOSED has had no effect, like one that times out. */
    ring_event_t done = *event;
    if (member->process.has_disk_failed && done.status == RING_CLOSED) done.status = RING_TIMEOUT;
    on_completion(&world.load, caller_on(member), &done);
    return;
  }
  EXPECT(event->kind != RING_EV_LOST && event->kind != RING_EV_FAULT, "member %zu reports: %.*s",
         member->index, (int)event->data.len, (const char *)event->data.ptr);
  if (event->kind == RING_EV_LOST && event->a == 0) member->process.is_quarantined = true;
  if (event->kind == RING_EV_STATE && event->b == RING_MEMBER_FAILED) {
    world.reached[MEMBERS_DECLARED_FAILED]++;
  }
}

static void take_effects(struct member *member) {
  struct process *process = &member->process;
  unsigned cuts_before = world.reached[WAL_CUTS];
  for (;;) {
    ring_effect_t effect;
    CHECK_STATUS(ring_core_next(process->core, &effect), RING_OK);
    switch (effect.kind) {
      case RING_FX_NONE:
        if (world.reached[WAL_CUTS] > cuts_before) process->has_synced_delta = false;
        return;
      case RING_FX_CONNECT: network_connect(&world.net, member->index, &effect); break;
      case RING_FX_DISCONNECT: network_close(&world.net, effect.peer, false); break;
      case RING_FX_DATAGRAM: network_send_datagram(&world.net, member->index, &effect); break;
      case RING_FX_SEND:
        process->has_recovered = true; /* a member is silent until its first batch is durable */
        network_send(&world.net, member->index, &effect);
        break;
      case RING_FX_WRITE:
      case RING_FX_SYNC:
      case RING_FX_DELETE: queue_disk_task(process, &effect); break;
      case RING_FX_EVENT: on_event(member, &effect.event); break;
      default:
        CHECK(effect.kind == RING_FX_HALT);
        EXPECT(process->has_disk_failed, "member %zu halts: %.*s", member->index,
               (int)effect.data.len, (const char *)effect.data.ptr);
        process->has_halted = true;
        return;
    }
  }
}

static void start(struct member *member) {
  char entries[MEMBERS][32];
  ring_bytes_t members[MEMBERS];
  for (size_t i = 0; i < MEMBERS; i++) {
    snprintf(entries[i], sizeof entries[i], "m%zu=%s", i, ADDRESSES[i]);
    members[i] = ring_text(entries[i]);
  }
  struct process *process = &member->process;
  process->clock_offset = DAY + below(400 * DAY);
  ring_file_t files[FILES_MAX];
  ring_core_options_t options = {
      .size = sizeof options,
      .flags = RING_CORE_DURABLE | RING_CORE_EXTENDED | RING_CORE_NEWEST,
      .name = view_of(entries[member->index], 2),
      .members = members,
      .n_members = MEMBERS,
      .shards = 2,
      .replication = world.plan.seed % 2 ? 3 : 5,
      .now_ns = caller_on(member).clock,
      .gossip = ring_text(ADDRESSES[member->index]),
      .election_timeout_ns = 300 * MS,
      .probe_interval_ns = 120 * MS,
      .files = files,
      .n_files = disk_list(&member->disk, files),
  };
  options.seed = random_bits();
  ring_error_t error = {.size = sizeof error};
  trace(member, "start", NULL);
  ring_status_t status = ring_core_open(&options, &process->core, &error);
  EXPECT(status == RING_OK, "member %zu cannot reopen: %s", member->index, error.text);
  if (status != RING_OK) return;

  world.net.is_listening[member->index] = true;
  uint64_t wall_ms = (20000 * DAY + world.net.now) / MS;
  feed(member, (ring_input_t){.kind = RING_IN_WALL_CLOCK, .token = wall_ms});
  if (fault_one_in(3)) plan_crash(process, 20);
}

static void crash(struct member *member, bool cuts_power) {
  struct process *process = &member->process;
  trace(member, cuts_power ? "power cut" : "kill", NULL);
  if (cuts_power) world.reached[TORN_FILES] += disk_cut_power(&member->disk);
  member->restart_at = world.net.now + below(300 * MS);
  if (!process->core) return;

  world.reached[CRASHES_IN_INSTALLATION] += process->installing_delta != 0;
  world.reached[CRASHES_IN_RECOVERY] += process->tasks && !process->has_recovered;
  if (process->tasks && process->has_recovered) {
    world.reached[CRASHES_IN_DELTA] += kind_of(process->tasks->effect.peer) == DELTA;
    world.reached[CRASHES_IN_IMAGE] += kind_of(process->tasks->effect.peer) == IMAGE;
  }
  while (process->tasks) {
    struct disk_task *task = process->tasks;
    process->tasks = task->next;
    free(task);
  }
  world.digest = world.digest * 31 + ring_core_digest(process->core);
  ring_core_free(process->core);
  memset(process, 0, sizeof *process);
  network_detach(&world.net, member->index);
  on_caller_crashed(&world.load, member->index);
}

static void crash_all(bool cuts_power) {
  for (size_t i = 0; i < MEMBERS; i++) crash(&world.members[i], cuts_power);
}

/* Crashes a member at its next effect on a file, which may fail first. */
static void crash_as_planned(struct member *member) {
  struct process *process = &member->process;
  const ring_effect_t *effect = &process->tasks->effect;
  if (one_in(2)) {
    crash(member, !one_in(3));
    return;
  }
  trace(member, "failure of", effect);
  disk_fail(&member->disk, effect);
  world.reached[FAILED_SYNCS] += effect->kind == RING_FX_SYNC;
  process->has_disk_failed = true;
  feed(member, (ring_input_t){.kind = RING_IN_STORE_FAILED, .data = ring_text("I/O error")});
  take_effects(member);
  EXPECT(process->has_halted, "member %zu runs on after its disk has failed", member->index);
  crash(member, false);
}

static void complete_disk_task(struct member *member, const ring_effect_t *effect) {
  struct process *process = &member->process;
  enum file_kind kind = kind_of(effect->peer);
  bool is_sync = effect->kind == RING_FX_SYNC;
  trace(member, is_sync ? "sync" : effect->kind == RING_FX_WRITE ? "write" : "delete", effect);
  bool is_skipped = is_sync && kind == DELTA && world.plan.skips_delta_syncs;
  if (!is_skipped) disk_apply(&member->disk, effect);
  if (is_sync) {
    if (kind == DELTA) process->has_synced_delta = true;
    if (effect->peer == process->installing_delta) {
      world.reached[STALLED_INSTALLATIONS] += world.net.now - process->snapshot_arrival > 300 * MS;
      process->installing_delta = 0;
    }
    feed(member, (ring_input_t){.kind = RING_IN_SYNCED, .token = effect->token});
  } else if (effect->kind == RING_FX_DELETE && process->has_recovered) {
    world.reached[DISCARDED_SEGMENTS] += kind == SEGMENT;
    world.reached[DISCARDED_DELTAS] += kind == DELTA;
    world.reached[DISCARDED_IMAGES] += kind == IMAGE;
  }
}

static void step_disk(struct member *member) {
  struct process *process = &member->process;
  while (process->tasks && process->disk_busy_until <= world.net.now) {
    if (process->tasks_until_crash && --process->tasks_until_crash == 0) {
      crash_as_planned(member);
      return;
    }
    struct disk_task *task = process->tasks;
    process->tasks = task->next;
    complete_disk_task(member, &task->effect);
    free(task);
    if (one_in(2)) process->disk_busy_until = world.net.now + below(4 * MS);
    if (fault_one_in(500)) process->disk_busy_until = world.net.now + below(400 * MS);
  }
}

static void compact(struct member *member) {
  member->process.has_begun_compaction = true;
  feed(member, (ring_input_t){.kind = RING_IN_COMPACT_WAL});
}

static void receive(struct member *member, ring_input_t input) {
  struct process *process = &member->process;
  uint8_t shard = input.kind == RING_IN_BYTES ? snapshot_in(input.data) : 0;
  world.reached[DATAGRAMS] += input.kind == RING_IN_DATAGRAM;
  if (shard && !process->installing_delta) {
    trace(member, "snapshot", NULL);
    process->snapshot_arrival = world.net.now;
  }
  feed(member, input);
}

static void step_member(struct member *member) {
  struct process *process = &member->process;
  if (!process->core && member->restart_at <= world.net.now) start(member);
  step_disk(member);
  if (!process->core) return;

  struct packet *packet;
  while ((packet = network_receive(&world.net, member->index))) {
    receive(member, packet->input);
    free(packet);
  }
  int64_t deadline = ring_core_deadline(process->core);
  if (deadline >= 0 && (uint64_t)deadline <= caller_on(member).clock) {
    feed(member, (ring_input_t){.kind = RING_IN_WAKEUP});
    take_effects(member);
  }
  if (fault_one_in(300)) compact(member);
}

static void inject_fault(void) {
  struct member *member = &world.members[below(MEMBERS)];
  uint64_t choice = below(10);
  if (choice < 3) {
    network_break(&world.net, member->index, 50);
  } else if (choice < 5) {
    world.net.isolated_until[member->index] = world.net.now + below(3000 * MS);
    network_break(&world.net, member->index, 100);
  } else if (choice < 9) {
    crash(member, one_in(2));
    if (one_in(2)) member->restart_at += below(3000 * MS);
  } else {
    world.reached[CRASHES_OF_ALL]++;
    crash_all(!one_in(3));
  }
}

static bool has_ballast(void) {
  return world.plan.seed % 5 == 0;
}

static void run_faults(void) {
  world.net.is_faulty = true;
  for (; world.net.now < FAULTS_END && !violation[0]; world.net.now += TICK) {
    if (one_in(600)) inject_fault();
    for (struct member *member = world.members; member < world.members + MEMBERS; member++) {
      step_member(member);
      if (!member->process.core) continue;
      step_writer(&world.load, caller_on(member));
      step_contender(&world.load, caller_on(member));
      if (has_ballast() && one_in(6000)) put_ballast(caller_on(member));
    }
  }
  world.net.is_faulty = false;
}

static void run_audit(void) {
  for (size_t finished = 0; finished < MEMBERS && !violation[0]; world.net.now += TICK) {
    finished = 0;
    for (struct member *member = world.members; member < world.members + MEMBERS; member++) {
      step_member(member);
      bool is_done = member->process.core && step_audit(&world.load, caller_on(member));
      finished += is_done;
      EXPECT(is_done || world.net.now < AUDIT_END, "key %zu is stale or unreadable on member %zu",
             world.load.writers[member->index].key, member->index);
    }
  }
}

static void run_idle(uint64_t duration) {
  for (uint64_t end = world.net.now + duration; world.net.now < end; world.net.now += TICK) {
    for (size_t i = 0; i < MEMBERS; i++) step_member(&world.members[i]);
  }
}

/* Checks that a compaction leaves only one image, about as much in deltas, and a short WAL. */
static void check_files_are_bounded(void) {
  for (size_t i = 0; i < MEMBERS; i++) compact(&world.members[i]);
  run_idle(1000 * MS);
  for (struct member *member = world.members; member < world.members + MEMBERS; member++) {
    ring_file_t files[FILES_MAX];
    size_t counts[DOUBT + 1] = {0};
    size_t bytes[DOUBT + 1] = {0};
    for (size_t i = disk_list(&member->disk, files); i-- > 0;) {
      counts[kind_of(files[i].number)]++;
      bytes[kind_of(files[i].number)] += files[i].data.len;
    }
    size_t image_bytes_max = 32768u + (has_ballast() ? 2u * BALLAST_BYTES : 0u);
    EXPECT(counts[SEGMENT] <= 3 && counts[IMAGE] <= 1 && bytes[IMAGE] <= image_bytes_max &&
               bytes[DELTA] <= bytes[IMAGE] + 4096,
           "member %zu keeps %zu segments, %zu bytes in %zu images, and %zu bytes in deltas",
           member->index, counts[SEGMENT], bytes[IMAGE], counts[IMAGE], bytes[DELTA]);
  }
}

static void create_world(struct plan plan) {
  memset(&world, 0, sizeof world);
  world.plan = plan;
  random_state = plan.seed;
  violation[0] = 0;
  for (size_t i = 0; i < MEMBERS; i++) world.members[i].index = i;
}

static void free_world(void) {
  crash_all(false);
  for (size_t i = 0; i < MEMBERS; i++) disk_erase(&world.members[i].disk);
}

/* Returns false after a violation. */
static bool run(struct plan plan) {
  create_world(plan);
  run_faults();
  crash_all(true);
  run_audit();
  if (!violation[0]) check_files_are_bounded();

  free_world();
  world.reached[PUTS] = world.load.puts;
  world.reached[DELETIONS] = world.load.deletions;
  world.reached[GRANTS] = world.load.grants;
  world.reached[RENEWALS] = world.load.renewals;
  return !violation[0];
}

static uint64_t run_or_exit(struct plan plan) {
  if (run(plan)) return world.digest;
  fprintf(stderr, "at %" PRIu64 " ms: %s\nreplay: sans_crashes seed %" PRIu64 "\n",
          world.net.now / MS, violation, plan.seed);
  exit(1);
}

/* The control: a disk that confirms deltas without syncing them must cause a violation. */
static void check_that_skipped_syncs_are_detected(void) {
  struct plan plan = {.seed = 1, .skips_delta_syncs = true};
  while (run(plan)) CHECK(++plan.seed <= 5);
  printf("the control fails as expected: %s\n", violation);
}

/* All members but the first lose a committed write, and restart while the first is cut off. */
static void lose_a_write(bool loses_marks) {
  create_world((struct plan){.seed = 2}); /* with an even seed, each member has every shard */
  run_idle(3000 * MS);
  size_t wal_lengths[MEMBERS];
  for (size_t i = 1; i < MEMBERS; i++) wal_lengths[i] = disk_find(&world.members[i].disk, 1)->len;
  put_ballast(caller_on(&world.members[0]));
  run_idle(1000 * MS);

  world.net.isolated_until[0] = world.net.now + 4000 * MS;
  for (size_t i = 1; i < MEMBERS; i++) {
    crash(&world.members[i], false);
    disk_find(&world.members[i].disk, 1)->len = wal_lengths[i];
    if (loses_marks) disk_find(&world.members[i].disk, FIRST_MARK)->len = 0;
  }
  run_idle(3000 * MS);
  put_ballast(caller_on(&world.members[1]));
}

/* The marks show the loss, so the members wait for the first. */
static void check_that_a_lost_end_is_restored(void) {
  lose_a_write(false);
  for (size_t i = 1; i < MEMBERS; i++) CHECK(disk_find(&world.members[i].disk, DOUBT_FILE));
  run_idle(9000 * MS);
  for (size_t i = 1; i < MEMBERS; i++) CHECK(!disk_find(&world.members[i].disk, DOUBT_FILE));
  CHECK(!world.members[0].process.is_quarantined);
  free_world();
}

/* A member with the only copy of a committed write reports that, also after it restarts alone. */
static void check_that_a_quarantine_is_durable(void) {
  lose_a_write(true);
  run_idle(9000 * MS);
  CHECK(world.members[0].process.is_quarantined);

  crash_all(true);
  for (size_t i = 1; i < MEMBERS; i++) world.members[i].restart_at = UINT64_MAX;
  run_idle(3000 * MS);
  CHECK(world.members[0].process.is_quarantined);
  free_world();
}

int main(int argc, char **argv) {
  setvbuf(stdout, NULL, _IONBF, 0);
  CHECK(argc == 3);
  if (strcmp(argv[1], "seed") == 0) {
    run_or_exit((struct plan){.seed = strtoull(argv[2], NULL, 10), .is_traced = true});
    return 0;
  }
  uint64_t first = strtoull(argv[1], NULL, 10);
  uint64_t last = strtoull(argv[2], NULL, 10);
  uint64_t last_digest = 0;
  unsigned totals[GOAL_COUNT] = {0};
  for (struct plan plan = {.seed = first}; plan.seed <= last; plan.seed++) {
    printf("seed %" PRIu64 ": ", plan.seed);
    uint64_t digest = run_or_exit(plan);
    CHECK(run_or_exit(plan) == digest);
    CHECK(digest != last_digest);
    last_digest = digest;
    printf("%u puts, digest %016" PRIx64 "\n", world.reached[PUTS], digest);
    for (size_t goal = 0; goal < GOAL_COUNT; goal++) totals[goal] += world.reached[goal];
  }
  static const char *const names[] = {GOALS(GOAL_NAME)};
  for (size_t goal = 0; goal < GOAL_COUNT; goal++) printf("%s: %u\n", names[goal], totals[goal]);
  for (size_t goal = 0; goal < GOAL_COUNT; goal++) CHECK(totals[goal] > 0);
  check_that_skipped_syncs_are_detected();
  check_that_a_lost_end_is_restored();
  check_that_a_quarantine_is_durable();
  return 0;
}
