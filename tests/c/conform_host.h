/* The host of sans-IO members, with loopback sockets: a part of conform.c.
 *
 * No member of the suite restarts, so the host confirms syncs and keeps no files. */

enum { CONNECTIONS_MAX = 64, READ_BYTES = 64 * 1024, NS_PER_MS = 1000 * 1000 };

/* 400 days. A time that is mistaken for a duration then gives a wrong result. */
static const uint64_t UPTIME_NS = 400ULL * 24 * 3600 * SECONDS;

/* An unused entry has the `peer` 0. */
typedef struct {
  uint64_t peer;
  int fd;
} connection_t;

/* An unused entry has no `core`. */
typedef struct host {
  ring_core_t *core;
  void (*on_event)(struct host *, const ring_event_t *);
  int listener, gossip; /* -1 on a client */
  connection_t connections[CONNECTIONS_MAX];
  uint64_t last_peer;
} host_t;

static host_t hosts[NODES_MAX];

static uint64_t read_clock_ns(clockid_t clock_id) {
  struct timespec reading;
  CHECK(clock_gettime(clock_id, &reading) == 0);
  return (uint64_t)(reading.tv_sec * SECONDS + reading.tv_nsec);
}

static uint64_t now_ns(void) { return UPTIME_NS + read_clock_ns(CLOCK_MONOTONIC); }

static void pass_input(host_t *host, ring_input_t input) {
  input.size = sizeof input;
  CHECK_STATUS(ring_core_input(host->core, now_ns(), &input), RING_OK);
}

/* Parses an IPv4 `ip:port`. */
static struct sockaddr_in parse_address(ring_bytes_t address) {
  char ip[NAME_BYTES];
  snprintf(ip, sizeof ip, "%.*s", (int)address.len, (const char *)address.ptr);
  char *colon = strchr(ip, ':');
  CHECK(colon);
  *colon = 0;
  struct sockaddr_in parsed = {.sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(colon + 1))};
  CHECK(inet_pton(AF_INET, ip, &parsed.sin_addr) == 1);
  return parsed;
}

static int bind_socket(int type, ring_bytes_t address) {
  struct sockaddr_in own = parse_address(address);
  int fd = socket(AF_INET, type, 0);
  CHECK(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) == 0);
  CHECK(bind(fd, (struct sockaddr *)&own, sizeof own) == 0);
  if (type == SOCK_STREAM) CHECK(listen(fd, CONNECTIONS_MAX) == 0);
  return fd;
}

static connection_t *find_connection(host_t *host, uint64_t peer) {
  for (size_t k = 0; k < CONNECTIONS_MAX; k++)
    if (host->connections[k].peer == peer) return &host->connections[k];
  return NULL;
}

static void add_connection(host_t *host, int fd, uint64_t token) {
  connection_t *unused = find_connection(host, 0);
  CHECK(unused);
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  *unused = (connection_t){++host->last_peer, fd};
  pass_input(host, (ring_input_t){.kind = RING_IN_CONNECTED, .peer = unused->peer, .token = token});
}

static void close_connection(connection_t *connection) {
  close(connection->fd);
  connection->peer = 0;
}

static void on_connection_lost(host_t *host, connection_t *connection) {
  pass_input(host, (ring_input_t){.kind = RING_IN_DISCONNECTED, .peer = connection->peer});
  close_connection(connection);
}

/* ---- Effects. The sockets block, because their buffers far exceed the suite's messages. ---- */

static void dial(host_t *host, const ring_effect_t *effect) {
  struct sockaddr_in to = parse_address(effect->data);
  int fd = socket(AF_INET, SOCK_STREAM, 0);
  CHECK(fd >= 0);
  if (connect(fd, (struct sockaddr *)&to, sizeof to) == 0) {
    add_connection(host, fd, effect->token);
    return;
  }
  close(fd);
  pass_input(host, (ring_input_t){.kind = RING_IN_CONNECT_FAILED, .token = effect->token});
}

static void send_bytes(host_t *host, connection_t *connection, ring_bytes_t data) {
  if (send(connection->fd, data.ptr, data.len, MSG_NOSIGNAL) != (ssize_t)data.len)
    on_connection_lost(host, connection);
}

static void send_datagram(host_t *host, const ring_effect_t *effect) {
  size_t split = (size_t)effect->token;
  struct sockaddr_in to = parse_address(libring_bytes(effect->data.ptr, split));
  CHECK(sendto(host->gossip, effect->data.ptr + split, effect->data.len - split, 0,
               (struct sockaddr *)&to, sizeof to) > 0);
}

static void carry_out(host_t *host, const ring_effect_t *effect) {
  connection_t *connection = find_connection(host, effect->peer);
  switch (effect->kind) {
    case RING_FX_CONNECT:
      dial(host, effect);
      break;
    case RING_FX_SEND:
      if (connection) send_bytes(host, connection, effect->data);
      break;
    case RING_FX_DISCONNECT:
      if (connection) close_connection(connection);
      break;
    case RING_FX_DATAGRAM:
      send_datagram(host, effect);
      break;
    case RING_FX_SYNC:
      pass_input(host, (ring_input_t){.kind = RING_IN_SYNCED, .token = effect->token});
      break;
    case RING_FX_EVENT:
      host->on_event(host, &effect->event);
      break;
    case RING_FX_HALT:
      fprintf(stderr, "halted: %.*s\n", (int)effect->data.len, (const char *)effect->data.ptr);
      exit(1);
    default:
      CHECK(effect->kind == RING_FX_WRITE || effect->kind == RING_FX_DELETE);
  }
}

static void carry_out_all(host_t *host) {
  for (;;) {
    ring_effect_t effect;
    CHECK_STATUS(ring_core_next(host->core, &effect), RING_OK);
    if (effect.kind == RING_FX_NONE) return;
    carry_out(host, &effect);
  }
}

/* ---- Inputs. ---- */

static void receive_bytes(host_t *host, connection_t *connection) {
  uint8_t buffer[READ_BYTES];
  ssize_t len = read(connection->fd, buffer, sizeof buffer);
  if (len <= 0) {
    on_connection_lost(host, connection);
    return;
  }
  ring_bytes_t data = {buffer, (size_t)len};
  pass_input(host, (ring_input_t){.kind = RING_IN_BYTES, .peer = connection->peer, .data = data});
}

static void receive_datagram(host_t *host) {
  uint8_t buffer[READ_BYTES];
  struct sockaddr_in from;
  socklen_t size = sizeof from;
  ssize_t len = recvfrom(host->gossip, buffer, sizeof buffer, 0, (struct sockaddr *)&from, &size);
  CHECK(len >= 0);
  char sender[NAME_BYTES];
  snprintf(sender, sizeof sender, "%s:%d", inet_ntoa(from.sin_addr), ntohs(from.sin_port));
  datagram_t datagram;
  pass_input(host, datagram_from(sender, libring_bytes(buffer, (size_t)len), &datagram));
}

static void on_readable(host_t *host, int fd) {
  if (fd == host->gossip) receive_datagram(host);
  for (size_t k = 0; k < CONNECTIONS_MAX; k++) {
    connection_t *connection = &host->connections[k];
    if (connection->peer && connection->fd == fd) receive_bytes(host, connection);
  }
  int accepted = fd == host->listener ? accept(fd, NULL, NULL) : -1;
  if (accepted >= 0) add_connection(host, accepted, 0);
}

static int ms_until_wakeup(const host_t *host) {
  int64_t deadline = ring_core_deadline(host->core);
  int64_t left_ms = (deadline - (int64_t)now_ns() + NS_PER_MS - 1) / NS_PER_MS;
  if (deadline < 0 || left_ms > WAIT_MS) return WAIT_MS;
  return left_ms > 0 ? (int)left_ms : 0;
}

/* Runs one round of all hosts. Returns whether `other_fd`, which may be -1, is readable. */
static bool run_hosts(int other_fd) {
  struct pollfd polled[1 + NODES_MAX * (2 + CONNECTIONS_MAX)] = {{.fd = other_fd}};
  host_t *owners[COUNT(polled)];
  nfds_t count = 1;
  int timeout_ms = WAIT_MS;
  for (host_t *host = hosts; host < hosts + NODES_MAX; host++) {
    if (!host->core) continue;
    nfds_t first = count;
    polled[count++].fd = host->listener;
    polled[count++].fd = host->gossip;
    for (size_t k = 0; k < CONNECTIONS_MAX; k++)
      if (host->connections[k].peer) polled[count++].fd = host->connections[k].fd;
    for (nfds_t k = first; k < count; k++) owners[k] = host;
    int left_ms = ms_until_wakeup(host);
    if (left_ms < timeout_ms) timeout_ms = left_ms;
  }
  for (nfds_t k = 0; k < count; k++) polled[k].events = POLLIN;
  CHECK(poll(polled, count, timeout_ms) >= 0);
  for (nfds_t k = 1; k < count; k++)
    if (polled[k].revents) on_readable(owners[k], polled[k].fd);
  for (host_t *host = hosts; host < hosts + NODES_MAX; host++) {
    if (!host->core) continue;
    if (ms_until_wakeup(host) == 0) pass_input(host, (ring_input_t){.kind = RING_IN_WAKEUP});
    carry_out_all(host);
  }
  return polled[0].revents != 0;
}

/* A sans-IO member has no RING_HOLD. The suite sends no request before `serve`. */
static ring_status_t open_host(host_t *host, const ring_options_t *given) {
  bool is_client = given->flags & RING_CLIENT;
  ring_core_options_t options = {
      .size = sizeof options,
      .flags = RING_CORE_EXTENDED | (is_client ? RING_CLIENT : RING_CORE_DURABLE),
      .name = given->name,
      .join = given->join,
      .n_join = given->n_join,
      .seed = read_clock_ns(CLOCK_REALTIME),
      .now_ns = now_ns(),
      .address = given->listen,
      .gossip = given->listen,
  };
  last_error.size = sizeof last_error;
  ring_status_t status = ring_core_open(&options, &host->core, &last_error);
  if (status != RING_OK) return status;
  host->listener = is_client ? -1 : bind_socket(SOCK_STREAM, given->listen);
  host->gossip = is_client ? -1 : bind_socket(SOCK_DGRAM, given->listen);
  uint64_t wall_ms = read_clock_ns(CLOCK_REALTIME) / NS_PER_MS;
  pass_input(host, (ring_input_t){.kind = RING_IN_WALL_CLOCK, .token = wall_ms});
  carry_out_all(host);
  return RING_OK;
}

static void close_host(host_t *host) {
  ring_core_free(host->core);
  host->core = NULL;
  if (host->listener >= 0) close(host->listener);
  if (host->gossip >= 0) close(host->gossip);
  for (size_t k = 0; k < CONNECTIONS_MAX; k++)
    if (host->connections[k].peer) close_connection(&host->connections[k]);
}
