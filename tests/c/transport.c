/* A transport that the host provides: a cluster over socket pairs, and the ownership of each
 * descriptor. */
#include <dirent.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

enum { MEMBERS = 3, NODES = MEMBERS + 1, BACKLOG = 128 };

/* The addresses of the nodes. The client's address is last. Only the host's transport can connect
 * to them. */
static const char *const ADDRESSES[NODES] = {"localhost:3000", "0.0.0.0:0", "the third", "client"};

typedef struct {
  ring_options_t options;
  ring_bytes_t join[MEMBERS];
  ring_cq_t *events;
  ring_node_t *node;
  ring_status_t status;
  pthread_t thread;
} opening_t;

static int count_descriptors(void) {
  int count = 0;
  DIR *folder = opendir("/dev/fd");
  CHECK(folder);
  while (readdir(folder)) count++;
  closedir(folder);
  return count;
}

static ring_transport_t *new_transport(ring_cq_t *cq, uint64_t tag) {
  ring_transport_t *transport = NULL;
  CHECK_STATUS(ring_transport_open(cq, tag, &transport, NULL), RING_OK);
  return transport;
}

static void *open_node(void *arg) {
  opening_t *o = (opening_t *)arg;
  o->status = ring_node_open(&o->options, o->events, &o->node, NULL);
  return NULL;
}

/* Fills in the options of node `n`, which joins through the first `members` addresses. */
static void prepare(opening_t *o, ring_transport_t *transport, int n, int members) {
  memset(o, 0, sizeof *o);
  ring_options_init(&o->options, sizeof o->options);
  for (int i = 0; i < members; i++) o->join[i] = ring_text(ADDRESSES[i]);
  o->options.flags = n < MEMBERS ? RING_MEMORY : RING_CLIENT;
  o->options.name = ring_text(ADDRESSES[n]);
  if (n < MEMBERS) o->options.listen = o->options.name;
  if (n < MEMBERS && members > 1) o->options.expect = (uint32_t)members;
  o->options.shards = 1;
  o->options.timeout_ns = 60 * SECONDS;
  o->options.join = o->join;
  o->options.n_join = (size_t)members;
  o->options.transport = transport;
  o->events = new_queue();
}

static void begin(opening_t *o, ring_transport_t *transport, int n, int members) {
  prepare(o, transport, n, members);
  CHECK(pthread_create(&o->thread, NULL, open_node, o) == 0);
}

static void finish(opening_t *o, ring_status_t expected) {
  CHECK(pthread_join(o->thread, NULL) == 0);
  CHECK_STATUS(o->status, expected);
  ring_cq_free(o->events);
}

/* Passes one end of a new socket pair to ring_transport_accept(), and returns the other. */
static int offer(ring_transport_t *transport, ring_status_t expected) {
  int ends[2];
  CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
  CHECK_STATUS(ring_transport_accept(transport, ends[0], none(), NULL), expected);
  CHECK(close(ends[0]) == 0);
  return ends[1];
}

/* Waits until the other end is closed. */
static void expect_end(int fd) {
  char scrap[4096];
  while (read(fd, scrap, sizeof scrap) > 0) {
  }
  CHECK(close(fd) == 0);
}

static ring_cq_t *wires;
static ring_transport_t *transports[NODES];

/* Serves each RING_EV_CONNECT with a socket pair, until the queue is woken. */
static void *switchboard(void *arg) {
  ring_event_t ev;
  while (ring_cq_wait(wires, -1) == RING_OK) {
    if (ring_cq_drain(wires, &ev, 1) != 1) continue;
    for (int to = 0; to < MEMBERS && ev.kind == RING_EV_CONNECT; to++) {
      int ends[2];
      if (ev.data.len != strlen(ADDRESSES[to])) continue;
      if (memcmp(ev.data.ptr, ADDRESSES[to], ev.data.len) != 0) continue;
      CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
      ring_transport_accept(transports[to], ends[0], ring_text(ADDRESSES[ev.tag]), NULL);
      ring_transport_connected(transports[ev.tag], ev.id, ends[1], NULL);
      CHECK(close(ends[0]) == 0 && close(ends[1]) == 0);
    }
    ring_events_release(&ev, 1);
  }
  return arg;
}

static void a_cluster_bootstraps_and_serves_a_client(void) {
  static uint8_t value[3 << 20];
  opening_t nodes[NODES];
  pthread_t thread;
  ring_event_t done;
  wires = new_queue();
  for (int n = 0; n < NODES; n++) transports[n] = new_transport(wires, (uint64_t)n);
  CHECK(pthread_create(&thread, NULL, switchboard, NULL) == 0);
  for (int n = 0; n < NODES; n++) begin(&nodes[n], transports[n], n, MEMBERS);
  for (int n = 0; n < NODES; n++) finish(&nodes[n], RING_OK);
  expect_end(offer(transports[MEMBERS], RING_CLOSED)); /* a client does not listen */

  for (size_t i = 0; i < sizeof value; i++) value[i] = (uint8_t)(i % 251);
  ring_op_t put = new_op(RING_OP_PUT, 1, "k", ""), get = new_op(RING_OP_GET, 2, "k", "");
  put.value.ptr = value;
  put.value.len = sizeof value;
  CHECK_STATUS(ring_call(nodes[MEMBERS].node, &put, &done, NULL), RING_OK);
  ring_events_release(&done, 1);
  for (int n = 0; n < MEMBERS; n++) {
    CHECK_STATUS(ring_call(nodes[n].node, &get, &done, NULL), RING_OK);
    CHECK(done.data.len == sizeof value && memcmp(done.data.ptr, value, sizeof value) == 0);
    ring_events_release(&done, 1);
  }

  for (int n = 0; n < NODES; n++) ring_node_free(nodes[n].node);
  ring_cq_wakeup(wires);
  CHECK(pthread_join(thread, NULL) == 0);
  for (int n = 0; n < NODES; n++) ring_transport_free(transports[n]);
  ring_cq_free(wires);
}

static ring_id_t next_attempt(ring_cq_t *cq) {
  char address[64];
  ring_event_t ev = next_event(cq, address, sizeof address);
  CHECK(ev.kind == RING_EV_CONNECT && ev.tag == 7 && strcmp(address, ADDRESSES[0]) == 0);
  return ev.id;
}

static void expect_cancelled(ring_cq_t *cq, ring_id_t id) {
  ring_event_t ev = next_event(cq, NULL, 0);
  CHECK(ev.kind == RING_EV_CONNECT_CANCELLED && ev.tag == 7 && ev.id == id);
}

static void what_is_no_connected_stream_is_refused(ring_transport_t *t, ring_id_t id) {
  int datagrams[2];
  CHECK(socketpair(AF_UNIX, SOCK_DGRAM, 0, datagrams) == 0 && close(datagrams[1]) == 0);
  int wrong[] = {open("/dev/null", O_RDWR), socket(AF_UNIX, SOCK_STREAM, 0), datagrams[0], -1};
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
    ring_error_t err = {sizeof err, 0, 0, ""};
    CHECK_STATUS(ring_transport_connected(t, id, wrong[i], &err), RING_INVALID);
    CHECK(strstr(err.text, "a connected stream socket"));
    CHECK_STATUS(ring_transport_accept(t, wrong[i], none(), NULL), RING_INVALID);
    CHECK(wrong[i] == -1 || close(wrong[i]) == 0);
  }
}

static void an_attempt_ends_once(void) {
  opening_t client;
  int ends[2];
  ring_cq_t *cq = new_queue();
  ring_transport_t *t = new_transport(cq, 7);
  begin(&client, t, MEMBERS, 1);
  ring_id_t id = next_attempt(cq);
  what_is_no_connected_stream_is_refused(t, id);
  CHECK_STATUS(ring_transport_failed(t, id, ring_text("not\ntoday \xff")), RING_OK);
  CHECK_STATUS(ring_transport_failed(t, id, none()), RING_CLOSED);

  /* After the attempt has timed out, ring_transport_connected() leaves the socket unchanged. */
  id = next_attempt(cq);
  expect_cancelled(cq, id);
  CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
  CHECK_STATUS(ring_transport_connected(t, id, ends[0], NULL), RING_CLOSED);
  CHECK(write(ends[0], "x", 1) == 1 && !(fcntl(ends[0], F_GETFL) & O_NONBLOCK));

  /* Writing to a peer that is gone raises no SIGPIPE. */
  CHECK(shutdown(ends[1], SHUT_RDWR) == 0);
  CHECK_STATUS(ring_transport_connected(t, next_attempt(cq), ends[0], NULL), RING_OK);
  CHECK(close(ends[0]) == 0 && close(ends[1]) == 0);

  id = next_attempt(cq);
  ring_node_cancel_open(client.events);
  finish(&client, RING_CANCELLED);
  expect_cancelled(cq, id);
  begin(&client, t, MEMBERS, 1); /* a transport can be used for only one node */
  finish(&client, RING_INVALID);
  ring_transport_free(t);
  ring_cq_free(cq);
}

static void the_backlog_is_bounded_and_ends_with_its_transport(void) {
  int peers[BACKLOG];
  ring_cq_t *cq = new_queue();
  ring_transport_t *t = new_transport(cq, 7);
  for (int i = 0; i < BACKLOG; i++) peers[i] = offer(t, RING_OK);
  expect_end(offer(t, RING_AGAIN));
  ring_cq_free(cq);
  ring_transport_free(t);
  for (int i = 0; i < BACKLOG; i++) expect_end(peers[i]);
}

static void on_line(void *events, int32_t level, ring_bytes_t line) {
  static const char full[] = "too many attempts";
  (void)level;
  if (memmem(line.ptr, line.len, full, sizeof full - 1)) ring_cq_wakeup((ring_cq_t *)events);
}

/* Each connection attempt that times out adds two events to the queue. */
static void *attempts_fail_while_the_host_does_not_drain(void *arg) {
  enum { COUNT = 300, EVENTS_MAX = 2048 };
  static char texts[COUNT][16];
  static ring_bytes_t join[COUNT];
  static ring_event_t events[EVENTS_MAX + 1];
  opening_t client;
  ring_cq_t *cq = new_queue(), *full = new_queue();
  for (int i = 0; i < COUNT; i++) {
    snprintf(texts[i], sizeof texts[i], "%d", i);
    join[i] = ring_text(texts[i]);
  }
  prepare(&client, new_transport(cq, 7), MEMBERS, 0);
  client.options.join = join;
  client.options.n_join = COUNT;
  client.options.log = on_line;
  client.options.log_arg = full;
  client.options.log_level = RING_LOG_DEBUG;
  CHECK(pthread_create(&client.thread, NULL, open_node, &client) == 0);
  CHECK_STATUS(ring_cq_wait(full, 60 * SECONDS), RING_AGAIN);
  ring_node_cancel_open(client.events);
  finish(&client, RING_CANCELLED);
  int32_t count = ring_cq_drain(cq, events, EVENTS_MAX + 1);
  CHECK(count > COUNT && count <= EVENTS_MAX);
  ring_events_release(events, (uint32_t)count);
  ring_transport_free(client.options.transport);
  ring_cq_free(full);
  ring_cq_free(cq);
  return arg;
}

static void connections_end_with_their_node(void) {
  opening_t member;
  int ends[2], status;
  ring_cq_t *cq = new_queue();
  ring_transport_t *t = new_transport(cq, 7);
  int early = offer(t, RING_OK);
  begin(&member, t, 0, 0);
  finish(&member, RING_OK);

  CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
  pid_t child = fork();
  if (child == 0) {
    int is_refused = ring_transport_accept(t, ends[0], none(), NULL) == RING_FORKED;
    ring_transport_free(t);
    _exit(!is_refused);
  }
  CHECK(waitpid(child, &status, 0) == child && status == 0);

  /* The node drops a peer that sends garbage, although the host still has the socket. */
  CHECK_STATUS(ring_transport_accept(t, ends[0], none(), NULL), RING_OK);
  CHECK(write(ends[1], "no message of any node\r\n", 24) == 24);
  expect_end(ends[1]);
  CHECK(close(ends[0]) == 0);

  close_all(member.node, cq);
  expect_end(early);
  expect_end(offer(t, RING_CLOSED));
  ring_transport_free(t);
}

int main(void) {
  int before = count_descriptors();
  ring_transport_t *t = NULL;
  CHECK_STATUS(ring_transport_open(NULL, 0, &t, NULL), RING_INVALID);
  CHECK_STATUS(ring_transport_connected(NULL, 1, 0, NULL), RING_INVALID);
  CHECK_STATUS(ring_transport_failed(NULL, 1, none()), RING_INVALID);
  CHECK_STATUS(ring_transport_accept(NULL, 0, none(), NULL), RING_INVALID);
  ring_transport_free(NULL);
  the_backlog_is_bounded_and_ends_with_its_transport();
  CHECK(count_descriptors() == before);

  ring_node_free(new_node()); /* in a build beside the command, tokio keeps a socket pair */
  before = count_descriptors();
  pthread_t beside; /* this test mostly waits, so it runs concurrently */
  CHECK(pthread_create(&beside, NULL, attempts_fail_while_the_host_does_not_drain, NULL) == 0);
  a_cluster_bootstraps_and_serves_a_client();
  an_attempt_ends_once();
  CHECK(pthread_join(beside, NULL) == 0);
  connections_end_with_their_node();
  CHECK(count_descriptors() == before);
  return 0;
}
