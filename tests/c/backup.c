/* Backup jobs: invalid input, cancellation, and jobs whose node or queue is closed or freed.
 * Usage: backup DIR */
#include <semaphore.h>
#include <sys/stat.h>
#include <unistd.h>
#include "check.h"

static char text[1024];

static int exists(const char *path) { return access(path, F_OK) == 0; }

/* A job with the fields that its kind needs. */
static ring_backup_t new_job(uint32_t kind, const char *file) {
  ring_backup_t job = ring_backup(kind, ring_text(file));
  job.tag = 7;
  if (kind == RING_BACKUP_RESTORE_PARTITION) job.source = ring_text("test");
  if (kind == RING_BACKUP_RESTORE) job.data_dir = ring_text("new");
  if (kind == RING_BACKUP_RESTORE_PARTITION) job.partition = ring_text("copy");
  return job;
}

static ring_id_t start(ring_node_t *node, ring_cq_t *cq, ring_backup_t job) {
  ring_id_t id = 0;
  CHECK_STATUS(ring_backup_start(node, cq, &job, &id, NULL), RING_OK);
  return id;
}

static ring_status_t end(ring_cq_t *cq, ring_id_t id) {
  for (;;) {
    ring_event_t ev = next_event(cq, text, sizeof text);
    CHECK(ev.tag == 7 && ev.id == id);
    if (ev.kind == RING_EV_DONE) return ev.status;
    CHECK(ev.kind == RING_EV_PROGRESS && ring_event_percent(&ev) <= 100);
  }
}

static ring_status_t run(ring_node_t *node, ring_cq_t *cq, uint32_t kind, const char *file) {
  return end(cq, start(node, cq, new_job(kind, file)));
}

static uint64_t call(ring_node_t *node, ring_op_t op) {
  ring_event_t ev;
  CHECK_STATUS(ring_call(node, &op, &ev, NULL), RING_OK);
  ring_events_release(&ev, 1);
  return ev.a;
}

static int refused(ring_cq_t *cq, ring_backup_t job, const char *field) {
  ring_error_t err = {sizeof err, RING_OK, 0, ""};
  return ring_backup_start(NULL, cq, &job, NULL, &err) == RING_INVALID && strstr(err.text, field);
}

static void bad_input(ring_node_t *node, ring_cq_t *cq) {
  ring_backup_t job = new_job(RING_BACKUP_CHECK, "saved");
  CHECK_STATUS(ring_backup_start(node, cq, NULL, NULL, NULL), RING_INVALID);
  CHECK_STATUS(ring_backup_cancel(NULL, 1), RING_INVALID);
  CHECK(refused(NULL, job, "ring_cq_t"));
  CHECK(refused(cq, new_job(RING_BACKUP_TAKE, "saved"), "ring_node_t"));
  CHECK(refused(cq, new_job(99, "saved"), "kind"));
  CHECK(refused(cq, new_job(RING_BACKUP_LIST, ""), "file"));
  CHECK(refused(cq, new_job(RING_BACKUP_LIST, "\xff"), "UTF-8"));
  CHECK(refused(cq, new_job(RING_BACKUP_RECOVER, ""), "dirs"));
  CHECK(refused(cq, ring_backup(RING_BACKUP_RESTORE, job.file), "data_dir"));
  job.shards = 2;
  CHECK(refused(cq, job, "shards"));
  job = new_job(RING_BACKUP_CHECK, "saved");
  job.flags = RING_REPLACE;
  CHECK(refused(cq, job, "flags"));
  job.size = 8;
  CHECK(refused(cq, job, "size"));

  CHECK(mkfifo("pipe", 0600) == 0);
  CHECK_STATUS(run(node, cq, RING_BACKUP_TAKE, "pipe"), RING_INVALID);
  CHECK_STATUS(run(node, cq, RING_BACKUP_TAKE, "cut"), RING_OK);
  CHECK(truncate("cut", 100) == 0);
  CHECK_STATUS(run(NULL, cq, RING_BACKUP_RESTORE, "cut"), RING_BAD_BACKUP);
}

/* The callback `hold` blocks a job at its first progress event, so that the test can cancel it
 * midway. */
static sem_t reached, go_on;

static void hold(void *arg) {
  (void)arg;
  sem_post(&reached);
  sem_wait(&go_on);
  sem_post(&go_on);
}

static ring_status_t cancelled(ring_node_t *node, uint32_t kind, const char *file) {
  ring_cq_t *cq = NULL;
  ring_cq_options_t options = {sizeof options, 0, hold, NULL};
  CHECK(sem_init(&reached, 0, 0) == 0 && sem_init(&go_on, 0, 0) == 0);
  CHECK_STATUS(ring_cq_open(&options, &cq, NULL), RING_OK);
  ring_id_t id = start(node, cq, new_job(kind, file));
  sem_wait(&reached);
  CHECK_STATUS(ring_backup_cancel(cq, id), RING_OK);
  sem_post(&go_on);
  ring_status_t status = end(cq, id);
  CHECK_STATUS(ring_backup_cancel(cq, id), RING_INVALID);
  ring_cq_free(cq);
  CHECK(sem_destroy(&reached) == 0 && sem_destroy(&go_on) == 0);
  return status;
}

/* Opens a client and frees the cluster's only member, so that the client's backups never
 * complete. */
static ring_node_t *new_orphan(void) {
  ring_node_t *member = NULL, *client = NULL;
  char place[256] = "unix:";
  CHECK(getcwd(place + strlen(place), 200));
  ring_bytes_t address = ring_text(strcat(place, "/socket"));
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY | RING_NO_GOSSIP;
  options.shards = 1;
  options.listen = address;
  CHECK_STATUS(ring_node_open(&options, NULL, &member, NULL), RING_OK);
  options.flags = RING_CLIENT;
  options.listen = none();
  options.join = &address;
  options.n_join = 1;
  options.timeout_ns = 3600 * SECONDS;
  CHECK_STATUS(ring_node_open(&options, NULL, &client, NULL), RING_OK);
  ring_node_free(member);
  return client;
}

static ring_id_t start_stuck(ring_node_t *node, ring_cq_t *cq) {
  ring_id_t id = start(node, cq, new_job(RING_BACKUP_TAKE, "never"));
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_PROGRESS && exists("never.part"));
  return id;
}

static void nothing_outlives_its_owner(ring_cq_t *cq) {
  ring_node_t *node = new_orphan();
  ring_cq_t *other = new_queue();
  start_stuck(node, other);
  CHECK_STATUS(run(node, cq, RING_BACKUP_TAKE, "never"), RING_AGAIN);
  ring_cq_free(other);
  CHECK(!exists("never.part"));

  ring_id_t id = start_stuck(node, cq);
  CHECK_STATUS(ring_node_close(node, cq, 99, -1), RING_OK);
  CHECK_STATUS(end(cq, id), RING_CANCELLED);
  CHECK(next_event(cq, NULL, 0).kind == RING_EV_CLOSED && !exists("never.part"));
  ring_backup_t late = new_job(RING_BACKUP_TAKE, "never");
  CHECK_STATUS(ring_backup_start(node, cq, &late, NULL, NULL), RING_CLOSED);
  ring_node_free(node);

  node = new_orphan();
  id = start_stuck(node, cq);
  ring_node_free(node);
  CHECK(!exists("never.part") && !exists("never"));
  ring_status_t status = end(cq, id);
  CHECK(status == RING_CANCELLED || status == RING_CLOSED);
}

static void numbers_rise_after_a_restore(ring_cq_t *cq, uint64_t old) {
  ring_node_t *node = NULL;
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.data_dir = ring_text("new");
  CHECK_STATUS(run(NULL, cq, RING_BACKUP_RESTORE, "saved"), RING_OK);
  CHECK_STATUS(ring_node_open(&options, NULL, &node, NULL), RING_OK);
  CHECK(call(node, new_op(RING_OP_GET, 0, "ada", NULL)) == old);
  CHECK(call(node, new_op(RING_OP_PUT, 0, "ada", "again")) > 1ULL << 50);
  ring_op_t lock = new_op(RING_OP_ACQUIRE, 0, NULL, NULL);
  lock.more_flags = RING_EXCLUSIVE;
  CHECK(call(node, lock) > 1ULL << 50);
  ring_node_free(node);
}

static void a_restore_changes_the_number_of_shards(ring_cq_t *cq, uint64_t revision) {
  ring_backup_t job = new_job(RING_BACKUP_RESTORE, "saved");
  job.data_dir = ring_text("resharded");
  job.shards = 65537;
  CHECK_STATUS(end(cq, start(NULL, cq, job)), RING_INVALID);
  CHECK(strstr(text, "shards"));
  job.shards = 7;
  CHECK_STATUS(end(cq, start(NULL, cq, job)), RING_OK);

  ring_node_t *node = NULL;
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.data_dir = job.data_dir;
  CHECK_STATUS(ring_node_open(&options, NULL, &node, NULL), RING_OK);
  CHECK(call(node, new_op(RING_OP_GET, 0, "ada", NULL)) == revision);
  CHECK_STATUS(run(node, cq, RING_BACKUP_TAKE, "again"), RING_OK);
  CHECK(strstr(text, "\"shards\":7"));
  ring_node_free(node);
}

static void a_merge_writes_only_absent_keys(ring_node_t *node, ring_cq_t *cq) {
  ring_backup_t job = new_job(RING_BACKUP_RESTORE_PARTITION, "saved");
  job.partition = ring_text("test");
  job.flags = RING_MERGE | RING_REPLACE;
  CHECK_STATUS(ring_backup_start(node, cq, &job, NULL, NULL), RING_INVALID);

  job.flags = RING_MERGE;
  call(node, new_op(RING_OP_DELETE, 0, "ada", NULL));
  uint64_t newer = call(node, new_op(RING_OP_PUT, 0, "bob", "builder"));
  CHECK_STATUS(end(cq, start(node, cq, job)), RING_OK);
  CHECK(strstr(text, "\"written\":1") && strstr(text, "\"kept\":0"));
  uint64_t returned = call(node, new_op(RING_OP_GET, 0, "ada", NULL));
  CHECK_STATUS(end(cq, start(node, cq, job)), RING_OK);
  CHECK(strstr(text, "\"written\":0") && strstr(text, "\"kept\":1"));
  CHECK(call(node, new_op(RING_OP_GET, 0, "ada", NULL)) == returned);
  CHECK(call(node, new_op(RING_OP_GET, 0, "bob", NULL)) == newer);
}

int main(int argc, char **argv) {
  CHECK(argc == 2 && mkdir(argv[1], 0700) == 0 && chdir(argv[1]) == 0);
  ring_cq_t *cq = new_queue();
  ring_node_t *node = new_node();
  uint64_t revision = call(node, new_op(RING_OP_PUT, 0, "ada", "countess"));
  CHECK_STATUS(run(node, cq, RING_BACKUP_TAKE, "saved"), RING_OK);
  CHECK(strstr(text, "\"keys\":1,"));
  bad_input(node, cq);

  CHECK_STATUS(cancelled(node, RING_BACKUP_TAKE, "never"), RING_CANCELLED);
  CHECK(!exists("never.part") && !exists("never"));
  CHECK_STATUS(cancelled(NULL, RING_BACKUP_RESTORE, "saved"), RING_CANCELLED);
  CHECK_STATUS(cancelled(node, RING_BACKUP_RESTORE_PARTITION, "saved"), RING_CANCELLED);

  nothing_outlives_its_owner(cq);
  numbers_rise_after_a_restore(cq, revision);
  a_restore_changes_the_number_of_shards(cq, revision);
  a_merge_writes_only_absent_keys(node, cq);
  close_all(node, cq);
  return 0;
}
