/* The callers of tests/src/fresh_reads.rs. They use a shared member, and never host it.
 *
 *   fresh_reads DIRECTORY write FIFO...   increments a key, and writes each sum to the FIFOs
 *   fresh_reads DIRECTORY read FIFO       reads the key after each sum, and fails if it is lower
 */
#include <fcntl.h>
#include <inttypes.h>
#include <unistd.h>

#include "check.h"
#include "libring.h"

enum { READERS_MAX = 4, READS_PER_SUM = 100, MISSES_PER_REPORT = 200 };

static void write_sums(ring_node_t *node, int n_fifos, char **paths) {
  int fifos[READERS_MAX];
  CHECK(n_fifos <= READERS_MAX);
  for (int i = 0; i < n_fifos; i++) CHECK((fifos[i] = open(paths[i], O_RDWR | O_NONBLOCK)) >= 0);
  for (;;) {
    ring_op_t op = ring_op(RING_OP_INCREMENT);
    op.partition = ring_text("counts");
    op.key = ring_text("n");
    op.amount = 1;
    ring_event_t done;
    CHECK_STATUS(ring_call(node, &op, &done, NULL), RING_OK);
    /* The FIFO of a paused reader may be full. */
    for (int i = 0; i < n_fifos; i++)
      if (write(fifos[i], &done.b, sizeof done.b) < 0) continue;
    ring_events_release(&done, 1);
  }
}

static uint64_t get(ring_node_t *node, uint64_t *hits) {
  ring_op_t op = ring_op(RING_OP_GET);
  op.partition = ring_text("counts");
  op.key = ring_text("n");
  ring_event_t done;
  ring_status_t status = ring_cached(node, RING_OP_GET, op.partition, &op.key, 1, &done);
  if (status == RING_OK) {
    ++*hits;
  } else {
    CHECK_STATUS(status, RING_AGAIN);
    CHECK_STATUS(ring_call(node, &op, &done, NULL), RING_OK);
  }
  char text[24] = {0};
  CHECK(done.status == RING_OK && done.data.len < sizeof text);
  memcpy(text, done.data.ptr, done.data.len);
  ring_events_release(&done, 1);
  return strtoull(text, NULL, 10);
}

/* Reports are paced by misses, so that they also come often while a host has no read cache. */
static void check_sums(ring_node_t *node, const char *path) {
  static uint64_t sums[8192];
  int fifo = open(path, O_RDWR);
  for (uint64_t reads = 0, hits = 0, reports = 0, least = 0;;) {
    ssize_t length = read(fifo, sums, sizeof sums);
    CHECK(length >= (ssize_t)sizeof *sums);
    uint64_t signalled = sums[(size_t)length / sizeof *sums - 1];
    if (signalled > least) least = signalled;
    for (int i = 0; i < READS_PER_SUM; i++) {
      uint64_t found = get(node, &hits);
      if (found < least) {
        fprintf(stderr, "a stale read: %" PRIu64 " after %" PRIu64 "\n", found, least);
        exit(1);
      }
      least = found;
      if ((++reads - hits) / MISSES_PER_REPORT == reports) continue;
      printf("report %" PRIu64 ": %" PRIu64 " %" PRIu64 "\n", ++reports, reads, hits);
      fflush(stdout);
    }
  }
}

int main(int argc, char **argv) {
  CHECK(argc >= 4);
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_SHARED_MEMBER | RING_CLIENT;
  options.data_dir = ring_text(argv[1]);
  options.timeout_ns = 60 * SECONDS;
  ring_node_t *node;
  CHECK_STATUS(libring_open(&options, &node, NULL), RING_OK);
  if (strcmp(argv[2], "write") == 0) write_sums(node, argc - 3, argv + 3);
  check_sums(node, argv[3]);
}
