/* Jobs: backups, restores and recoveries. Each job has its own completion queue. */
#include "addon.h"

/* Arguments of `startJob`. */
enum { QUEUE, NODE, KIND, FLAGS, REPLICATION, SHARDS, TEXTS, ARGS };
/* Positions in the list TEXTS, in the order of lib/backup.js. The directories come last. */
enum { BACKUP, DATA, NAME, CLUSTER, PARTITION, SOURCE, DIRS };

static bool read_job(napi_env env, arena_t *arena, const napi_value *args, ring_backup_t *job) {
  ring_bytes_t *texts;
  size_t count;
  if (!read_list(env, arena, args[TEXTS], &texts, &count) || count < DIRS) return false;
  *job = ring_backup(0, texts[BACKUP]);
  job->data_dir = texts[DATA];
  job->name = texts[NAME];
  job->cluster = texts[CLUSTER];
  job->partition = texts[PARTITION];
  job->source = texts[SOURCE];
  job->dirs = texts + DIRS;
  job->n_dirs = count - DIRS;
  return napi_get_value_uint32(env, args[KIND], &job->kind) == napi_ok &&
         napi_get_value_uint32(env, args[FLAGS], &job->flags) == napi_ok &&
         napi_get_value_uint32(env, args[REPLICATION], &job->replication) == napi_ok &&
         napi_get_value_uint32(env, args[SHARDS], &job->shards) == napi_ok;
}

/*
 * Starts a job. Returns its id, or [status, text] on failure. The argument NODE is the queue of a
 * node, or undefined if the job needs no node.
 */
napi_value job_start(napi_env env, napi_callback_info info) {
  size_t argc = ARGS;
  napi_value args[ARGS];
  ring_backup_t job;
  ring_id_t id = 0;
  ring_error_t error = {.size = sizeof error, .code = RING_CLOSED};
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[QUEUE]), *of_node = to_queue(env, args[NODE]);
  if (!queue || (of_node && !of_node->node->handle)) return make_failure(env, &error);
  error.code = RING_INVALID;
  if (read_job(env, &queue->host->scratch, args, &job))
    ring_backup_start(of_node ? of_node->node->handle : NULL, queue->cq, &job, &id, &error);
  arena_clear(&queue->host->scratch);
  if (id == 0) return make_failure(env, &error);
  queue->pending++;
  host_hold(queue->host, 1);
  return make_number(env, (double)id);
}

/* (queue, id): cancels a job. */
napi_value job_cancel(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value args[2];
  int64_t id;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[0]);
  if (queue && napi_get_value_int64(env, args[1], &id) == napi_ok)
    ring_backup_cancel(queue->cq, (ring_id_t)id);
  return NULL;
}
