/* Backups, and the number of replicas: a part of conform.c. */

static void with_job(member_t *on, uint16_t kind) {
  ring_bytes_t dir = bytes("dir");
  ring_backup_t job = ring_backup(kind, bytes("file"));
  job.tag = ++last_tag;
  job.flags = raw("replace") ? RING_REPLACE : 0;
  job.data_dir = bytes("data");
  job.name = bytes("name");
  job.partition = bytes("in");
  job.source = bytes("source");
  job.dirs = &dir;
  job.n_dirs = dir.len != 0;
  CHECK_STATUS(ring_backup_start(on->node, queue, &job, NULL, NULL), RING_OK);
  ring_event_t ev;
  while ((ev = take(job.tag, 0)).kind != RING_EV_DONE) ring_events_release(&ev, 1);
  if (ev.status != RING_OK) failed(&ev, ev.status);
  else if (kind == RING_BACKUP_RESTORE_PARTITION) put_number("keys", ring_event_restored(&ev));
  else if (kind == RING_BACKUP_RECOVER) put_texts(&ev, "\"missing\":", "missing");
  else put_texts(&ev, "\"checksum\":", "checksum");
  ring_events_release(&ev, 1);
}

static void with_replicas(member_t *on, uint16_t code) {
  ring_event_t ev;
  ring_op_t op = ring_op(code);
  op.limit = number("replicas");
  if (done(on, &op, &ev) && is("replication")) put_number("replicas", ring_event_replicas(&ev));
  ring_events_release(&ev, 1);
}

static const struct listed_call BACKUP_CALLS[] = {
    LISTED("backup", RING_BACKUP_TAKE, with_job),
    LISTED("check_backup", RING_BACKUP_CHECK, with_job),
    LISTED("list_backup", RING_BACKUP_LIST, with_job),
    LISTED("restore", RING_BACKUP_RESTORE, with_job),
    LISTED("restore_partition", RING_BACKUP_RESTORE_PARTITION, with_job),
    LISTED("recover", RING_BACKUP_RECOVER, with_job),
    LISTED("replication", RING_OP_REPLICATION, with_replicas),
    LISTED("set_replication", RING_OP_SET_REPLICATION, with_replicas),
    {NULL, NULL, 0, NULL},
};
