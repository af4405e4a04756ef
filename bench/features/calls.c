/* The C calls of run.py, which describes them: calls DIRECTORY SIZE SECONDS */
#define _POSIX_C_SOURCE 200809L
#include <libring.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { KEYS = 20 };

static ring_node_t *node;
static ring_error_t err = {.size = sizeof err};
static char stored[32], names[KEYS][8];
static ring_bytes_t keys[KEYS], value;

static void check(ring_status_t status) {
  if (status == RING_OK || status == RING_NOT_FOUND) return;
  fprintf(stderr, "%s\n", ring_error_message(&err));
  exit(1);
}

static void call(libring_op_t *op) {
  libring_result_t *result = NULL;
  check(libring_call(node, op, &result, &err));
  libring_result_free(result);
}

static void hit(long n) {
  call(libring_op_get(stored, keys[n % KEYS]));
}

static void miss(long n) {
  char key[32];
  snprintf(key, sizeof key, "absent%ld", n);
  call(libring_op_get(stored, ring_text(key)));
}

static void get_many(long n) {
  (void)n;
  call(libring_op_get_many(stored, keys, KEYS));
}

static void scan(long n) {
  (void)n;
  libring_iter_t *items;
  libring_result_t *item;
  check(libring_iter_open(node, libring_op_scan(stored), &items, &err));
  while (libring_iter_next(items, LIBRING_FOREVER, &item, &err) == RING_OK)
    libring_result_free(item);
  libring_iter_free(items);
}

static void put(long n) {
  call(libring_op_put("written", keys[n % KEYS], value));
}

static void increment(long n) {
  (void)n;
  call(libring_op_increment("written", ring_text("count"), 1));
}

static ring_status_t rewrite(libring_txn_t *txn, void *key) {
  const libring_result_t *found;
  check(libring_txn_call(txn, libring_op_get("written", *(ring_bytes_t *)key), &found));
  return libring_txn_call(txn, libring_op_put("written", *(ring_bytes_t *)key, value), NULL);
}

static void transaction(long n) {
  check(libring_transact(node, rewrite, &keys[n % KEYS], &err));
}

static void lock(long n) {
  (void)n;
  libring_result_t *held;
  check(libring_call(node, libring_op_lock("lock"), &held, &err));
  call(libring_op_release(held->lease));
  libring_result_free(held);
}

static void commit(long n) {
  (void)n;
  call(libring_op_topic_commit("topic", value));
}

static void add(long n) {
  (void)n;
  call(libring_op_job_add("queue", value));
}

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

/* Returns the seconds of one call. `number` continues across runs. */
static double run(void (*work)(long), long *number, double seconds) {
  double began = now();
  long first = *number;
  while (now() - began < seconds)
    for (int i = 0; i < KEYS; i++) work((*number)++);
  return (now() - began) / (double)(*number - first);
}

static void measure(const char *name, void (*work)(long), double seconds) {
  long number = 0;
  run(work, &number, seconds / 2);
  printf("%s\t%f\n", name, run(work, &number, seconds) * 1e6);
}

int main(int argc, char **argv) {
  if (argc != 4) return 2;
  size_t size = strtoul(argv[2], NULL, 10);
  double seconds = atof(argv[3]);
  value = (ring_bytes_t){memset(malloc(size), 'x', size), size};
  snprintf(stored, sizeof stored, "stored-%zu", size);
  for (int i = 0; i < KEYS; i++) {
    snprintf(names[i], sizeof names[i], "k%d", i);
    keys[i] = ring_text(names[i]);
  }
  ring_options_t options = {.size = sizeof options, .flags = RING_SHARED_MEMBER};
  options.data_dir = ring_text(argv[1]);
  check(libring_open(&options, &node, &err));
  measure("get, a hit", hit, seconds);
  measure("get, a miss", miss, seconds);
  measure("get_many of 20", get_many, seconds);
  measure("scan of 20", scan, seconds);
  measure("put", put, seconds);
  measure("increment", increment, seconds);
  measure("transaction", transaction, seconds);
  measure("lock and release", lock, seconds);
  measure("commit of a record", commit, seconds);
  measure("add of a job", add, seconds);
  libring_close(node);
  return 0;
}
