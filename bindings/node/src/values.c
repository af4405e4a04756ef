/* Conversions between JavaScript values and the library's byte views (`ring_bytes_t`). */
#include "addon.h"

#include <stdlib.h>

enum { BLOCK_SIZE = 64 << 10, ALIGNMENT = 16, UTF8_MAX = 4 };

struct block {
  struct block *next;
  size_t used, room;
  _Alignas(ALIGNMENT) unsigned char bytes[];
};

static struct block *new_block(arena_t *arena, size_t size) {
  size_t room = size > BLOCK_SIZE ? size : BLOCK_SIZE;
  struct block *block = malloc(sizeof *block + room);
  if (!block) return NULL;
  block->next = arena->first;
  block->used = 0;
  block->room = room;
  return arena->first = block;
}

/* Returns NULL if out of memory. */
void *arena_take(arena_t *arena, size_t size) {
  struct block *block = arena->first;
  size = (size + ALIGNMENT - 1) & ~(size_t)(ALIGNMENT - 1);
  if (!block || block->room - block->used < size) block = new_block(arena, size);
  if (!block) return NULL;
  block->used += size;
  return block->bytes + block->used - size;
}

/* Releases all allocations, but keeps the oldest block for reuse by the next call. */
void arena_clear(arena_t *arena) {
  while (arena->first && arena->first->next) {
    struct block *block = arena->first;
    arena->first = block->next;
    free(block);
  }
  if (arena->first) arena->first->used = 0;
}

void arena_free(arena_t *arena) {
  arena_clear(arena);
  free(arena->first);
  arena->first = NULL;
}

static bool read_text(napi_env env, arena_t *arena, napi_value value, ring_bytes_t *out) {
  struct block *block = arena->first;
  size_t length, room = block ? block->room - block->used : 0;
  if (room > UTF8_MAX) { /* most strings are short: try to copy without measuring first */
    char *to = (char *)block->bytes + block->used;
    if (napi_get_value_string_utf8(env, value, to, room, &length) != napi_ok) return false;
    if (length < room - UTF8_MAX) {
      *out = (ring_bytes_t){(uint8_t *)to, length};
      return arena_take(arena, length) != NULL;
    }
  }
  if (napi_get_value_string_utf8(env, value, NULL, 0, &length) != napi_ok) return false;
  char *to = arena_take(arena, length + 1);
  if (!to || napi_get_value_string_utf8(env, value, to, length + 1, &length) != napi_ok) return false;
  *out = (ring_bytes_t){(uint8_t *)to, length};
  return true;
}

/*
 * Converts a value to a byte view. A string is copied into the arena, a buffer is borrowed, and
 * undefined gives an empty view. Returns false for any other type.
 */
bool read_bytes(napi_env env, arena_t *arena, napi_value value, ring_bytes_t *out) {
  napi_valuetype type;
  bool is_buffer = false;
  void *bytes;
  *out = (ring_bytes_t){NULL, 0};
  if (napi_typeof(env, value, &type) != napi_ok) return false;
  if (type == napi_undefined) return true;
  if (type == napi_string) return read_text(env, arena, value, out);
  if (napi_is_buffer(env, value, &is_buffer) != napi_ok || !is_buffer) return false;
  if (napi_get_buffer_info(env, value, &bytes, &out->len) != napi_ok) return false;
  out->ptr = bytes;
  return true;
}

/* Converts each element of an array with `read_bytes`. Undefined counts as an empty array. */
bool read_list(napi_env env, arena_t *arena, napi_value list, ring_bytes_t **out, size_t *count) {
  napi_valuetype type;
  uint32_t length;
  *out = NULL;
  *count = 0;
  if (napi_typeof(env, list, &type) != napi_ok) return false;
  if (type == napi_undefined) return true;
  if (napi_get_array_length(env, list, &length) != napi_ok) return false;
  *out = arena_take(arena, (length + 1) * sizeof **out);
  if (!*out) return false;
  for (uint32_t i = 0; i < length; i++) {
    napi_handle_scope scope;
    napi_value value;
    bool read = false;
    napi_open_handle_scope(env, &scope);
    if (napi_get_element(env, list, i, &value) == napi_ok) read = read_bytes(env, arena, value, *out + i);
    napi_close_handle_scope(env, scope);
    if (!read) return false;
  }
  *count = length;
  return true;
}

int64_t nanoseconds(double milliseconds) {
  if (milliseconds > 0 && milliseconds < 1e-6) return 1; /* 0 would mean "not given" */
  return milliseconds < 9e12 ? (int64_t)(milliseconds * 1e6) : INT64_MAX;
}

napi_value make_number(napi_env env, double number) {
  napi_value value = NULL;
  napi_create_double(env, number, &value);
  return value;
}

napi_value make_text(napi_env env, const char *text, size_t length) {
  napi_value value = NULL;
  napi_create_string_utf8(env, text, length, &value);
  return value;
}

/* Returns the error as the array [status, text]. */
napi_value make_failure(napi_env env, const ring_error_t *error) {
  napi_value both;
  napi_create_array_with_length(env, 2, &both);
  napi_set_element(env, both, 0, make_number(env, error->code));
  napi_set_element(env, both, 1, make_text(env, ring_error_message(error), NAPI_AUTO_LENGTH));
  return both;
}

/* Returns NULL if the value is not a queue, or was passed to `freeQueue`. */
queue_t *to_queue(napi_env env, napi_value value) {
  void *queue = NULL;
  if (napi_get_value_external(env, value, &queue) == napi_ok) return queue; /* a main queue */
  return napi_unwrap(env, value, &queue) == napi_ok ? queue : NULL;
}

/* Returns the queue that is the call's only argument, or NULL. */
queue_t *read_queue(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value arg;
  return napi_get_cb_info(env, info, &argc, &arg, NULL, NULL) == napi_ok ? to_queue(env, arg) : NULL;
}
