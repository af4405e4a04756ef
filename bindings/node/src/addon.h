/* Declarations shared by the files of the addon.
 *
 * Each load of the addon, on the main thread or in a Worker, has its own Node-API environment,
 * called a host. A host has any number of queues, and one thread-safe function through which the
 * library's threads signal new events.
 *
 * All code runs on the thread of its environment, except `host_post` and `host_log`, which take
 * the host's lock. */
#ifndef LIBRING_ADDON_H
#define LIBRING_ADDON_H

#define NAPI_VERSION 10
#include <node_api.h>
#include <pthread.h>
#include <ring.h>
#include <stdatomic.h>
#include <stdbool.h>

/* An arena for the memory of one call, which is freed all at once. */
struct block;
typedef struct {
  struct block *first;
} arena_t;

void *arena_take(arena_t *arena, size_t size);
void arena_clear(arena_t *arena);
void arena_free(arena_t *arena);

/* The slate: shared memory for the numeric arguments and results of an operation.
 * JavaScript accesses them in place, because passing an argument costs more than the rest of
 * the call. lib/record.js has the same layout. */
typedef struct {
  uint32_t op, flags, tag, code;
  double timeout; /* milliseconds; 0: the node's default */
  double limit;
  uint64_t target;
  double expect;
  uint64_t id;
  double taken;
  double lease; /* milliseconds; 0: not given */
  double wait, age, bytes, window, ahead; /* for topics; times are in milliseconds */
  int64_t amount;
} slate_t;

typedef struct node node_t;
typedef struct host host_t;
typedef struct iteration iteration_t;

/* A completion queue. `number` identifies the JavaScript object that reads the queue. */
typedef struct queue {
  host_t *host;
  node_t *node; /* NULL: the queue of a job */
  ring_cq_t *cq; /* NULL: freed */
  uint32_t number;
  uint32_t pending; /* operations that have not ended */
  bool is_simulated;
  struct queue *next, **link; /* in `host->queues`; `link` is the pointer to this queue */
} queue_t;

struct node {
  atomic_int references; /* one per queue that JavaScript holds, one for `node_abandon` */
  host_t *host;
  queue_t queue; /* the main queue; scans and watches have their own, in `host->queues` */
  ring_node_t *handle; /* NULL: freed */
  ring_transport_t *transport;
  bool has_opened; /* whether RING_EV_OPENED was drained */
  struct poll_handle *poll; /* NULL unless the event loop reads for the node */
  int poll_fd;
  node_t *next;
};

enum { EVENTS = 256, INLINE_MAX = 1024 };

/* A record: one event as `drain` writes it. The layout is that of ring_cq_drain_packed(), with one
 * difference: if `body` is not 0, the data does not follow the record. `body` is then the data's
 * 1-based index in the list of bodies. */
typedef struct {
  uint64_t tag, id;
  uint32_t kind;
  int32_t status;
  uint64_t a, b;
  uint32_t length, body;
} record_t;

/* Space for the records of one `drain`, followed by the record of `ask`, because an event
 * handler may call `ask` during a drain. */
enum { RECORD_SIZE = sizeof(record_t) + INLINE_MAX, RECORDS_SIZE = EVENTS * RECORD_SIZE };

struct host {
  atomic_int references; /* one for the environment, and one for each node and iteration */
  pthread_mutex_t lock;
  napi_threadsafe_function wakes; /* under the lock; NULL: the environment has ended */
  uint32_t lines;                 /* under the lock: log lines in transit */
  uint32_t lost;                  /* under the lock: log lines dropped */
  napi_env env;
  uint32_t pending; /* the keep-alive count */
  queue_t *queues;
  node_t *nodes;
  iteration_t *iterations;
  size_t n_iterations, n_iterations_swept; /* now, and after the last sweep */
  ring_sim_t *sim;
  bool is_simulated; /* whether new queues belong to `sim` */
  void **kept;       /* the messages about such queues, until the simulation fetches them */
  size_t n_kept, kept_room;
  arena_t scratch;
  slate_t *slate;
  unsigned char *records;
  ring_event_t events[EVENTS];
};

/* host.c: the kinds of message about a queue. The kind is stored in a message's low bits. */
enum message { MESSAGE_LINE, MESSAGE_WAKE, MESSAGE_OPENED, MESSAGE_FREED };

void host_post(const queue_t *queue, enum message message);
void host_log(const queue_t *queue, int32_t level, ring_bytes_t line);
void host_deliver_kept(host_t *host, napi_value callback);
void host_hold(host_t *host, int32_t change);
void host_add_node(node_t *node);
void host_remove_node(node_t *node);
void host_forget(host_t *host);

/* node.c */
bool read_options(napi_env env, arena_t *arena, napi_value *args, ring_options_t *o);
void node_end(node_t *node);
bool node_abandon(node_t *node);
void node_forget(node_t *node);

/* values.c */
bool read_bytes(napi_env env, arena_t *arena, napi_value value, ring_bytes_t *out);
bool read_list(napi_env env, arena_t *arena, napi_value list, ring_bytes_t **out, size_t *count);
int64_t nanoseconds(double milliseconds);
napi_value make_number(napi_env env, double number);
napi_value make_text(napi_env env, const char *text, size_t length);
napi_value make_failure(napi_env env, const ring_error_t *error);
queue_t *to_queue(napi_env env, napi_value value);
queue_t *read_queue(napi_env env, napi_callback_info info);

/* The functions that the addon exports to JavaScript, grouped by file. */
napi_value host_start(napi_env env, napi_callback_info info);
napi_value host_hold_more(napi_env env, napi_callback_info info);
napi_value node_open(napi_env env, napi_callback_info info);
napi_value node_withdraw(napi_env env, napi_callback_info info);
napi_value node_cancel_open(napi_env env, napi_callback_info info);
napi_value node_close(napi_env env, napi_callback_info info);
napi_value node_free(napi_env env, napi_callback_info info);
napi_value queue_open(napi_env env, napi_callback_info info);
napi_value queue_free(napi_env env, napi_callback_info info);
napi_value queue_drain(napi_env env, napi_callback_info info);
napi_value op_submit(napi_env env, napi_callback_info info);
napi_value op_ask(napi_env env, napi_callback_info info);
napi_value op_cached(napi_env env, napi_callback_info info);
napi_value op_cached_many(napi_env env, napi_callback_info info);
napi_value op_cancel(napi_env env, napi_callback_info info);
napi_value node_health(napi_env env, napi_callback_info info);
napi_value node_is_host(napi_env env, napi_callback_info info);
napi_value node_is_cluster_replaced(napi_env env, napi_callback_info info);
napi_value node_format(napi_env env, napi_callback_info info);
napi_value op_lease_left(napi_env env, napi_callback_info info);
napi_value run_report(napi_env env, napi_callback_info info);
napi_value run_is_held(napi_env env, napi_callback_info info);
napi_value stream_write(napi_env env, napi_callback_info info);
napi_value stream_credit(napi_env env, napi_callback_info info);
napi_value stream_reset(napi_env env, napi_callback_info info);
napi_value job_start(napi_env env, napi_callback_info info);
napi_value job_cancel(napi_env env, napi_callback_info info);
napi_value mirror_new(napi_env env, napi_callback_info info);
napi_value mirror_close(napi_env env, napi_callback_info info);
napi_value mirror_get(napi_env env, napi_callback_info info);
napi_value mirror_size(napi_env env, napi_callback_info info);
napi_value mirror_revision(napi_env env, napi_callback_info info);
napi_value mirror_staleness(napi_env env, napi_callback_info info);
napi_value mirror_scan(napi_env env, napi_callback_info info);
napi_value mirror_next(napi_env env, napi_callback_info info);
napi_value mirror_end_scan(napi_env env, napi_callback_info info);
napi_value transport_connected(napi_env env, napi_callback_info info);
napi_value transport_failed(napi_env env, napi_callback_info info);
napi_value transport_accept(napi_env env, napi_callback_info info);

/* platform.c */
/* Creates a pair of connected stream sockets, which do not block and are closed by `exec`. */
bool make_pair(int ends[2]);

/* simulation.c */
napi_value make_simulation(napi_env env);
void simulation_end(host_t *host);

/* transport.c */
bool transport_begin(napi_env env, node_t *node, napi_value enabled, ring_error_t *error);
void transport_end(node_t *node);

/* loop.c */
napi_value loop_attach(napi_env env, napi_callback_info info);
void loop_detach(node_t *node);

/* queue.c */
ring_status_t queue_begin(queue_t *queue, ring_error_t *error);
void queue_end(queue_t *queue);
void queue_forget(host_t *host, const node_t *node);
size_t pack(napi_env env, const ring_event_t *event, unsigned char *to, napi_value bodies,
            uint32_t *n_bodies);

#endif
