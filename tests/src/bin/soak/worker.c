/* A worker process of a shared member: `worker NAME DATA LISTEN JOIN...`.
 *
 * It holds a lock of its own. For each line `PARTITION KEY` of its input it increments that key,
 * and replies with `ok SUM`, `unknown STATUS` or `failed STATUS`. It replies with `lost` instead if
 * it has lost its lease. After SIGTERM it finishes its call and closes its node.
 *
 * It is written in C so that the member runs in a release build of the library. */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "libring.h"

#define MEMBERS_MAX 16

static void print_log(void *arg, int32_t level, ring_bytes_t line) {
  const char *name = level == RING_LOG_ERROR ? "ERROR" : level == RING_LOG_WARN ? "WARN" : "INFO";
  struct timespec now;
  struct tm utc;
  (void)arg;
  clock_gettime(CLOCK_REALTIME, &now);
  gmtime_r(&now.tv_sec, &utc);
  fprintf(stderr, "%02d:%02d:%02d.%03ld %s process %d: %.*s\n", utc.tm_hour, utc.tm_min, utc.tm_sec,
          now.tv_nsec / 1000000, name, (int)getpid(), (int)line.len, (const char *)line.ptr);
}

/* The input is a socket, so this ends the loop in `main`. */
static void end_input(int number) {
  (void)number;
  shutdown(STDIN_FILENO, SHUT_RD);
}

/* Returns false, and replies, unless the worker holds a lock. Each attempt uses a new lock, so that
 * it need not wait for an earlier lease to expire. */
static bool hold_lock(ring_node_t *node, libring_result_t **lock) {
  static unsigned attempts;
  if (*lock && libring_lease_held(node, (*lock)->lease)) return true;
  if (*lock) {
    libring_result_free(*lock);
    *lock = NULL;
    puts("lost");
    return false;
  }
  char name[64];
  snprintf(name, sizeof name, "worker-%d-%u", (int)getpid(), attempts++);
  ring_status_t status = libring_call(node, libring_op_lock(name), lock, NULL);
  if (status == RING_OK) return true;
  *lock = NULL;
  printf("failed %s\n", ring_status_name(status));
  return false;
}

static void increment(ring_node_t *node, const char *partition, const char *key) {
  libring_result_t *result;
  libring_op_t *op = libring_op_increment(partition, ring_text(key), 1);
  ring_status_t status = libring_call(node, op, &result, NULL);
  if (status == RING_OK) {
    printf("ok %" PRId64 "\n", result->sum);
    libring_result_free(result);
  } else {
    const char *outcome = status == RING_OUTCOME_UNKNOWN ? "unknown" : "failed";
    printf("%s %s\n", outcome, ring_status_name(status));
  }
}

int main(int argc, char **argv) {
  ring_bytes_t join[MEMBERS_MAX];
  if (argc < 5 || argc > 4 + MEMBERS_MAX) return 2;
  signal(SIGTERM, end_input);

  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_SHARED_MEMBER; /* This turns `replace_if_damaged` on. */
  options.name = ring_text(argv[1]);
  options.data_dir = ring_text(argv[2]);
  options.listen = ring_text(argv[3]);
  for (int k = 4; k < argc; k++) join[options.n_join++] = ring_text(argv[k]);
  options.join = join;
  options.expect = (uint32_t)options.n_join;
  options.log = print_log;
  options.log_level = RING_LOG_INFO;

  ring_node_t *node;
  ring_error_t err;
  if (libring_open(&options, &node, &err) != RING_OK) {
    fprintf(stderr, "the open failed: %s\n", err.text);
    return 1;
  }
  libring_result_t *lock = NULL;
  char partition[64], key[64];
  while (scanf("%63s %63s", partition, key) == 2) {
    if (hold_lock(node, &lock)) increment(node, partition, key);
    fflush(stdout);
  }
  libring_result_free(lock);
  libring_close(node);
  return 0;
}
