/*
 * Every accepted operation has exactly one DONE, which is its last event. A refused operation has
 * no event. CLOSED comes last, and a close waits for no timeout.
 *
 * In each round, several threads submit one kind of operation to a new node, while the main thread
 * cancels the operations or closes the node. A handle must not be in use when it is freed, so the
 * node or the queue is freed as soon as the last submission has returned.
 *
 * Usage: one_done DIR [PASSES [KIND]]. A pass has a round for each kind. After 21 passes, each
 * kind has met each race with each refusal. */
#include <errno.h>
#include <signal.h>
#include <sys/select.h>
#include <sys/stat.h>
#include <unistd.h>
#include "one_done_kinds.h"

#define COUNT(array) ((int)(sizeof(array) / sizeof *(array)))

enum { THREADS = 3, ACCEPTED_MAX = 12, BACKUPS_MAX = 2, ATTEMPTS_MAX = 1000 };

/* What the main thread does during the submissions, or right after them. */
enum { CANCEL = 1, CLOSE = 2, FREE_NODE = 4, FREE_QUEUE = 8 };

static const struct race {
  const char *name;
  int acts;
} RACES[] = {
    {"cancel", CANCEL},
    {"close", CLOSE},
    {"close and cancel", CLOSE | CANCEL},
    {"free the node", FREE_NODE},
    {"close and free the node", CLOSE | FREE_NODE},
    {"free the queue", FREE_QUEUE},
    {"close and free the queue", CLOSE | FREE_QUEUE},
};

/* Why the node refuses operations before it closes: at their submission, or in their DONE. */
enum refusal { NO_REFUSAL, FULL_TABLES, BAD_ARGUMENTS };
static const char *const REFUSALS[] = {"no refusal", "full tables", "bad arguments"};

struct round {
  struct scene scene;
  const struct kind *kind;
  enum refusal refusal;
  /* The race starts when a thread has made this many attempts. */
  int head_start;
  /* Guards the ledger's entries and the following fields. */
  pthread_mutex_t lock;
  pthread_cond_t changed;
  int has_started;
  int n_finished;
};

struct submitter {
  struct round *round;
  pthread_t thread;
  uint64_t first_tag;
  /* The mirrors of the accepted opens. */
  ring_mirror_t *mirrors[ACCEPTED_MAX];
  int n_accepted;
};

/*
 * Holds a thread at an arbitrary instruction, as a preemption would. Without this, a submission
 * nearly always returns before the thread of a close has started. No check depends on the time. */
static void on_preempt(int number) {
  int saved = errno;
  struct timeval pause = {0, 500};
  (void)number;
  select(0, NULL, NULL, NULL, &pause);
  errno = saved;
}

static ring_status_t submit(struct submitter *self, uint64_t tag, int is_bad, ring_id_t *id) {
  struct scene *scene = &self->round->scene;
  uint16_t code = self->round->kind->code;
  struct draft draft;
  write_draft(&draft, scene, code, tag, is_bad);
  if (code == BACKUP_JOB) {
    ring_backup_t job = ring_backup(RING_BACKUP_TAKE, is_bad ? none() : ring_text(draft.name));
    job.tag = tag;
    return ring_backup_start(scene->node, scene->cq, &job, id, NULL);
  }
  if (code != RING_OP_MIRROR_OPEN) return ring_submit(scene->node, scene->cq, &draft.op, id);

  ring_mirror_t *mirror = NULL;
  ring_status_t status = ring_mirror_new(scene->node, &mirror, NULL);
  if (status != RING_OK) return status;
  draft.op.target = ring_mirror_id(mirror);
  status = ring_submit(scene->node, scene->cq, &draft.op, id);
  if (status == RING_OK) {
    self->mirrors[self->n_accepted] = mirror;
  } else {
    ring_mirror_free(mirror);
  }
  return status;
}

/* Whether the round gives the node a cause to refuse an operation with `status`. */
static int is_expected(const struct round *round, ring_status_t status, int is_bad) {
  uint16_t code = round->kind->code;
  if (status == RING_OK || status == RING_CLOSED) return 1;
  if (status == RING_AGAIN) return round->refusal == FULL_TABLES;
  /* Another thread, or the close, may have ended the target. */
  int has_target = code == RING_OP_RESPOND || code == RING_OP_RUN_FINISH;
  if (status == RING_MISUSE) return has_target;
  return (status == RING_INVALID || status == RING_TOO_LARGE) && (is_bad || has_target);
}

static void *submit_many(void *arg) {
  struct submitter *self = (struct submitter *)arg;
  struct round *round = self->round;
  int accepted_max = round->kind->code == BACKUP_JOB ? BACKUPS_MAX : ACCEPTED_MAX;
  pthread_mutex_lock(&round->lock); /* waits until all threads exist */
  pthread_mutex_unlock(&round->lock);
  for (int i = 0; i < ATTEMPTS_MAX && self->n_accepted < accepted_max; i++) {
    uint64_t tag = self->first_tag + (uint64_t)i;
    int is_bad = round->refusal == BAD_ARGUMENTS && i % 101 != 0;
    ring_id_t id = 0;
    ring_status_t status = submit(self, tag, is_bad, &id);
    if (!is_expected(round, status, is_bad)) {
      fprintf(stderr, "%s: refused as %s\n", round->scene.ledger.title, ring_status_name(status));
      exit(1);
    }
    if (status == RING_CLOSED) break;
    if (status != RING_OK && i != round->head_start) continue;
    pthread_mutex_lock(&round->lock);
    if (status == RING_OK) add_entry(&round->scene.ledger, tag, id);
    round->has_started |= i == round->head_start;
    pthread_mutex_unlock(&round->lock);
    pthread_cond_signal(&round->changed);
    self->n_accepted += status == RING_OK;
  }
  pthread_mutex_lock(&round->lock);
  round->has_started = 1;
  round->n_finished++;
  pthread_mutex_unlock(&round->lock);
  pthread_cond_signal(&round->changed);
  return NULL;
}

/* Cancels each operation from entry `next` on as soon as it is accepted, until the threads end. */
static void cancel_all(struct round *round, int next) {
  struct scene *scene = &round->scene;
  pthread_mutex_lock(&round->lock);
  while (next < scene->ledger.n_entries || round->n_finished < THREADS) {
    if (next == scene->ledger.n_entries) {
      pthread_cond_wait(&round->changed, &round->lock);
      continue;
    }
    ring_id_t id = scene->ledger.entries[next++].id;
    pthread_mutex_unlock(&round->lock);
    int is_job = round->kind->code == BACKUP_JOB;
    ring_status_t s = is_job ? ring_backup_cancel(scene->cq, id) : ring_cancel(scene->node, id);
    CHECK(s == RING_OK || s == RING_INVALID);
    pthread_mutex_lock(&round->lock);
  }
  pthread_mutex_unlock(&round->lock);
}

static void open_scene(struct round *round) {
  /* The preparation of the runs and of the requests needs this much room. */
  uint16_t code = round->kind->code;
  uint64_t room = code == RING_OP_RUN_FINISH || code == RING_OP_RESPOND ? TARGETS + 2 : 2;
  ring_limit_t limits[] = {
      {ring_text("calls"), room}, {ring_text("requests"), room}, {ring_text("tracks"), room}};
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY;
  options.shards = 1;
  options.election_timeout_ns = SECONDS / 10; /* the first call waits for an election */
  options.timeout_ns = 10 * EVENT_TIMEOUT;
  if (round->refusal == FULL_TABLES) {
    options.limits = limits;
    options.n_limits = (size_t)COUNT(limits);
  }
  struct scene *scene = &round->scene;
  scene->cq = new_queue();
  CHECK_STATUS(ring_node_open(&options, scene->cq, &scene->node, NULL), RING_OK);
  if (round->kind->prepare) round->kind->prepare(scene);
}

/* Returns when all submissions have returned. A close reports to `last`. */
static void run_race(struct round *round, struct submitter *submitters, int acts, ring_cq_t *last) {
  int first = round->scene.ledger.n_entries;
  pthread_mutex_lock(&round->lock);
  for (int t = 0; t < THREADS; t++) {
    submitters[t].round = round;
    submitters[t].first_tag = (uint64_t)(t + 1) * ATTEMPTS_MAX;
    CHECK(pthread_create(&submitters[t].thread, NULL, submit_many, &submitters[t]) == 0);
  }
  while (!round->has_started) pthread_cond_wait(&round->changed, &round->lock);
  pthread_mutex_unlock(&round->lock);
  for (int t = 0; t < THREADS; t++) {
    int error = pthread_kill(submitters[t].thread, SIGUSR1);
    CHECK(error == 0 || error == ESRCH);
  }
  if (acts & CLOSE) CHECK_STATUS(ring_node_close(round->scene.node, last, 0, -1), RING_OK);
  if (acts & CANCEL) cancel_all(round, first);
  for (int t = 0; t < THREADS; t++) CHECK(pthread_join(submitters[t].thread, NULL) == 0);
}

/* Returns the number of violations. */
static int run_round(const struct kind *kind, struct race race, enum refusal refusal, int pass) {
  struct round round;
  struct submitter submitters[THREADS];
  struct scene *scene = &round.scene;
  struct ledger *ledger = &scene->ledger;
  memset(&round, 0, sizeof round);
  memset(submitters, 0, sizeof submitters);
  CHECK(pthread_mutex_init(&round.lock, NULL) == 0 && pthread_cond_init(&round.changed, NULL) == 0);
  round.kind = kind;
  round.refusal = refusal;
  round.head_start = pass % 4 + (refusal == NO_REFUSAL ? 0 : 4);
  snprintf(ledger->title, sizeof ledger->title, "%s, %s, %s", kind->name, race.name,
           REFUSALS[refusal]);
  open_scene(&round);
  int first = ledger->n_entries;
  ring_cq_t *last = race.acts & FREE_QUEUE ? new_queue() : scene->cq;

  run_race(&round, submitters, race.acts, last);

  if (race.acts & FREE_QUEUE) ring_cq_free(scene->cq);
  if (race.acts == CANCEL) await_done(ledger, last, first);
  if (!(race.acts & (CLOSE | FREE_NODE))) {
    CHECK_STATUS(ring_node_close(scene->node, last, 0, -1), RING_OK);
  }
  if (!(race.acts & FREE_NODE)) await_closed(ledger, last);
  ring_node_free(scene->node);

  take_queued(ledger, last);
  if (!(race.acts & FREE_QUEUE) && count_open(ledger, 0) > 0) {
    violation(ledger, "an operation has no DONE after its node was freed", NULL);
  }
  if (race.acts != FREE_NODE && !ledger->is_closed) violation(ledger, "CLOSED is missing", NULL);

  for (int t = 0; t < THREADS; t++) {
    for (int i = 0; i < submitters[t].n_accepted; i++) ring_mirror_free(submitters[t].mirrors[i]);
  }
  for (int i = first; kind->code == BACKUP_JOB && i < ledger->n_entries; i++) {
    struct draft draft;
    write_draft(&draft, scene, BACKUP_JOB, ledger->entries[i].tag, 0);
    CHECK(unlink(draft.name) == 0 || errno == ENOENT);
  }
  ring_mirror_free(scene->mirror);
  ring_cq_free(last);
  CHECK(pthread_mutex_destroy(&round.lock) == 0 && pthread_cond_destroy(&round.changed) == 0);
  return ledger->violations;
}

/* Enough passes for each kind to meet each race and each refusal, but one under valgrind. */
static int default_passes(void) {
  const char *preloaded = getenv("LD_PRELOAD");
  return preloaded && strstr(preloaded, "vgpreload") ? 1 : COUNT(RACES);
}

/*
 * The further rounds in each pass in which a close meets full tables. These operations are
 * registered before the node can refuse them, and a close seldom falls between the two steps. */
static int extra_rounds(uint16_t code) {
  if (code == RING_OP_ACQUIRE) return 8;
  return code == RING_OP_CLAIM || code == RING_OP_CREATE ? 2 : 0;
}

int main(int argc, char **argv) {
  CHECK(argc >= 2 && (mkdir(argv[1], 0700) == 0 || errno == EEXIST) && chdir(argv[1]) == 0);
  struct sigaction action;
  memset(&action, 0, sizeof action);
  action.sa_handler = on_preempt;
  action.sa_flags = SA_RESTART;
  CHECK(sigemptyset(&action.sa_mask) == 0 && sigaction(SIGUSR1, &action, NULL) == 0);

  int passes = argc > 2 ? atoi(argv[2]) : default_passes(), rounds = 0, failed = 0;
  for (int pass = 0; pass < passes; pass++) {
    for (int k = 0; k < COUNT(KINDS); k++) {
      if (argc > 3 && strcmp(argv[3], KINDS[k].name) != 0) continue;
      /* The two counts are coprime, so consecutive turns go through all pairs. */
      int turn = pass + k;
      enum refusal refusal = (enum refusal)(turn % COUNT(REFUSALS));
      failed += run_round(&KINDS[k], RACES[turn % COUNT(RACES)], refusal, pass) > 0;
      int extra = extra_rounds(KINDS[k].code);
      struct race closing = {"close", CLOSE};
      for (int i = 0; i < extra; i++) failed += run_round(&KINDS[k], closing, FULL_TABLES, i) > 0;
      rounds += 1 + extra;
    }
  }
  printf("%d of %d rounds failed\n", failed, rounds);
  return rounds == 0 || failed > 0;
}
