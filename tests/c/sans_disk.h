/*
 * The simulated directory of a sans-IO member, with a page cache.
 *
 * - A write is readable at once, also after a kill. Only a sync of its file makes it durable.
 * - Only a sync of the directory makes the creation or deletion of a file durable.
 * - A power cut keeps any subset of the blocks, creations and deletions that are not durable.
 * - A failed sync marks blocks as clean without writing them, as Linux does.
 */
#ifndef SANS_DISK_H
#define SANS_DISK_H
#include "sans_random.h"

/* Blocks are small, so that small writes tear too. */
enum { BLOCK = 128, FILES_MAX = 256 };

/* The top byte of a file's number. */
enum file_kind { SEGMENT, DELTA, IMAGE, QUARANTINE, MARKER, DOUBT };

struct file {
  uint64_t number;
  bool exists, exists_durably;
  size_t len, durable_len, blocks;
  uint8_t *cached, *durable;
  bool *dirty;
};

/* The files in the order of their creation, with those whose deletion is not durable. */
struct disk {
  struct file files[FILES_MAX];
  size_t count;
};

static inline enum file_kind kind_of(uint64_t number) {
  return (enum file_kind)(number >> 56);
}

static inline struct file *disk_find(struct disk *disk, uint64_t number) {
  for (size_t i = 0; i < disk->count; i++) {
    if (disk->files[i].exists && disk->files[i].number == number) return &disk->files[i];
  }
  return NULL;
}

/* Lists the files for ring_core_open, in a random order, and returns their count. */
static inline size_t disk_list(const struct disk *disk, ring_file_t list[FILES_MAX]) {
  size_t count = 0;
  for (size_t i = 0; i < disk->count; i++) {
    const struct file *file = &disk->files[i];
    if (!file->exists) continue;
    size_t place = below(count + 1);
    if (place < count) list[count] = list[place];
    list[place].number = file->number;
    list[place].data = view_of(file->cached, file->len);
    count++;
  }
  return count;
}

static inline void *extend_with_zeros(void *memory, size_t size, size_t new_size) {
  uint8_t *extended = realloc(memory, new_size);
  CHECK(extended);
  memset(extended + size, 0, new_size - size);
  return extended;
}

static inline void disk_write(struct disk *disk, uint64_t number, size_t at, ring_bytes_t data) {
  struct file *file = disk_find(disk, number);
  if (!file) {
    CHECK(disk->count < FILES_MAX);
    file = &disk->files[disk->count++];
    *file = (struct file){.number = number, .exists = true};
  }
  if (data.len == 0) return;
  size_t end = at + data.len;
  size_t blocks = (end + BLOCK - 1) / BLOCK;
  if (blocks > file->blocks) {
    file->cached = extend_with_zeros(file->cached, file->blocks * BLOCK, blocks * BLOCK);
    file->durable = extend_with_zeros(file->durable, file->blocks * BLOCK, blocks * BLOCK);
    file->dirty = extend_with_zeros(file->dirty, file->blocks, blocks);
    file->blocks = blocks;
  }
  memcpy(file->cached + at, data.ptr, data.len);
  for (size_t block = at / BLOCK; block < blocks; block++) file->dirty[block] = true;
  if (end > file->len) file->len = end;
}

/* Writes about `percent` % of the dirty blocks, and marks all of them as clean. */
static inline void write_back(struct file *file, uint64_t percent) {
  for (size_t block = 0; block < file->blocks; block++) {
    if (file->dirty[block] && below(100) < percent) {
      memcpy(file->durable + block * BLOCK, file->cached + block * BLOCK, BLOCK);
    }
    file->dirty[block] = false;
  }
}

static inline void disk_sync_directory(struct disk *disk) {
  size_t kept = 0;
  for (size_t i = 0; i < disk->count; i++) {
    struct file file = disk->files[i];
    if (file.exists) {
      file.exists_durably = true;
      disk->files[kept++] = file;
    } else {
      free(file.cached);
      free(file.durable);
      free(file.dirty);
    }
  }
  disk->count = kept;
}

/* Carries out RING_FX_WRITE, RING_FX_SYNC or RING_FX_DELETE. */
static inline void disk_apply(struct disk *disk, const ring_effect_t *effect) {
  struct file *file = disk_find(disk, effect->peer);
  if (effect->kind == RING_FX_WRITE) {
    disk_write(disk, effect->peer, effect->token, effect->data);
  } else if (effect->kind == RING_FX_DELETE) {
    CHECK(file);
    file->exists = false;
  } else if (effect->peer == 0) {
    disk_sync_directory(disk);
  } else {
    CHECK(file);
    write_back(file, 100);
    file->durable_len = file->len;
  }
}

/* Carries out a part of an effect that fails. */
static inline void disk_fail(struct disk *disk, const ring_effect_t *effect) {
  if (effect->kind == RING_FX_WRITE) {
    ring_bytes_t part = view_of(effect->data.ptr, below(effect->data.len + 1));
    disk_write(disk, effect->peer, effect->token, part);
  } else if (effect->kind == RING_FX_SYNC && effect->peer != 0) {
    struct file *file = disk_find(disk, effect->peer);
    CHECK(file);
    write_back(file, 50 * below(2));
  }
}

/* Returns the number of files that survive with torn contents. */
static inline unsigned disk_cut_power(struct disk *disk) {
  unsigned torn = 0;
  for (size_t i = 0; i < disk->count; i++) {
    struct file *file = &disk->files[i];
    if (one_in(2)) file->exists = file->exists_durably;
    if (!file->exists) continue;
    struct file *oldest = disk_find(disk, file->number);
    if (oldest != file) oldest->exists = false; /* its number was reused */
    if (file->len == 0) continue;

    write_back(file, 50 * below(3));
    size_t len = file->len;
    if (one_in(2)) len -= below(file->len - file->durable_len + 1);
    memset(file->durable + len, 0, file->len - len);
    torn += memcmp(file->cached, file->durable, file->len) != 0;
    memcpy(file->cached, file->durable, file->len);
    file->len = len;
    file->durable_len = len;
  }
  disk_sync_directory(disk);
  return torn;
}

static inline void disk_erase(struct disk *disk) {
  for (size_t i = 0; i < disk->count; i++) disk->files[i].exists = false;
  disk_sync_directory(disk);
}
#endif
