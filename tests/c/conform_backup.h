/* Backups, which only ring.h has: a part of conform.c. */

static void put_backup_report(uint16_t kind, const char *json) {
  if (kind == RING_BACKUP_RECOVER)
    put_json_of_each(" missing=", json_get(json, "shards"), "missing");
  else
    put_json(" checksum=", kind == RING_BACKUP_LIST ? json_get(json, "summary") : json, "checksum");
}

static void put_merged(const char *json) {
  put_json(" written=", json, "written");
  put_json(" kept=", json, "kept");
  put_json(" skipped=", json, "skipped");
}

static void run_backup(node_t *on, uint16_t kind) {
  ring_bytes_t dir = bytes("dir");
  ring_backup_t job = ring_backup(kind, bytes("file"));
  job.flags = has("replace") ? RING_REPLACE : 0;
  if (is_call("restore_merging")) job.flags = RING_MERGE;
  job.data_dir = bytes("data");
  job.name = bytes("name");
  job.partition = bytes("in");
  job.source = bytes("source");
  job.dirs = &dir;
  job.n_dirs = has("dir");

  static char json[TEXT_MAX * 16];
  ring_cq_t *queue = new_queue();
  ring_event_t event;
  CHECK_STATUS(ring_backup_start(on->handle, queue, &job, NULL, NULL), RING_OK);
  do {
    event = next_event(queue, json, sizeof json);
  } while (event.kind != RING_EV_DONE);
  ring_cq_free(queue);

  if (event.status != RING_OK) put_failure(event.status);
  else if (job.flags == RING_MERGE) put_merged(json);
  else if (kind == RING_BACKUP_RESTORE_PARTITION) put_number("keys", ring_event_restored(&event));
  else put_backup_report(kind, json);
}

static void call_backup(node_t *on) { run_backup(on, RING_BACKUP_TAKE); }

static void call_check_backup(node_t *on) { run_backup(on, RING_BACKUP_CHECK); }

static void call_list_backup(node_t *on) { run_backup(on, RING_BACKUP_LIST); }

static void call_restore(node_t *on) { run_backup(on, RING_BACKUP_RESTORE); }

static void call_restore_partition(node_t *on) { run_backup(on, RING_BACKUP_RESTORE_PARTITION); }

static void call_recover(node_t *on) { run_backup(on, RING_BACKUP_RECOVER); }

static const call_t BACKUP_CALLS[] = {
    {"backup", "RING_BACKUP_TAKE", call_backup},
    {"check_backup", "RING_BACKUP_CHECK", call_check_backup},
    {"list_backup", "RING_BACKUP_LIST", call_list_backup},
    {"restore", "RING_BACKUP_RESTORE", call_restore},
    {"restore_partition", "RING_BACKUP_RESTORE_PARTITION", call_restore_partition},
    {"restore_merging", "RING_MERGE", call_restore_partition},
    {"recover", "RING_BACKUP_RECOVER", call_recover},
    {NULL, NULL, NULL},
};
