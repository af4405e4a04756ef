/* Builds the input for a datagram that a sans-IO member receives. */
#ifndef SANS_DATAGRAM_H
#define SANS_DATAGRAM_H

#include <assert.h>
#include <ring.h>
#include <string.h>

typedef struct {
  uint8_t bytes[2048];
} datagram_t;

/* The input's data points into `buffer`. */
static inline ring_input_t datagram_from(const char *sender, ring_bytes_t payload,
                                         datagram_t *buffer) {
  size_t split = strlen(sender);
  assert(split + payload.len <= sizeof buffer->bytes);
  memcpy(buffer->bytes, sender, split);
  memcpy(buffer->bytes + split, payload.ptr, payload.len);
  ring_bytes_t data = {buffer->bytes, split + payload.len};
  return (ring_input_t){.kind = RING_IN_DATAGRAM, .token = split, .data = data};
}

#endif
