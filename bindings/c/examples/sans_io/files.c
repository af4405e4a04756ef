/* The member's files, in a locked directory. A file's name is its number in hexadecimal. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "host.h"

#define NAME_DIGITS 16

typedef struct {
  char text[NAME_DIGITS + 1];
} name_t;

/* A file stays open from a write until its sync. Otherwise the sync could miss a write error. */
typedef struct open_file {
  uint64_t number;
  int fd;
  struct open_file *next;
} open_file_t;

static const char *directory_path;
static int directory;
static open_file_t *open_files;

static name_t name_of(uint64_t number) {
  name_t name;
  snprintf(name.text, sizeof name.text, "%016" PRIx64, number);
  return name;
}

static const char *describe_failure(const char *action, uint64_t number) {
  static char text[1024];
  const char *cause = strerror(errno);
  snprintf(text, sizeof text, "cannot %s %s/%s: %s", action, directory_path,
           number ? name_of(number).text : "", cause);
  return text;
}

static bool sync_to_disk(int fd) {
#ifdef F_FULLFSYNC
  return fcntl(fd, F_FULLFSYNC) != -1; // On macOS, fsync() leaves the data in the drive's cache.
#else
  return fsync(fd) == 0;
#endif
}

void files_open(const char *path) {
  directory_path = path;
  if (mkdir(path, 0700) != 0 && errno != EEXIST) fail("create", path);
  directory = open(path, O_RDONLY | O_DIRECTORY);
  if (directory < 0) fail("open", path);
  if (flock(directory, LOCK_EX | LOCK_NB) != 0) fail("get exclusive use of", path);

  // A new directory survives a power loss only after a sync of its parent.
  int parent = openat(directory, "..", O_RDONLY);
  if (parent < 0 || !sync_to_disk(parent)) fail("sync the parent of", path);
  close(parent);
}

static int is_member_file(const struct dirent *entry) {
  const char *name = entry->d_name;
  return strlen(name) == NAME_DIGITS && strspn(name, "0123456789abcdef") == NAME_DIGITS;
}

static ring_bytes_t map_file(const char *name) {
  struct stat status;
  int fd = openat(directory, name, O_RDONLY);
  if (fd < 0 || fstat(fd, &status) != 0) fail("open the file", name);
  size_t size = (size_t)status.st_size;
  void *data = size > 0 ? mmap(NULL, size, PROT_READ, MAP_PRIVATE, fd, 0) : NULL;
  if (data == MAP_FAILED) fail("map the file", name);
  close(fd);
  return libring_bytes(data, size);
}

ring_file_t *files_map(size_t *count) {
  struct dirent **entries;
  int listed = scandir(directory_path, &entries, is_member_file, NULL);
  if (listed < 0) fail("list", directory_path);
  *count = (size_t)listed;
  ring_file_t *files = calloc(*count + 1, sizeof *files);
  if (!files) fail("allocate", "the list of files");
  for (size_t i = 0; i < *count; i++) {
    files[i].number = strtoull(entries[i]->d_name, NULL, 16);
    files[i].data = map_file(entries[i]->d_name);
    free(entries[i]);
  }
  free(entries);
  return files;
}

void files_unmap(ring_file_t *files, size_t count) {
  for (size_t i = 0; i < count; i++) {
    if (files[i].data.len > 0) munmap((void *)files[i].data.ptr, files[i].data.len);
  }
  free(files);
}

/* Returns the file's descriptor, or -1. */
static int open_file(uint64_t number, int flags) {
  for (open_file_t *file = open_files; file; file = file->next) {
    if (file->number == number) return file->fd;
  }
  int fd = openat(directory, name_of(number).text, O_WRONLY | flags, 0600);
  if (fd < 0) return -1;
  open_file_t *file = malloc(sizeof *file);
  if (!file) fail("allocate", "an open file");
  *file = (open_file_t){.number = number, .fd = fd, .next = open_files};
  open_files = file;
  return fd;
}

static void close_file(uint64_t number) {
  for (open_file_t **place = &open_files; *place; place = &(*place)->next) {
    open_file_t *file = *place;
    if (file->number != number) continue;
    *place = file->next;
    close(file->fd);
    free(file);
    return;
  }
}

const char *files_write(uint64_t number, uint64_t offset, ring_bytes_t data) {
  int fd = open_file(number, O_CREAT);
  if (fd < 0) return describe_failure("open", number);
  for (size_t done = 0; done < data.len;) {
    ssize_t written = pwrite(fd, data.ptr + done, data.len - done, (off_t)(offset + done));
    if (written < 0 && errno != EINTR) return describe_failure("write", number);
    if (written > 0) done += (size_t)written;
  }
  return NULL;
}

/* Never retry a failed sync: the kernel may have dropped the data, and then reports success. */
const char *files_sync(uint64_t number) {
  int fd = number == 0 ? directory : open_file(number, 0);
  if (fd < 0 || !sync_to_disk(fd)) return describe_failure("sync", number);
  close_file(number);
  return NULL;
}

const char *files_delete(uint64_t number) {
  close_file(number);
  if (unlinkat(directory, name_of(number).text, 0) != 0) return describe_failure("delete", number);
  return NULL;
}
