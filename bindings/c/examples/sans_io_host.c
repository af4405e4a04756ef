/* A durable member in one thread, with this program's own sockets and files. This file has the
 * event loop, and sans_io/ has the network, the files and the application.
 *
 *   cc sans_io_host.c sans_io/{files,network,service}.c $(pkg-config --cflags --libs ring) -o host
 *   ./host a 127.0.0.1:7001 data-a &
 *   ./host b 127.0.0.1:7002 data-b 127.0.0.1:7001 &
 *   ring --connect 127.0.0.1:7001 request --key ada visit
 *
 * The links are neither encrypted nor authenticated, so use only a trusted network. There is no
 * shutdown procedure: a signal may end the process at any time.
 */
#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "sans_io/host.h"

#define WAIT_MS_MAX 1000 // How often the wall clock and the network's timeouts are checked.
#define CLOCK_STEP_MS_MIN 100

static const char USAGE[] =
    "usage: host NAME IP:PORT DIRECTORY                  bootstrap a cluster of one\n"
    "       host NAME IP:PORT DIRECTORY NAME=IP:PORT...  bootstrap with these initial members\n"
    "       host NAME IP:PORT DIRECTORY IP:PORT...       join the cluster at these addresses\n";

ring_core_t *core;

static bool disk_failed;
static ring_input_t synced; // The latest sync, if the member has yet to learn of it.

static uint64_t read_clock_ns(clockid_t id) {
  struct timespec reading;
  if (clock_gettime(id, &reading) != 0) fail("read", "the clock");
  return (uint64_t)reading.tv_sec * 1000 * NS_PER_MS + (uint64_t)reading.tv_nsec;
}

/* A clock that stopped while the machine slept would make an expired lease seem valid. */
uint64_t now_ns(void) {
#ifdef CLOCK_BOOTTIME
  return read_clock_ns(CLOCK_BOOTTIME);
#else
  return read_clock_ns(CLOCK_MONOTONIC); // On macOS, this clock includes sleep.
#endif
}

void fail(const char *action, const char *object) {
  fprintf(stderr, "cannot %s %s: %s\n", action, object, strerror(errno));
  exit(1);
}

static void check_core(ring_status_t status) {
  if (status == RING_OK) return;
  ring_error_t err = {.size = sizeof err};
  ring_core_error(core, &err);
  check(status, &err);
}

void pass_input(ring_input_t input) {
  input.size = sizeof input;
  check_core(ring_core_input(core, now_ns(), &input));
}

/* Passes the wall clock at the first call, and whenever it has been set since. */
static void update_wall_clock(void) {
  static int64_t known_offset_ms;
  uint64_t wall_ms = read_clock_ns(CLOCK_REALTIME) / NS_PER_MS;
  int64_t offset_ms = (int64_t)wall_ms - (int64_t)(now_ns() / NS_PER_MS);
  if (llabs(offset_ms - known_offset_ms) < CLOCK_STEP_MS_MIN) return;
  known_offset_ms = offset_ms;
  pass_input((ring_input_t){.kind = RING_IN_WALL_CLOCK, .token = wall_ms});
}

static void open_member(const char *name, const char *address, char **peers, size_t peer_count) {
  ring_core_options_t options = {
      .size = sizeof options,
      .flags = RING_CORE_DURABLE | RING_CORE_EXTENDED | RING_CORE_FLOW_CONTROL | RING_CORE_NEWEST,
      .name = ring_text(name),
      .address = ring_text(address),
      .gossip = ring_text(address),
  };
  if (getentropy(&options.seed, sizeof options.seed) != 0) fail("generate", "a seed");

  ring_bytes_t *list = calloc(peer_count + 1, sizeof *list);
  if (!list) fail("allocate", "the list of peers");
  for (size_t i = 0; i < peer_count; i++) list[i] = ring_text(peers[i]);
  if (peer_count > 0 && strchr(peers[0], '=')) {
    options.members = list;
    options.n_members = peer_count;
  } else {
    options.join = list;
    options.n_join = peer_count;
  }

  ring_file_t *files = files_map(&options.n_files);
  options.files = files;
  options.now_ns = now_ns();
  ring_error_t err = {.size = sizeof err};
  check(ring_core_open(&options, &core, &err), &err);
  files_unmap(files, options.n_files);
  free(list);
}

/* These calls block the loop. A host with a slow disk queues them for a second thread. */
static void change_files(const ring_effect_t *effect) {
  if (disk_failed) return;
  const char *error;
  if (effect->kind == RING_FX_WRITE) {
    error = files_write(effect->peer, effect->token, effect->data);
  } else if (effect->kind == RING_FX_DELETE) {
    error = files_delete(effect->peer);
  } else {
    network_flush(); // The peers can work while this member waits for its disk.
    error = files_sync(effect->peer);
    if (!error) synced = (ring_input_t){.kind = RING_IN_SYNCED, .token = effect->token};
  }
  if (error) {
    disk_failed = true;
    pass_input((ring_input_t){.kind = RING_IN_STORE_FAILED, .data = ring_text(error)});
  }
}

/* Returns false once the member has halted. */
static bool carry_out_effects(void) {
  for (;;) {
    ring_effect_t effect;
    check_core(ring_core_next(core, &effect));
    ring_bytes_t data = effect.data;
    switch (effect.kind) {
    case RING_FX_NONE:
      return true;
    case RING_FX_CONNECT:
      network_connect(data, effect.token);
      break;
    case RING_FX_SEND:
      network_send(effect.peer, data);
      break;
    case RING_FX_DISCONNECT:
      network_disconnect(effect.peer);
      break;
    case RING_FX_DATAGRAM: {
      size_t split = (size_t)effect.token;
      ring_bytes_t payload = libring_bytes(data.ptr + split, data.len - split);
      network_send_datagram(libring_bytes(data.ptr, split), payload);
      break;
    }
    case RING_FX_WRITE:
    case RING_FX_SYNC:
    case RING_FX_DELETE:
      change_files(&effect);
      break;
    case RING_FX_EVENT:
      service_on_event(&effect.event);
      break;
    case RING_FX_HALT:
      fprintf(stderr, "halted: %.*s\n", (int)data.len, (const char *)data.ptr);
      return false;
    }
  }
}

/* Rounds up, so that the loop does not spin during the last millisecond. */
static int wait_ms(int64_t deadline_ns) {
  if (deadline_ns < 0) return WAIT_MS_MAX;
  int64_t left_ns = deadline_ns - (int64_t)now_ns();
  if (left_ns <= 0) return 0;
  return left_ns < WAIT_MS_MAX * NS_PER_MS ? (int)(left_ns / NS_PER_MS) + 1 : WAIT_MS_MAX;
}

static void collect_inputs(void) {
  int64_t deadline_ns = ring_core_deadline(core);
  network_poll(synced.kind ? 0 : wait_ms(deadline_ns));
  update_wall_clock();
  // A confirmation can cause the next write. One per round lets the network run in between.
  if (synced.kind) pass_input(synced);
  synced.kind = 0;
  // Timers come last, so that a heartbeat that has already arrived prevents an election.
  if (wait_ms(deadline_ns) == 0) pass_input((ring_input_t){.kind = RING_IN_WAKEUP});
}

int main(int argc, char **argv) {
  if (argc < 4) {
    fputs(USAGE, stderr);
    return 2;
  }
  const char *name = argv[1];
  const char *address = argv[2];
  setvbuf(stdout, NULL, _IOLBF, 0);
  signal(SIGPIPE, SIG_IGN);

  files_open(argv[3]);
  open_member(name, address, argv + 4, (size_t)argc - 4);
  update_wall_clock();
  service_start();
  network_open(address);
  printf("%s listens at %s\n", name, address);

  while (carry_out_effects()) collect_inputs();
  ring_core_free(core);
  return 1;
}
