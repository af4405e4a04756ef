/* The C program of run.py, which describes it: calls ROLE PLACE CALLERS */
#define _POSIX_C_SOURCE 200809L
#include <libring.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { KEYS = 1000, VALUE_BYTES = 256, BODY_BYTES = 64 };

static ring_node_t *node;
static char filler[VALUE_BYTES];
static libring_op_t *(*op_of_role)(long number);
/* The callers take the numbers from `next` to `end`, between two waits at the barrier. They keep
 * running afterwards, so that run.py can read their counts. */
static pthread_barrier_t barrier;
static atomic_long next;
static long end;

static void check(ring_status_t status, const ring_error_t *err) {
  if (status == RING_OK || status == RING_NOT_FOUND) return;
  fprintf(stderr, "%s\n", err->text);
  exit(1);
}

static libring_op_t *put(long n) {
  char key[32];
  snprintf(key, sizeof key, "k%ld", n % KEYS);
  return libring_op_put("bench", ring_text(key), libring_bytes(filler, VALUE_BYTES));
}

static libring_op_t *miss(long n) {
  char key[32];
  snprintf(key, sizeof key, "absent%ld", n);
  return libring_op_get("bench", ring_text(key));
}

static libring_op_t *request(long n) {
  (void)n;
  return libring_op_request(ring_text("key"), "echo", libring_bytes(filler, BODY_BYTES));
}

static void *make_calls(void *unused) {
  ring_error_t err;
  for (;;) {
    pthread_barrier_wait(&barrier);
    for (long n = next++; n < end; n = next++) {
      libring_result_t *result;
      check(libring_call(node, op_of_role(n), &result, &err), &err);
      libring_result_free(result);
    }
    pthread_barrier_wait(&barrier);
  }
  return unused;
}

static void *echo(void *requests) {
  ring_error_t err;
  for (;;) {
    libring_result_t *item;
    check(libring_iter_next(requests, LIBRING_FOREVER, &item, &err), &err);
    ring_bytes_t body = libring_bytes(item->request->body, item->request->body_len);
    check(libring_call(node, libring_op_respond(item->request, body), NULL, &err), &err);
    libring_result_free(item);
  }
  return NULL;
}

static void spawn(void *(*work)(void *), void *arg) {
  pthread_t thread;
  if (pthread_create(&thread, NULL, work, arg) == 0) return;
  fputs("cannot create a thread\n", stderr);
  exit(1);
}

static void open_node(const char *role, const char *place) {
  ring_error_t err;
  ring_options_t options = {.size = sizeof options};
  const char *secret = getenv("RING_SECRET");
  if (secret && *secret) options.secret = ring_text(secret);
  if (strstr(role, "client")) {
    check(libring_connect(place, &options, &node, &err), &err);
  } else if (strcmp(role, "responder") == 0) {
    options.flags = RING_MEMORY;
    options.listen = ring_text(place);
    check(libring_open(&options, &node, &err), &err);
    libring_iter_t *requests;
    check(libring_iter_open(node, libring_op_handle("echo"), &requests, &err), &err);
    spawn(echo, requests);
  } else {
    options.flags = RING_SHARED_MEMBER;
    options.data_dir = ring_text(place);
    check(libring_open(&options, &node, &err), &err);
  }
}

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

int main(int argc, char **argv) {
  if (argc != 4) return 2;
  const char *role = argv[1];
  unsigned callers = (unsigned)atoi(argv[3]);
  memset(filler, 'x', sizeof filler);
  op_of_role = strstr(role, "request") ? request : strstr(role, "miss") ? miss : put;
  open_node(role, argv[2]);
  pthread_barrier_init(&barrier, NULL, callers + 1);
  for (unsigned i = 0; i < callers; i++) spawn(make_calls, NULL);
  setvbuf(stdout, NULL, _IOLBF, 0);
  puts("ready");
  for (long count; scanf("%ld", &count) == 1;) {
    double began = now();
    next = end;
    end += count;
    pthread_barrier_wait(&barrier);
    pthread_barrier_wait(&barrier);
    printf("%f\n", now() - began);
  }
  return 0;
}
