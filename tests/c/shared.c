/* A process that shares a member, for tests/shared_members.rs. Its arguments are options, such as
 * `data=DIR`. It replies to each line of its input with a numbered line, and closes its node at the
 * end of the input. Log output goes to stderr. */
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"
#include "libring.h"

static void print_log(void *arg, int32_t level, ring_bytes_t line) {
  (void)arg;
  fprintf(stderr, "log %d: %.*s\n", (int)level, (int)line.len, (const char *)line.ptr);
}

/* Puts a new pseudo-terminal in place of the standard input. */
static void attach_terminal(void) {
  int master = posix_openpt(O_RDWR | O_NOCTTY);
  CHECK(master >= 0 && grantpt(master) == 0 && unlockpt(master) == 0);
  CHECK(dup2(open(ptsname(master), O_RDWR | O_NOCTTY), STDIN_FILENO) == STDIN_FILENO);
}

static void set_option(ring_options_t *options, const char *name, const char *value) {
  static ring_bytes_t join[3];
  if (!strcmp(name, "data")) {
    options->data_dir = ring_text(value);
  } else if (!strcmp(name, "name")) {
    options->name = ring_text(value);
  } else if (!strcmp(name, "listen")) {
    options->listen = ring_text(value);
  } else if (!strcmp(name, "metrics")) {
    options->metrics = ring_text(value);
  } else if (!strcmp(name, "secret")) {
    options->secret = ring_text(value);
  } else if (!strcmp(name, "expect")) {
    options->expect = (uint32_t)atoi(value);
  } else if (!strcmp(name, "shards")) {
    options->shards = (uint32_t)atoi(value);
  } else if (!strcmp(name, "role") && !strcmp(value, "terminal")) {
    attach_terminal();
  } else if (!strcmp(name, "role") && !strcmp(value, "client")) {
    options->flags |= RING_CLIENT;
  } else if (!strcmp(name, "user")) {
    /* The library is loaded already, so this user need not be able to read it. */
    CHECK(setgid((gid_t)atoi(value)) == 0 && setuid((uid_t)atoi(value)) == 0);
  } else {
    /* `client` opens an ordinary client of its address. */
    if (!strcmp(name, "client")) options->flags = RING_CLIENT;
    CHECK((!strcmp(name, "client") || !strcmp(name, "join")) && options->n_join < 3);
    join[options->n_join++] = ring_text(value);
    options->join = join;
  }
}

/* Returns the sum or the cluster id. A failed call ends the process. */
static uint64_t call(ring_node_t *node, libring_op_t *op) {
  libring_result_t *result;
  ring_error_t err;
  if (libring_call(node, op, &result, &err) != RING_OK) {
    fprintf(stderr, "the call failed: %s\n", err.text);
    exit(1);
  }
  uint64_t number = result->sum ? (uint64_t)result->sum : result->cluster_id;
  libring_result_free(result);
  return number;
}

/* Forks a child that lives until the input ends, whatever happens to its parent. */
static void fork_lasting_child(void) {
  pid_t child = fork();
  CHECK(child >= 0);
  if (child > 0) return;
  struct pollfd input = {STDIN_FILENO, 0, 0};
  while (poll(&input, 1, -1) < 1) continue;
  puts("the child has ended");
  fflush(stdout);
  _exit(0);
}

/* Forks a child that closes the inherited node and exits, as an exit handler would. */
static void fork_exiting_child(ring_node_t *node) {
  int status = 0;
  pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    CHECK(ring_node_is_host(node) == RING_FORKED);
    libring_close(node);
    exit(0);
  }
  CHECK(waitpid(child, &status, 0) == child && status == 0);
}

static uint64_t run(ring_node_t *node, const char *command) {
  if (!strcmp(command, "increment\n"))
    return call(node, libring_op_increment("default", ring_text("visits"), 1));
  if (!strcmp(command, "cluster\n")) return call(node, libring_op_cluster_id());
  if (!strcmp(command, "fork lasting\n")) {
    fork_lasting_child();
  } else if (!strcmp(command, "fork exiting\n")) {
    fork_exiting_child(node);
  } else {
    CHECK(!strcmp(command, "host\n"));
  }
  int32_t is_host = ring_node_is_host(node);
  CHECK(is_host == 0 || is_host == 1);
  return (uint64_t)is_host;
}

int main(int argc, char **argv) {
  FILE *input = fdopen(dup(STDIN_FILENO), "r");
  CHECK(input);
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_SHARED_MEMBER;
  options.timeout_ns = 60 * SECONDS;
  options.log = print_log;
  options.log_level = RING_LOG_INFO;
  for (int k = 1; k < argc; k++) {
    char *value = strchr(argv[k], '=');
    CHECK(value);
    *value++ = 0;
    set_option(&options, argv[k], value);
  }

  /* The first line opens the node, so that many processes can do so at once. */
  ring_node_t *node = NULL;
  char command[32];
  for (int number = 1; fgets(command, sizeof command, input); number++) {
    ring_error_t err;
    if (!node && libring_open(&options, &node, &err) != RING_OK) {
      fprintf(stderr, "the open failed: %s\n", ring_error_message(&err));
      return 1;
    }
    printf("reply %d: %" PRIu64 "\n", number, run(node, command));
    fflush(stdout);
  }
  libring_close(node);
  return 0;
}
