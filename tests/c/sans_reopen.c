/*
 * Reopens a sans-IO member from released, torn and damaged files.
 *
 *   sans_reopen DIR         runs the tests on the fixture in DIR
 *   sans_reopen write DIR   writes a fixture to a new directory; a released one never changes
 */
#include <dirent.h>
#include <inttypes.h>
#include <sys/stat.h>
#include "sans_disk.h"

enum { TRAILER_BYTES = 40, PATH_BYTES = 4096 };

/* The only member of a cluster, on a disk without delays. */
struct member {
  ring_core_t *core;
  struct disk *disk;
  uint64_t now;
  char records[64]; /* the bodies that a range has returned */
  void (*after_file_effect)(const struct disk *disk);
};

static const char *fixture_path;

static void feed(struct member *member, uint32_t kind, uint64_t token) {
  ring_input_t input = {.size = sizeof input, .kind = kind, .token = token};
  CHECK_STATUS(ring_core_input(member->core, member->now, &input), RING_OK);
}

/* Runs until an operation ends, and returns its last event. After `duration`, the kind is 0. */
static ring_event_t run(struct member *member, uint64_t duration) {
  for (uint64_t end = member->now + duration; member->now < end;) {
    ring_effect_t effect;
    CHECK_STATUS(ring_core_next(member->core, &effect), RING_OK);
    if (effect.kind == RING_FX_NONE) {
      member->now += 10 * MS;
      feed(member, RING_IN_WAKEUP, 0);
    } else if (effect.kind == RING_FX_EVENT) {
      ring_event_t event = effect.event;
      CHECK(event.kind != RING_EV_LOST);
      if (event.kind == RING_EV_DONE) return event;
      if (event.kind != RING_EV_LOG) continue;
      CHECK(strlen(member->records) + event.data.len < sizeof member->records);
      strncat(member->records, (const char *)event.data.ptr, event.data.len);
    } else {
      bool is_sync = effect.kind == RING_FX_SYNC;
      CHECK(is_sync || effect.kind == RING_FX_WRITE || effect.kind == RING_FX_DELETE);
      disk_apply(member->disk, &effect);
      if (member->after_file_effect) member->after_file_effect(member->disk);
      if (is_sync) feed(member, RING_IN_SYNCED, effect.token);
    }
  }
  return (ring_event_t){0};
}

static ring_event_t call(struct member *member, ring_op_t op, ring_status_t expected) {
  CHECK_STATUS(ring_core_submit(member->core, member->now, &op, NULL), RING_OK);
  ring_event_t event = run(member, 60000 * MS);
  CHECK(event.kind == RING_EV_DONE);
  CHECK_STATUS(event.status, expected);
  return event;
}

static void put(struct member *member, const char *key, ring_bytes_t value) {
  ring_op_t op = new_op(RING_OP_PUT, 1, key, "");
  op.value = value;
  call(member, op, RING_OK);
}

static void check_value(struct member *member, const char *key, ring_bytes_t expected) {
  ring_bytes_t value = call(member, new_op(RING_OP_GET, 1, key, ""), RING_OK).data;
  CHECK(value.len == expected.len);
  CHECK(value.len == 0 || memcmp(value.ptr, expected.ptr, value.len) == 0);
}

static void compact(struct member *member) {
  feed(member, RING_IN_COMPACT_WAL, 0);
  run(member, 200 * MS);
}

static ring_core_options_t options_for(const struct disk *disk, ring_file_t files[FILES_MAX]) {
  ring_core_options_t options = {
      .size = sizeof options,
      .flags = RING_CORE_DURABLE | RING_CORE_EXTENDED,
      .name = ring_text("a"),
      .shards = 2,
      .now_ns = 86400000 * MS,
      .files = files,
      .n_files = disk_list(disk, files),
  };
  options.seed = random_bits();
  return options;
}

static struct member start(struct disk *disk) {
  ring_file_t files[FILES_MAX];
  ring_core_options_t options = options_for(disk, files);
  struct member member = {.disk = disk, .now = options.now_ns};
  ring_error_t error = {.size = sizeof error};
  if (ring_core_open(&options, &member.core, &error) != RING_OK) {
    fprintf(stderr, "cannot open: %s\n", error.text);
    exit(1);
  }
  feed(&member, RING_IN_WALL_CLOCK, UINT64_C(1800000000000));
  return member;
}

static struct file *newest(struct disk *disk, enum file_kind kind) {
  struct file *found = NULL;
  for (struct file *file = disk->files; file < disk->files + disk->count; file++) {
    if (!file->exists || kind_of(file->number) != kind) continue;
    if (!found || file->number > found->number) found = file;
  }
  CHECK(found);
  return found;
}

/* Tries to acquire one of the three permits of a semaphore. Only `permits` creates it. */
static ring_op_t acquire_op(const char *holder, uint64_t permits) {
  ring_op_t op = new_op(RING_OP_ACQUIRE, 1, holder, "");
  op.more_flags = RING_TRY | RING_BY_HAND;
  op.limit = permits;
  op.lease_ns = 3600 * SECONDS;
  return op;
}

/* Adds a key, a record of a topic and a holder of a semaphore, all with this name. */
static void add_items(struct member *member, const char *name) {
  put(member, name, ring_text(name));
  call(member, new_op(RING_OP_COMMIT, 1, "", name), RING_OK);
  call(member, acquire_op(name, 3), RING_OK);
}

/* Makes the fixture's image larger than its deltas. */
static const uint8_t padding[2000] = {1, 2, 3};

/* The number of files, without the markers of formats, which have no content. */
static size_t count_with_data(const struct disk *disk) {
  size_t count = 0;
  for (size_t i = 0; i < disk->count; i++) count += kind_of(disk->files[i].number) != MARKER;
  return count;
}

/* Creates an image, two deltas and a WAL, each with data that no other file has. */
static void populate(struct disk *disk) {
  struct member member = start(disk);
  add_items(&member, "image");
  put(&member, "padding", view_of(padding, sizeof padding));
  put(&member, "deleted", ring_text("old"));
  put(&member, "emptied", ring_text("old"));
  compact(&member);

  add_items(&member, "delta");
  compact(&member);

  call(&member, new_op(RING_OP_DELETE, 1, "deleted", ""), RING_OK);
  put(&member, "emptied", none());
  compact(&member);

  add_items(&member, "wal");
  ring_core_free(member.core);
  CHECK(count_with_data(disk) == 4 && disk->count == 5);
}

static void check_contents(struct member *member) {
  check_value(member, "image", ring_text("image"));
  check_value(member, "delta", ring_text("delta"));
  check_value(member, "wal", ring_text("wal"));
  check_value(member, "padding", view_of(padding, sizeof padding));
  check_value(member, "emptied", none());
  call(member, new_op(RING_OP_GET, 1, "deleted", ""), RING_NOT_FOUND);
  call(member, new_op(RING_OP_RANGE, 1, "", ""), RING_OK);
  CHECK(strcmp(member->records, "imagedeltawal") == 0);
  CHECK(call(member, new_op(RING_OP_HOLDERS, 1, "", ""), RING_OK).a == 3);
  call(member, acquire_op("fourth", 0), RING_TAKEN);
}

/* Checks the fixture's data, and again in the files that the reopened member writes. */
static void check_opens_whole(struct disk *disk) {
  for (int round = 0; round < 2; round++) {
    struct member member = start(disk);
    check_contents(&member);
    compact(&member);
    ring_core_free(member.core);
  }
}

static FILE *open_in_fixture(uint64_t number, const char *mode) {
  char path[PATH_BYTES];
  snprintf(path, sizeof path, "%s/%016" PRIx64, fixture_path, number);
  FILE *stream = fopen(path, mode);
  CHECK(stream);
  return stream;
}

static void write_fixture(struct disk *disk) {
  populate(disk);
  CHECK(mkdir(fixture_path, 0777) == 0);
  for (const struct file *file = disk->files; file < disk->files + disk->count; file++) {
    FILE *stream = open_in_fixture(file->number, "wb");
    CHECK(fwrite(file->cached, 1, file->len, stream) == file->len);
    CHECK(fclose(stream) == 0);
  }
}

static void load_fixture(struct disk *disk) {
  disk_erase(disk);
  DIR *directory = opendir(fixture_path);
  CHECK(directory);
  for (struct dirent *entry; (entry = readdir(directory));) {
    if (entry->d_name[0] == '.') continue;
    uint64_t number = strtoull(entry->d_name, NULL, 16);
    FILE *stream = open_in_fixture(number, "rb");
    uint8_t bytes[16384];
    disk_write(disk, number, 0, view_of(bytes, fread(bytes, 1, sizeof bytes, stream)));
    CHECK(feof(stream));
    fclose(stream);
  }
  closedir(directory);
  CHECK(count_with_data(disk) == 4);
}

/* Checks that opening fails with `cause`, and names the file `number` unless that is 0. */
static void check_refusal(ring_core_options_t options, ring_status_t expected, uint64_t number,
                          const char *cause) {
  char name[17] = "";
  if (number) snprintf(name, sizeof name, "%016" PRIx64, number);
  ring_core_t *core = NULL;
  ring_error_t error = {.size = sizeof error};
  ring_status_t status = ring_core_open(&options, &core, &error);
  if (status == expected && !core && strstr(error.text, name) && strstr(error.text, cause)) return;
  fprintf(stderr, "expected %s \"%s\", got %s: %s\n", name, cause, ring_status_name(status),
          error.text);
  exit(1);
}

static void check_files_refused(const struct disk *disk, uint64_t number, const char *cause) {
  ring_file_t files[FILES_MAX];
  check_refusal(options_for(disk, files), RING_IO, number, cause);
}

static void flipped_bits_are_refused(struct disk *disk) {
  for (struct file *file = disk->files; file < disk->files + disk->count; file++) {
    if (kind_of(file->number) == MARKER) continue;
    /* Damage to the last batches of a WAL is indistinguishable from a torn end. */
    size_t end = kind_of(file->number) == SEGMENT ? file->len / 2 : file->len;
    for (size_t at = 0; at < end; at++) {
      uint8_t original = file->cached[at];
      file->cached[at] ^= (uint8_t)(1u << at % 8);
      check_files_refused(disk, file->number, "is damaged");
      file->cached[at] = original;
    }
  }
}

static void truncated_files_are_refused(struct disk *disk) {
  for (struct file *file = disk->files; file < disk->files + disk->count; file++) {
    if (kind_of(file->number) == SEGMENT || kind_of(file->number) == MARKER) continue;
    file->len -= TRAILER_BYTES;
    check_files_refused(disk, file->number, "is damaged");
    file->len += TRAILER_BYTES;
  }
}

static void missing_files_are_refused(struct disk *disk) {
  for (struct file *file = disk->files; file < disk->files + disk->count; file++) {
    enum file_kind kind = kind_of(file->number);
    if (kind == MARKER) continue;
    const char *cause = kind == SEGMENT ? "the WAL is missing" : "is missing";
    file->exists = false;
    check_files_refused(disk, kind == DELTA ? file->number : 0, cause);
    file->exists = true;
  }
}

static void files_of_another_member_are_refused(struct disk *disk) {
  struct disk other = {0};
  populate(&other);
  for (enum file_kind kind = SEGMENT; kind <= IMAGE; kind++) {
    struct file *file = newest(disk, kind);
    struct file original = *file;
    *file = *newest(&other, kind);
    check_files_refused(disk, kind == SEGMENT ? 0 : file->number, "belongs to another member");
    *file = original;
  }
  disk_erase(&other);

  ring_file_t files[FILES_MAX];
  ring_core_options_t options = options_for(disk, files);
  options.name = ring_text("b");
  check_refusal(options, RING_INVALID, 0, "belongs to member \"a\"");
}

static void wrong_numbers_are_refused(struct disk *disk) {
  ring_file_t files[FILES_MAX];
  ring_core_options_t options = options_for(disk, files);
  files[options.n_files++] = files[0];
  check_refusal(options, RING_INVALID, files[0].number, "twice");

  struct file *file = newest(disk, DELTA);
  file->number++;
  check_files_refused(disk, file->number, "was written as");
  file->number = UINT64_C(0x7f00000000000001);
  check_files_refused(disk, file->number, "unknown kind");
}

static uint32_t crc32_of(const uint8_t *bytes, size_t len) {
  uint32_t crc = UINT32_MAX;
  for (size_t i = 0; i < len; i++) {
    crc ^= bytes[i];
    for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ (crc & 1 ? 0xEDB88320 : 0);
  }
  return ~crc;
}

/* `runtime/src/sans_io/format.rs` has the layout of a trailer. */
static void a_later_version_is_refused(struct disk *disk) {
  struct file *file = newest(disk, IMAGE);
  uint8_t *trailer = file->cached + file->len - TRAILER_BYTES;
  trailer[8] = 99;
  uint32_t checksum = crc32_of(trailer + 4, TRAILER_BYTES - 4);
  for (int i = 0; i < 4; i++) trailer[i] = (uint8_t)(checksum >> 8 * i);
  check_files_refused(disk, file->number, "unknown format 99");
}

/* The torn delta is longer than the one that later takes its number. */
static void torn_ends_are_tolerated(struct disk *disk) {
  static const uint8_t torn[8000] = "RGWL";
  const struct file *segment = newest(disk, SEGMENT);
  disk_write(disk, segment->number, segment->len, view_of(torn, 100));
  disk_write(disk, segment->number + 1, 0, none());
  disk_write(disk, newest(disk, DELTA)->number + 1, 0, view_of(torn, sizeof torn));
  disk_write(disk, newest(disk, IMAGE)->number + 2, 0, view_of(torn, 100));
  check_opens_whole(disk);
}

/* A torn delta ends with a value, which may itself be a member's file. */
static void a_value_is_not_mistaken_for_a_trailer(struct disk *disk) {
  const struct file *image = newest(disk, IMAGE);
  disk_write(disk, newest(disk, DELTA)->number + 1, 100, view_of(image->cached, image->len));
  check_opens_whole(disk);
}

/* Each of these values fills a chunk, and a member writes two chunks at a time. */
static const char *const large_keys[] = {"large", "large-1", "large-2"};
static const uint8_t large_value[1 << 20] = {4, 5, 6};
static unsigned kills;

static void check_copy_after_kill(const struct disk *disk) {
  struct disk copy = {0};
  for (const struct file *file = disk->files; file < disk->files + disk->count; file++) {
    if (file->exists) disk_write(&copy, file->number, 0, view_of(file->cached, file->len));
  }
  struct member member = start(&copy);
  check_contents(&member);
  for (size_t i = 0; i < 3; i++) {
    check_value(&member, large_keys[i], view_of(large_value, sizeof large_value));
  }
  ring_core_free(member.core);
  disk_erase(&copy);
  kills++;
}

static void a_large_compaction_survives_a_kill_after_each_effect(struct disk *disk) {
  struct member member = start(disk);
  for (size_t i = 0; i < 3; i++) {
    put(&member, large_keys[i], view_of(large_value, sizeof large_value));
  }
  member.after_file_effect = check_copy_after_kill;
  compact(&member);
  ring_core_free(member.core);
  CHECK(kills > 20);
  CHECK(count_with_data(disk) == 2 && newest(disk, IMAGE)->len > 3 * sizeof large_value);
}

int main(int argc, char **argv) {
  static void (*const tests[])(struct disk *) = {
      check_opens_whole,
      flipped_bits_are_refused,
      truncated_files_are_refused,
      missing_files_are_refused,
      files_of_another_member_are_refused,
      wrong_numbers_are_refused,
      a_later_version_is_refused,
      torn_ends_are_tolerated,
      a_large_compaction_survives_a_kill_after_each_effect,
      a_value_is_not_mistaken_for_a_trailer,
  };
  struct disk disk = {0};
  CHECK(argc == 2 || (argc == 3 && strcmp(argv[1], "write") == 0));
  fixture_path = argv[argc - 1];
  if (argc == 3) write_fixture(&disk);
  for (size_t i = 0; i < sizeof tests / sizeof tests[0]; i++) {
    load_fixture(&disk);
    tests[i](&disk);
  }
  disk_erase(&disk);
  return 0;
}
