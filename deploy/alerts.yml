# Prometheus alert rules for libring. They assume one scrape job for each cluster; the first two
# also assume that the job is named `ring`. Adapt the thresholds to your hardware and workload.

groups:
  - name: ring
    rules:
      - alert: RingTargetDown
        expr: up{job="ring"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape this node. Check its process and its metrics port.

      - alert: RingNoTargets
        expr: absent(up{job="ring"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus knows no node of this cluster. Check that its pods exist and run.

      - alert: RingNoMajority
        expr: ring_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: This node reaches no majority. Start the missing members, or repair the network.

      - alert: RingShardsLeaderless
        expr: ring_replicas_leaderless > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Shards on this member have no leader. `ring status` names the cause.

      - alert: RingMemberNotReady
        expr: ring_readyz == 0 and ring_ready == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: This member has a majority but is not ready. Its /readyz gives the reason.

      - alert: RingMemberDown
        expr: max by (job) (ring_members_down) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: A member is unreachable. Start it, or remove it with `ring leave`.

      - alert: RingShardsUnderReplicated
        expr: sum by (job) (ring_shards_under_replicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Shards lack replicas. Start the missing member, or add one.

      - alert: RingFrequentLeaderChanges
        expr: increase(ring_leader_changes_total[15m]) > 6 * ring_replicas
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Leaders change often. Look for a slow disk, a busy CPU or packet loss.

      - alert: RingReplicaCannotKeepUp
        expr: sum by (job) (ring_transfers_restarted) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A replica cannot keep up with its shard's writes. See `ring status`.

      - alert: RingMemberStalled
        expr: ring_sick{cause=~"wal_stalled|store_stalled"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: This member's disk has stopped responding. Check it, or replace the member.

      - alert: RingDirectoryLost
        expr: ring_sick{cause="directory_lost"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: This member's files were removed. Take a backup before any restart.

      - alert: RingMemberSlow
        expr: ring_sick{cause=~"wal_slow|store_slow|starved"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This member is slow. Reduce its load, or check its disk, CPU and memory.

      - alert: RingClockWrong
        expr: ring_clock_error_seconds != 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This member's clock differs from the others. Synchronize the clocks.

      - alert: RingRepairBlocked
        expr: ring_repairs_blocked > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A damaged replica cannot be repaired. See `ring status`.

      - alert: RingReplicaDiverged
        expr: ring_replicas_unsound{defect="diverged"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A replica differs from the others. Run `ring verify`.

      - alert: RingWalDoubt
        expr: ring_wal_doubt == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: This member's WAL may have lost its end, and shards may wait for another member. See `ring status`.

      - alert: RingDamageUnresolved
        expr: ring_damage_unresolved > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Damage on this member's disk is not repaired yet. See `ring status`.

      - alert: RingDiskUnreliable
        expr: ring_shard_refills_max >= 4
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A replica was refilled four times in 24 hours. Replace this member's disk.

      - alert: RingMemberReplaced
        expr: ring_last_replacement_timestamp_seconds > 0 and time() - ring_last_replacement_timestamp_seconds < 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: This member has replaced itself after damage. Check its disk.

      - alert: RingScrubOverdue
        expr: ring_scrub_age_seconds > 15 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: This member's data has not been checked for 15 days. Run `ring verify`.

      - alert: RingSlowDisk
        expr: >-
          histogram_quantile(0.99,
          sum by (job, instance, le) (rate(ring_wal_sync_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            One fsync in 100 takes more than 250 ms. Give the member a faster or less busy disk.

      - alert: RingDiskFilling
        expr: ring_disk_free_bytes < 2 * ring_disk_reserve_bytes or
          ring_disk_free_bytes < 0.1 * ring_disk_total_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: This member's disk is nearly full. Delete data, or enlarge the disk.

      - alert: RingDiskFull
        expr: ring_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: This member's disk is full, so shards may refuse new data. Make room on it.

      - alert: RingSlowCommits
        expr: >-
          histogram_quantile(0.99,
          sum by (job, instance, le) (rate(ring_commit_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One commit in 100 takes more than 500 ms. Check all disks and the network.

      - alert: RingCallsFailing
        expr: rate(ring_calls_failed_total[5m]) > 0.05 * rate(ring_calls_answered_total[5m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Over 5% of this node's calls fail. Its log output names the errors.

      - alert: RingApplyLag
        expr: ring_apply_lag_entries_max > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: This member's store does not keep up with the writes. Check its disk and CPU.

      - alert: RingTransactionInDoubt
        expr: ring_transactions_in_doubt_oldest_seconds > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            A transaction holds locks and waits for its decision. `ring status` names the keys.

      - alert: RingProcDisabled
        expr: sum by (job) (ring_procs_disabled) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A proc is disabled and delivers no records. `ring status` names it.

      - alert: RingProcBehind
        expr: max by (job) (ring_procs_oldest_record_seconds) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A record has waited for more than an hour. `ring topic procs` names the proc.

      - alert: RingQueueHasDeadJobs
        expr: max by (job, queue, proc) (ring_queue_jobs{state="dead"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This queue has dead jobs. `ring queue jobs --state dead` shows their errors.

      - alert: RingQueueHasNoWorkers
        expr: >-
          max by (job, queue, proc) (ring_queue_jobs{state=~"waiting|retrying"}) > 0
          and max by (job, queue, proc) (ring_queue_workers) == 0
          and max by (job, queue, proc) (ring_queue_paused) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Jobs are waiting, and this queue has no workers. Start one.

      - alert: RingQueueWaitsLong
        expr: max by (job, queue, proc) (ring_queue_wait_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A job has waited over 15 minutes to start. Check this queue's workers and limits.

      - alert: RingScheduleOverdue
        expr: >-
          time() - max by (job, queue, proc) (ring_queue_next_occurrence_timestamp_seconds > 0) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A schedule of this queue is overdue. Check the log output, disks and clocks.

      # Exclude the queues whose scheduled jobs are meant to outlast their interval.
      # A paused queue skips occurrences, which stay in the window for an hour after it resumes.
      - alert: RingScheduleSkips
        expr: >-
          delta((max by (job, queue, proc) (ring_queue_skipped_occurrences_total))[1h:1m]) > 0
          unless max_over_time((max by (job, queue, proc) (ring_queue_paused))[1h:1m]) == 1
        labels: {severity: warning}
        annotations:
          summary: >-
            A schedule has skipped occurrences. Look for a slow job, a paused key, an outage or
            a bad clock.

      - alert: RingShardNearlyFull
        expr: ring_shard_topics_max > 50000 or ring_shard_procs_max > 50000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A shard nears its limit of 65,536 topics or procs. Delete the unused ones.

      - alert: RingCertificateExpires
        expr: ring_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This node's certificate expires within two weeks. Renew it with `ring keys`.

      - alert: RingSecretRotationUnfinished
        expr: ring_accepted_secret == 1
        for: 24h
        labels: {severity: warning}
        annotations:
          summary: This node has accepted a second secret for a day. Finish the rotation.
