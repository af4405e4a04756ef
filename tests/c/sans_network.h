/*
 * The simulated network of sans-IO members. A connection delivers its bytes in order until it
 * breaks. Datagrams are lost, duplicated and reordered.
 */
#ifndef SANS_NETWORK_H
#define SANS_NETWORK_H
#include "sans_random.h"
#include "sans_datagram.h"

enum { MEMBERS = 5, CONNECTIONS_MAX = 4096 };

static const char *const ADDRESSES[MEMBERS] = {"192.0.2.1:7000", "192.0.2.2:7000", "192.0.2.3:7000",
                                               "192.0.2.4:7000", "192.0.2.5:7000"};

/* An input in flight. Its data follows it in memory. */
struct packet {
  struct packet *next;
  uint64_t arrival;
  ring_input_t input;
};

struct connection {
  size_t ends[2];
  bool is_open, loses_data;
  uint64_t last_arrival[2];
};

struct network {
  uint64_t now;
  bool is_faulty;
  bool is_listening[MEMBERS];
  uint64_t isolated_until[MEMBERS];
  struct packet *inbox[MEMBERS]; /* ordered by arrival */
  struct connection connections[CONNECTIONS_MAX];
  uint64_t last_connection;
};

static size_t member_at(ring_bytes_t address) {
  size_t member = 0;
  CHECK(address.len == strlen(ADDRESSES[0]));
  while (member < MEMBERS && memcmp(address.ptr, ADDRESSES[member], address.len) != 0) member++;
  CHECK(member < MEMBERS);
  return member;
}

static bool can_reach(const struct network *net, size_t from, size_t to) {
  bool is_cut = net->now < net->isolated_until[from] || net->now < net->isolated_until[to];
  return net->is_listening[to] && !is_cut;
}

static uint64_t random_arrival(const struct network *net) {
  return net->now + below(net->is_faulty && one_in(10) ? 60 * MS : 4 * MS);
}

static void enqueue(struct network *net, size_t to, uint64_t arrival, ring_input_t input) {
  if (!net->is_listening[to]) return;
  struct packet *packet = allocate_with(sizeof *packet, input.data);
  packet->arrival = arrival;
  packet->input = input;
  packet->input.data = view_of(packet + 1, input.data.len);
  struct packet **place = &net->inbox[to];
  while (*place && (*place)->arrival <= arrival) place = &(*place)->next;
  packet->next = *place;
  *place = packet;
}

/* Queues an input for one end of connection `input.peer`, behind all that is in flight to it. */
static void enqueue_in_order(struct network *net, size_t end, ring_input_t input) {
  struct connection *connection = &net->connections[input.peer];
  uint64_t arrival = random_arrival(net);
  if (arrival > connection->last_arrival[end]) connection->last_arrival[end] = arrival;
  enqueue(net, connection->ends[end], connection->last_arrival[end], input);
}

static void network_connect(struct network *net, size_t from, const ring_effect_t *effect) {
  size_t to = member_at(effect->data);
  ring_input_t input = {.kind = RING_IN_CONNECT_FAILED, .token = effect->token};
  if (!can_reach(net, from, to) || (net->is_faulty && one_in(10))) {
    enqueue(net, from, random_arrival(net), input);
    return;
  }
  input.kind = RING_IN_CONNECTED;
  input.peer = ++net->last_connection;
  CHECK(input.peer < CONNECTIONS_MAX);
  net->connections[input.peer] = (struct connection){.ends = {from, to}, .is_open = true};
  enqueue_in_order(net, 0, input);
  input.token = 0;
  enqueue_in_order(net, 1, input);
}

static void network_send(struct network *net, size_t from, const ring_effect_t *effect) {
  CHECK(effect->peer <= net->last_connection);
  const struct connection *connection = &net->connections[effect->peer];
  ring_input_t input = {.kind = RING_IN_BYTES, .peer = effect->peer, .data = effect->data};
  if (connection->is_open) enqueue_in_order(net, connection->ends[0] == from, input);
}

static void network_send_datagram(struct network *net, size_t from, const ring_effect_t *effect) {
  CHECK(effect->token < effect->data.len);
  size_t to = member_at(view_of(effect->data.ptr, effect->token));
  if (!can_reach(net, from, to) || (net->is_faulty && one_in(10))) return;
  ring_bytes_t payload = {effect->data.ptr + effect->token, effect->data.len - effect->token};
  datagram_t datagram;
  ring_input_t input = datagram_from(ADDRESSES[from], payload, &datagram);
  enqueue(net, to, random_arrival(net), input);
  if (net->is_faulty && one_in(10)) enqueue(net, to, random_arrival(net), input);
}

static void network_close(struct network *net, uint64_t peer, bool loses_data) {
  struct connection *connection = &net->connections[peer];
  if (!connection->is_open) return;
  connection->is_open = false;
  connection->loses_data = loses_data;
  ring_input_t input = {.kind = RING_IN_DISCONNECTED, .peer = peer};
  enqueue_in_order(net, 0, input);
  enqueue_in_order(net, 1, input);
}

/* Breaks about `percent` % of a member's connections. */
static void network_break(struct network *net, size_t member, uint64_t percent) {
  for (uint64_t peer = 1; peer <= net->last_connection; peer++) {
    const size_t *ends = net->connections[peer].ends;
    bool is_own = ends[0] == member || ends[1] == member;
    if (is_own && below(100) < percent) network_close(net, peer, one_in(2));
  }
}

/* Closes the sockets of a member that has crashed. */
static void network_detach(struct network *net, size_t member) {
  net->is_listening[member] = false;
  network_break(net, member, 100);
  while (net->inbox[member]) {
    struct packet *packet = net->inbox[member];
    net->inbox[member] = packet->next;
    free(packet);
  }
}

/* Returns the next packet that has arrived, which the caller frees, or NULL. */
static struct packet *network_receive(struct network *net, size_t member) {
  while (net->inbox[member] && net->inbox[member]->arrival <= net->now) {
    struct packet *packet = net->inbox[member];
    net->inbox[member] = packet->next;
    const ring_input_t *input = &packet->input;
    if (input->kind != RING_IN_BYTES || !net->connections[input->peer].loses_data) return packet;
    free(packet);
  }
  return NULL;
}
#endif
