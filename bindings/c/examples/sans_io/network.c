/* Non-blocking TCP connections, and a UDP socket on the same port. Addresses must be numeric,
 * because resolving a name would block the loop.
 */
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "host.h"

#define CONNECTIONS_MAX 200 // Leaves descriptors for files, within macOS's default limit of 256.
#define RESERVED_FOR_DIALING 32
#define BUFFER_BYTES_MAX (64 << 20) // Only without flow control can a buffer grow that far.
#define TIMEOUT_NS (UINT64_C(5000) * NS_PER_MS)
#define DATAGRAMS_PER_ROUND 64
#define IP_TEXT_MAX 64
#define ADDRESS_TEXT_MAX 80

typedef struct {
  enum { UNUSED, CONNECTING, ESTABLISHED, CLOSING } state;
  int fd;
  uint64_t peer;
  uint64_t token;       // That of RING_FX_CONNECT, or 0 if the connection was accepted.
  uint64_t deadline_ns; // Applies while CONNECTING or CLOSING.
  uint8_t *buffer;      // The bytes from `start` to `end` have yet to be sent.
  size_t start;
  size_t end;
  size_t capacity;
} connection_t;

typedef struct {
  union {
    struct sockaddr any;
    struct sockaddr_storage storage;
  };
  socklen_t length;
} address_t;

static int listener;
static int gossip;
static connection_t connections[CONNECTIONS_MAX];
static uint64_t last_peer;
static uint8_t received[1 << 20];

/* Parses "127.0.0.1:7001" or "[::1]:7001". */
static bool parse_address(ring_bytes_t text, address_t *address) {
  char copy[ADDRESS_TEXT_MAX] = "";
  if (text.len == 0 || text.len >= sizeof copy) return false;
  memcpy(copy, text.ptr, text.len);
  char *ip = copy;
  char *colon = strrchr(copy, ':');
  if (!colon) return false;
  *colon = '\0';
  if (ip[0] == '[' && colon[-1] == ']') {
    ip++;
    colon[-1] = '\0';
  }
  struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM};
  struct addrinfo *info;
  if (getaddrinfo(ip, colon + 1, &hints, &info) != 0) return false;
  memcpy(&address->storage, info->ai_addr, info->ai_addrlen);
  address->length = info->ai_addrlen;
  freeaddrinfo(info);
  return true;
}

static bool format_address(const address_t *address, char text[ADDRESS_TEXT_MAX]) {
  char ip[IP_TEXT_MAX];
  char port[sizeof "65535"];
  int flags = NI_NUMERICHOST | NI_NUMERICSERV;
  if (getnameinfo(&address->any, address->length, ip, sizeof ip, port, sizeof port, flags) != 0) {
    return false;
  }
  bool is_ipv6 = address->any.sa_family == AF_INET6;
  snprintf(text, ADDRESS_TEXT_MAX, is_ipv6 ? "[%s]:%s" : "%s:%s", ip, port);
  return true;
}

static bool is_transient(int error) {
  return error == EAGAIN || error == EWOULDBLOCK || error == EINTR;
}

static bool enable(int fd, int level, int option) {
  int on = 1;
  return setsockopt(fd, level, option, &on, sizeof on) == 0;
}

static bool set_nonblocking(int fd) {
  return fcntl(fd, F_SETFL, O_NONBLOCK) != -1;
}

void network_open(const char *address) {
  address_t local;
  if (!parse_address(ring_text(address), &local)) {
    errno = EINVAL;
    fail("parse the address", address);
  }
  listener = socket(local.any.sa_family, SOCK_STREAM, 0);
  if (listener < 0 || !set_nonblocking(listener) || !enable(listener, SOL_SOCKET, SO_REUSEADDR) ||
      bind(listener, &local.any, local.length) != 0 || listen(listener, SOMAXCONN) != 0) {
    fail("listen at", address);
  }
  gossip = socket(local.any.sa_family, SOCK_DGRAM, 0);
  if (gossip < 0 || !set_nonblocking(gossip) || bind(gossip, &local.any, local.length) != 0) {
    fail("receive datagrams at", address);
  }
}

/* Takes ownership of `fd`, which may be -1. Returns NULL on failure. */
static connection_t *add_connection(int fd, uint64_t token) {
  if (fd < 0) return NULL;
  size_t i = token ? 0 : RESERVED_FOR_DIALING;
  while (i < CONNECTIONS_MAX && connections[i].state != UNUSED) i++;
  if (i == CONNECTIONS_MAX || !set_nonblocking(fd) || !enable(fd, IPPROTO_TCP, TCP_NODELAY)) {
    close(fd);
    return NULL;
  }
  connections[i] = (connection_t){
      .state = CONNECTING,
      .fd = fd,
      .peer = ++last_peer,
      .token = token,
      .deadline_ns = now_ns() + TIMEOUT_NS,
  };
  return &connections[i];
}

static void establish(connection_t *connection) {
  connection->state = ESTABLISHED;
  pass_input((ring_input_t){
      .kind = RING_IN_CONNECTED, .peer = connection->peer, .token = connection->token});
}

static void close_connection(connection_t *connection) {
  if (connection->state == CONNECTING) {
    pass_input((ring_input_t){.kind = RING_IN_CONNECT_FAILED, .token = connection->token});
  } else if (connection->state == ESTABLISHED) {
    pass_input((ring_input_t){.kind = RING_IN_DISCONNECTED, .peer = connection->peer});
  }
  close(connection->fd);
  free(connection->buffer);
  *connection = (connection_t){.state = UNUSED};
}

/* Returns NULL if the connection was lost after the member had queued an effect for it. */
static connection_t *find_connection(uint64_t peer) {
  for (size_t i = 0; i < CONNECTIONS_MAX; i++) {
    if (connections[i].state == ESTABLISHED && connections[i].peer == peer) return &connections[i];
  }
  return NULL;
}

void network_connect(ring_bytes_t address, uint64_t token) {
  address_t remote;
  int fd = parse_address(address, &remote) ? socket(remote.any.sa_family, SOCK_STREAM, 0) : -1;
  connection_t *connection = add_connection(fd, token);
  if (!connection) {
    pass_input((ring_input_t){.kind = RING_IN_CONNECT_FAILED, .token = token});
  } else if (connect(fd, &remote.any, remote.length) != 0 && errno != EINPROGRESS) {
    close_connection(connection);
  }
}

/* Makes room for `extra` bytes after `end`. Fails if the peer is too far behind. */
static bool reserve(connection_t *connection, size_t extra) {
  size_t unsent = connection->end - connection->start;
  if (unsent + extra > BUFFER_BYTES_MAX) return false;
  if (connection->end + extra <= connection->capacity) return true;
  size_t capacity = 2 * (unsent + extra);
  uint8_t *buffer = malloc(capacity);
  if (!buffer) return false;
  if (unsent > 0) memcpy(buffer, connection->buffer + connection->start, unsent);
  free(connection->buffer);
  connection->buffer = buffer;
  connection->capacity = capacity;
  connection->start = 0;
  connection->end = unsent;
  return true;
}

void network_send(uint64_t peer, ring_bytes_t data) {
  connection_t *connection = find_connection(peer);
  if (!connection || data.len == 0) return;
  if (!reserve(connection, data.len)) {
    close_connection(connection);
    return;
  }
  memcpy(connection->buffer + connection->end, data.ptr, data.len);
  connection->end += data.len;
}

void network_disconnect(uint64_t peer) {
  connection_t *connection = find_connection(peer);
  if (!connection) return;
  connection->state = CLOSING;
  connection->deadline_ns = now_ns() + TIMEOUT_NS;
}

/* Gossip tolerates the loss of a datagram, so errors are ignored. */
void network_send_datagram(ring_bytes_t address, ring_bytes_t payload) {
  address_t remote;
  if (!parse_address(address, &remote)) return;
  sendto(gossip, payload.ptr, payload.len, 0, &remote.any, remote.length);
}

static void send_buffer(connection_t *connection) {
  size_t unsent = connection->end - connection->start;
  if (unsent > 0) {
    ssize_t sent = send(connection->fd, connection->buffer + connection->start, unsent, 0);
    if (sent < 0) {
      if (!is_transient(errno)) close_connection(connection);
      return;
    }
    connection->start += (size_t)sent;
    ring_input_t input = {.kind = RING_IN_SENT, .peer = connection->peer, .token = (uint64_t)sent};
    pass_input(input);
    if (connection->start < connection->end) return;
  }
  connection->start = 0;
  connection->end = 0;
  if (connection->state == CLOSING) close_connection(connection);
}

void network_flush(void) {
  for (size_t i = 0; i < CONNECTIONS_MAX; i++) {
    if (connections[i].state == ESTABLISHED) send_buffer(&connections[i]);
  }
}

static void finish_connecting(connection_t *connection) {
  int error;
  socklen_t size = sizeof error;
  if (getsockopt(connection->fd, SOL_SOCKET, SO_ERROR, &error, &size) == 0 && error == 0) {
    establish(connection);
  } else {
    close_connection(connection);
  }
}

/* Reads only once, so that a busy peer cannot starve the others. */
static void receive_bytes(connection_t *connection) {
  ssize_t size = recv(connection->fd, received, sizeof received, 0);
  if (size < 0 && is_transient(errno)) return;
  if (size <= 0) {
    close_connection(connection);
  } else if (connection->state == ESTABLISHED) {
    ring_bytes_t data = libring_bytes(received, (size_t)size);
    pass_input((ring_input_t){.kind = RING_IN_BYTES, .peer = connection->peer, .data = data});
  }
}

static void serve_connection(connection_t *connection, int events) {
  if (connection->state == CONNECTING) {
    if (events) finish_connecting(connection);
  } else {
    if (events & (POLLIN | POLLHUP | POLLERR)) receive_bytes(connection);
    if ((events & POLLOUT) && connection->state != UNUSED) send_buffer(connection);
  }
  bool has_deadline = connection->state == CONNECTING || connection->state == CLOSING;
  if (has_deadline && now_ns() >= connection->deadline_ns) close_connection(connection);
}

static void receive_datagrams(void) {
  for (int i = 0; i < DATAGRAMS_PER_ROUND; i++) {
    address_t sender = {.length = sizeof sender.storage};
    size_t room = sizeof received - ADDRESS_TEXT_MAX;
    ssize_t size = recvfrom(gossip, received, room, 0, &sender.any, &sender.length);
    char text[ADDRESS_TEXT_MAX];
    if (size < 0 || !format_address(&sender, text)) return;
    // The input has the sender's address before the payload.
    size_t split = strlen(text);
    memmove(received + split, received, (size_t)size);
    memcpy(received, text, split);
    ring_bytes_t data = libring_bytes(received, split + (size_t)size);
    pass_input((ring_input_t){.kind = RING_IN_DATAGRAM, .token = split, .data = data});
  }
}

void network_poll(int timeout_ms) {
  struct pollfd fds[CONNECTIONS_MAX + 2];
  connection_t *polled[CONNECTIONS_MAX];
  nfds_t count = 0;
  for (size_t i = 0; i < CONNECTIONS_MAX; i++) {
    connection_t *connection = &connections[i];
    if (connection->state == UNUSED) continue;
    bool is_idle = connection->state == ESTABLISHED && connection->start == connection->end;
    fds[count] = (struct pollfd){connection->fd, is_idle ? POLLIN : POLLIN | POLLOUT, 0};
    polled[count++] = connection;
  }
  fds[count] = (struct pollfd){gossip, POLLIN, 0};
  fds[count + 1] = (struct pollfd){listener, POLLIN, 0};
  if (poll(fds, count + 2, timeout_ms) < 0) {
    if (is_transient(errno)) return;
    fail("poll", "the sockets");
  }

  for (nfds_t i = 0; i < count; i++) serve_connection(polled[i], fds[i].revents);
  if (fds[count].revents) receive_datagrams();
  if (fds[count + 1].revents) {
    connection_t *connection = add_connection(accept(listener, NULL, NULL), 0);
    if (connection) establish(connection);
  }
}
