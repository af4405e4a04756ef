/* The seeded RNG of the simulated disk and network, and their memory helpers. */
#ifndef SANS_RANDOM_H
#define SANS_RANDOM_H
#include <stdbool.h>
#include "check.h"

#define MS UINT64_C(1000000)

static uint64_t random_state;

/* SplitMix64. */
static inline uint64_t random_bits(void) {
  uint64_t bits = (random_state += 0x9E3779B97F4A7C15ULL);
  bits = (bits ^ (bits >> 30)) * 0xBF58476D1CE4E5B9ULL;
  bits = (bits ^ (bits >> 27)) * 0x94D049BB133111EBULL;
  return bits ^ (bits >> 31);
}

static inline uint64_t below(uint64_t limit) {
  return random_bits() % limit;
}

static inline bool one_in(uint64_t count) {
  return below(count) == 0;
}

static inline ring_bytes_t view_of(const void *data, size_t len) {
  ring_bytes_t view = {data, len};
  return view;
}

/* Allocates `size` zeroed bytes, and copies `data` to offset `size`. */
static inline void *allocate_with(size_t size, ring_bytes_t data) {
  uint8_t *memory = calloc(1, size + data.len);
  CHECK(memory);
  if (data.len) memcpy(memory + size, data.ptr, data.len);
  return memory;
}
#endif
