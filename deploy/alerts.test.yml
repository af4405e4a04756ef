# Unit tests of alerts.yml: promtool test rules deploy/alerts.test.yml
# In each test, instance `a` has the problem. Instance `b` is healthy, and must cause no alert.

rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="ring", instance="a"}'
        values: 0x60
      - series: 'up{job="ring", instance="b"}'
        values: 1x60
    alert_rule_test:
      - {eval_time: 1m, alertname: RingTargetDown, exp_alerts: []}
      - eval_time: 30m
        alertname: RingTargetDown
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: Prometheus cannot scrape this node. Check its process and its metrics port.

  - interval: 1m
    input_series:
      - series: 'ring_ready{job="ring", instance="a"}'
        values: 0x60
      - series: 'ring_ready{job="ring", instance="b"}'
        values: 1x60
    alert_rule_test:
      - {eval_time: 0m, alertname: RingNoMajority, exp_alerts: []}
      - eval_time: 30m
        alertname: RingNoMajority
        exp_alerts:
          - exp_labels: {severity: critical, job: ring, instance: a}
            exp_annotations:
              summary: >-
                This node reaches no majority. Start the missing members, or repair the network.

  - interval: 1m
    input_series:
      - series: 'ring_replicas_leaderless{job="ring", instance="a"}'
        values: 2x60
      - series: 'ring_replicas_leaderless{job="ring", instance="b"}'
        values: 0x60
    alert_rule_test:
      - {eval_time: 0m, alertname: RingShardsLeaderless, exp_alerts: []}
      - eval_time: 30m
        alertname: RingShardsLeaderless
        exp_alerts:
          - exp_labels: {severity: critical, job: ring, instance: a}
            exp_annotations:
              summary: Shards on this member have no leader. `ring status` names the cause.

  - interval: 1m
    input_series:
      - series: 'ring_readyz{job="ring", instance="a"}'
        values: 0x60
      - series: 'ring_readyz{job="ring", instance="b"}'
        values: 0x60
      - series: 'ring_ready{job="ring", instance="a"}'
        values: 1x60
      - series: 'ring_ready{job="ring", instance="b"}'
        values: 0x60
    alert_rule_test:
      - {eval_time: 9m, alertname: RingMemberNotReady, exp_alerts: []}
      - eval_time: 30m
        alertname: RingMemberNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: This member has a majority but is not ready. Its /readyz gives the reason.

  - interval: 1m
    input_series:
      - series: 'ring_members_down{job="ring", instance="a"}'
        values: 1x60
      - series: 'ring_members_registered{job="autoscaled", instance="c"}'
        values: 9x60
      - series: 'ring_members_alive{job="autoscaled", instance="c"}'
        values: 3x60
      - series: 'ring_members_down{job="autoscaled", instance="c"}'
        values: 0x60
    alert_rule_test:
      - {eval_time: 2m, alertname: RingMemberDown, exp_alerts: []}
      - eval_time: 30m
        alertname: RingMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, job: ring}
            exp_annotations:
              summary: A member is unreachable. Start it, or remove it with `ring leave`.

  - interval: 1m
    input_series:
      - series: 'ring_shards_under_replicated{job="ring", instance="a"}'
        values: 5x60
      - series: 'ring_shards_under_replicated{job="other", instance="b"}'
        values: 0x60
    alert_rule_test:
      - {eval_time: 9m, alertname: RingShardsUnderReplicated, exp_alerts: []}
      - eval_time: 30m
        alertname: RingShardsUnderReplicated
        exp_alerts:
          - exp_labels: {severity: warning, job: ring}
            exp_annotations:
              summary: Shards lack replicas. Start the missing member, or add one.

  - interval: 1m
    input_series:
      - series: 'ring_leader_changes_total{job="ring", instance="a"}'
        values: 0+200x60
      - series: 'ring_leader_changes_total{job="ring", instance="b"}'
        values: 0+2x60
      - series: 'ring_replicas{job="ring", instance="a"}'
        values: 17x60
      - series: 'ring_replicas{job="ring", instance="b"}'
        values: 17x60
    alert_rule_test:
      - {eval_time: 4m, alertname: RingFrequentLeaderChanges, exp_alerts: []}
      - eval_time: 30m
        alertname: RingFrequentLeaderChanges
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: Leaders change often. Look for a slow disk, a busy CPU or packet loss.

  - interval: 1m
    input_series:
      - series: 'ring_wal_sync_duration_seconds_bucket{job="ring", instance="a", le="0.25"}'
        values: 0x60
      - series: 'ring_wal_sync_duration_seconds_bucket{job="ring", instance="b", le="0.25"}'
        values: 0+60x60
      - series: 'ring_wal_sync_duration_seconds_bucket{job="ring", instance="a", le="0.5"}'
        values: 0+60x60
      - series: 'ring_wal_sync_duration_seconds_bucket{job="ring", instance="b", le="0.5"}'
        values: 0+60x60
      - series: 'ring_wal_sync_duration_seconds_bucket{job="ring", instance="a", le="+Inf"}'
        values: 0+60x60
      - series: 'ring_wal_sync_duration_seconds_bucket{job="ring", instance="b", le="+Inf"}'
        values: 0+60x60
    alert_rule_test:
      - {eval_time: 9m, alertname: RingSlowDisk, exp_alerts: []}
      - eval_time: 30m
        alertname: RingSlowDisk
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: >-
                One fsync in 100 takes more than 250 ms. Give the member a faster or less busy disk.

  - interval: 1m
    input_series:
      - series: 'ring_commit_duration_seconds_bucket{job="ring", instance="a", le="0.5"}'
        values: 0x60
      - series: 'ring_commit_duration_seconds_bucket{job="ring", instance="b", le="0.5"}'
        values: 0+60x60
      - series: 'ring_commit_duration_seconds_bucket{job="ring", instance="a", le="1"}'
        values: 0+60x60
      - series: 'ring_commit_duration_seconds_bucket{job="ring", instance="b", le="1"}'
        values: 0+60x60
      - series: 'ring_commit_duration_seconds_bucket{job="ring", instance="a", le="+Inf"}'
        values: 0+60x60
      - series: 'ring_commit_duration_seconds_bucket{job="ring", instance="b", le="+Inf"}'
        values: 0+60x60
    alert_rule_test:
      - {eval_time: 9m, alertname: RingSlowCommits, exp_alerts: []}
      - eval_time: 30m
        alertname: RingSlowCommits
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: One commit in 100 takes more than 500 ms. Check all disks and the network.

  - interval: 1m
    input_series:
      - series: 'ring_calls_failed_total{job="ring", instance="a"}'
        values: 0+10x60
      - series: 'ring_calls_failed_total{job="ring", instance="b"}'
        values: 0+1x60
      - series: 'ring_calls_answered_total{job="ring", instance="a"}'
        values: 0+100x60
      - series: 'ring_calls_answered_total{job="ring", instance="b"}'
        values: 0+100x60
    alert_rule_test:
      - {eval_time: 4m, alertname: RingCallsFailing, exp_alerts: []}
      - eval_time: 30m
        alertname: RingCallsFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: Over 5% of this node's calls fail. Its log output names the errors.

  - interval: 1m
    input_series:
      - series: 'ring_apply_lag_entries_max{job="ring", instance="a"}'
        values: 5000x60
      - series: 'ring_apply_lag_entries_max{job="ring", instance="b"}'
        values: 20x60
    alert_rule_test:
      - {eval_time: 9m, alertname: RingApplyLag, exp_alerts: []}
      - eval_time: 30m
        alertname: RingApplyLag
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: >-
                This member's store does not keep up with the writes. Check its disk and CPU.

  - interval: 1m
    input_series:
      - series: 'ring_transactions_in_doubt_oldest_seconds{job="ring", instance="a"}'
        values: 60x60
      - series: 'ring_transactions_in_doubt_oldest_seconds{job="ring", instance="b"}'
        values: 1x60
    alert_rule_test:
      - {eval_time: 0m, alertname: RingTransactionInDoubt, exp_alerts: []}
      - eval_time: 30m
        alertname: RingTransactionInDoubt
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: >-
                A transaction holds locks and waits for its decision. `ring status` names the keys.

  - interval: 1m
    input_series:
      - series: 'ring_procs_disabled{job="ring", instance="a"}'
        values: 1x60
      - series: 'ring_procs_disabled{job="other", instance="b"}'
        values: 0x60
    alert_rule_test:
      - {eval_time: 0m, alertname: RingProcDisabled, exp_alerts: []}
      - eval_time: 30m
        alertname: RingProcDisabled
        exp_alerts:
          - exp_labels: {severity: critical, job: ring}
            exp_annotations:
              summary: A proc is disabled and delivers no records. `ring status` names it.

  - interval: 1m
    input_series:
      - series: 'ring_procs_oldest_record_seconds{job="ring", instance="a"}'
        values: 4000x60
      - series: 'ring_procs_oldest_record_seconds{job="other", instance="b"}'
        values: 60x60
    alert_rule_test:
      - {eval_time: 4m, alertname: RingProcBehind, exp_alerts: []}
      - eval_time: 30m
        alertname: RingProcBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: ring}
            exp_annotations:
              summary: >-
                A record has waited for more than an hour. `ring topic procs` names the proc.

  - interval: 1m
    input_series:
      - series: 'ring_accepted_secret{job="ring", instance="a"}'
        values: 1x1500
      - series: 'ring_accepted_secret{job="ring", instance="b"}'
        values: 1x60 0x1440
    alert_rule_test:
      - {eval_time: 23h, alertname: RingSecretRotationUnfinished, exp_alerts: []}
      - eval_time: 25h
        alertname: RingSecretRotationUnfinished
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: This node has accepted a second secret for a day. Finish the rotation.

  - interval: 1m
    input_series:
      - series: 'ring_certificate_expiry_timestamp_seconds{job="ring", instance="a"}'
        values: 864000x60
      - series: 'ring_certificate_expiry_timestamp_seconds{job="ring", instance="b"}'
        values: 8640000x60
    alert_rule_test:
      - {eval_time: 4m, alertname: RingCertificateExpires, exp_alerts: []}
      - eval_time: 30m
        alertname: RingCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: This node's certificate expires within two weeks. Renew it with `ring keys`.

  - interval: 1m
    input_series:
      - series: 'up{job="ring", instance="a"}'
        values: 1x10 stale
    alert_rule_test:
      - {eval_time: 10m, alertname: RingNoTargets, exp_alerts: []}
      - eval_time: 30m
        alertname: RingNoTargets
        exp_alerts:
          - exp_labels: {severity: critical, job: ring}
            exp_annotations:
              summary: Prometheus knows no node of this cluster. Check that its pods exist and run.

  - interval: 1m
    input_series:
      - series: 'ring_disk_free_bytes{job="ring", instance="a"}'
        values: 90x60
      - series: 'ring_disk_free_bytes{job="ring", instance="b"}'
        values: 500x60
      - series: 'ring_disk_reserve_bytes{job="ring", instance="a"}'
        values: 25x60
      - series: 'ring_disk_reserve_bytes{job="ring", instance="b"}'
        values: 25x60
      - series: 'ring_disk_total_bytes{job="ring", instance="a"}'
        values: 1000x60
      - series: 'ring_disk_total_bytes{job="ring", instance="b"}'
        values: 1000x60
    alert_rule_test:
      - {eval_time: 9m, alertname: RingDiskFilling, exp_alerts: []}
      - eval_time: 30m
        alertname: RingDiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: This member's disk is nearly full. Delete data, or enlarge the disk.

  - interval: 1m
    input_series:
      - series: 'ring_sick{job="ring", instance="a", cause="store_stalled"}'
        values: 1x60
      - series: 'ring_sick{job="ring", instance="d", cause="store_stalled"}'
        values: 0x60
      - series: 'ring_sick{job="ring", instance="b", cause="directory_lost"}'
        values: 1x60
      - series: 'ring_sick{job="ring", instance="d", cause="directory_lost"}'
        values: 0x60
      - series: 'ring_sick{job="ring", instance="c", cause="starved"}'
        values: 1x60
      - series: 'ring_sick{job="ring", instance="d", cause="starved"}'
        values: 0x60
    alert_rule_test:
      - {eval_time: 0m, alertname: RingMemberStalled, exp_alerts: []}
      - eval_time: 30m
        alertname: RingMemberStalled
        exp_alerts:
          - exp_labels: {severity: critical, job: ring, instance: a, cause: store_stalled}
            exp_annotations:
              summary: This member's disk has stopped responding. Check it, or replace the member.
      - {eval_time: 0m, alertname: RingDirectoryLost, exp_alerts: []}
      - eval_time: 30m
        alertname: RingDirectoryLost
        exp_alerts:
          - exp_labels: {severity: critical, job: ring, instance: b, cause: directory_lost}
            exp_annotations:
              summary: This member's files were removed. Take a backup before any restart.
      - {eval_time: 0m, alertname: RingMemberSlow, exp_alerts: []}
      - eval_time: 30m
        alertname: RingMemberSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: c, cause: starved}
            exp_annotations:
              summary: This member is slow. Reduce its load, or check its disk, CPU and memory.

  - interval: 1m
    input_series:
      - series: 'ring_clock_error_seconds{job="ring", instance="a"}'
        values: -90x60
      - series: 'ring_clock_error_seconds{job="ring", instance="b"}'
        values: 0x60
    alert_rule_test:
      - {eval_time: 0m, alertname: RingClockWrong, exp_alerts: []}
      - eval_time: 30m
        alertname: RingClockWrong
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: This member's clock differs from the others. Synchronize the clocks.

  - interval: 1m
    input_series:
      - series: 'ring_transfers_restarted{job="ring", instance="a"}'
        values: 1x60
      - series: 'ring_transfers_restarted{job="other", instance="b"}'
        values: 0x60
    alert_rule_test:
      - {eval_time: 0m, alertname: RingReplicaCannotKeepUp, exp_alerts: []}
      - eval_time: 30m
        alertname: RingReplicaCannotKeepUp
        exp_alerts:
          - exp_labels: {severity: warning, job: ring}
            exp_annotations:
              summary: A replica cannot keep up with its shard's writes. See `ring status`.

  - interval: 1m
    input_series:
      - series: 'ring_disk_full{job="ring", instance="a"}'
        values: 1x60
      - series: 'ring_disk_full{job="ring", instance="b"}'
        values: 0x60
    alert_rule_test:
      - {eval_time: 0m, alertname: RingDiskFull, exp_alerts: []}
      - eval_time: 30m
        alertname: RingDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, job: ring, instance: a}
            exp_annotations:
              summary: This member's disk is full, so shards may refuse new data. Make room on it.

  - interval: 1m
    input_series:
      - series: 'ring_shard_topics_max{job="ring", instance="a"}'
        values: 60000x60
      - series: 'ring_shard_topics_max{job="ring", instance="b"}'
        values: 100x60
    alert_rule_test:
      - {eval_time: 9m, alertname: RingShardNearlyFull, exp_alerts: []}
      - eval_time: 30m
        alertname: RingShardNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: A shard nears its limit of 65,536 topics or procs. Delete the unused ones.

  # The leader of the queues moves from a to b in minute 3, which must not restart the alerts.
  - interval: 1m
    input_series:
      - series: 'ring_queue_jobs{job="ring", instance="a", pod="a", queue="mails", state="dead"}'
        values: 2x2 stale
      - series: 'ring_queue_jobs{job="ring", instance="b", pod="b", queue="mails", state="dead"}'
        values: _x3 2x60
      - series: 'ring_queue_jobs{job="ring", instance="b", pod="b", queue="hooks", state="dead"}'
        values: 0x60
      - series: 'ring_queue_jobs{job="ring", instance="b", pod="b", queue="hooks", state="waiting"}'
        values: 9x60
      - series: 'ring_queue_wait_seconds{job="ring", instance="a", pod="a", queue="hooks"}'
        values: 1000x2 stale
      - series: 'ring_queue_wait_seconds{job="ring", instance="b", pod="b", queue="hooks"}'
        values: _x3 1000x60
      - series: 'ring_queue_wait_seconds{job="ring", instance="b", pod="b", queue="mails"}'
        values: 60x60
    alert_rule_test:
      - {eval_time: 4m, alertname: RingQueueHasDeadJobs, exp_alerts: []}
      - eval_time: 6m
        alertname: RingQueueHasDeadJobs
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, queue: mails}
            exp_annotations:
              summary: This queue has dead jobs. `ring queue jobs --state dead` shows their errors.
      - {eval_time: 4m, alertname: RingQueueWaitsLong, exp_alerts: []}
      - eval_time: 6m
        alertname: RingQueueWaitsLong
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, queue: hooks}
            exp_annotations:
              summary: >-
                A job has waited over 15 minutes to start. Check this queue's workers and limits.

  # Each queue is named after its case.
  - interval: 1m
    input_series:
      - {series: 'ring_queue_jobs{queue="waiting", state="waiting"}', values: 3x20}
      - {series: 'ring_queue_workers{queue="waiting"}', values: 0x10 1x10}
      - {series: 'ring_queue_paused{queue="waiting"}', values: 0x20}
      - {series: 'ring_queue_jobs{queue="retrying", state="retrying"}', values: 1x20}
      - {series: 'ring_queue_workers{queue="retrying"}', values: 0x10 1x10}
      - {series: 'ring_queue_paused{queue="retrying"}', values: 0x20}
      - {series: 'ring_queue_jobs{queue="empty", state="waiting"}', values: 0x20}
      - {series: 'ring_queue_workers{queue="empty"}', values: 0x20}
      - {series: 'ring_queue_paused{queue="empty"}', values: 0x20}
      - {series: 'ring_queue_jobs{queue="delayed", state="delayed"}', values: 3x20}
      - {series: 'ring_queue_workers{queue="delayed"}', values: 0x20}
      - {series: 'ring_queue_paused{queue="delayed"}', values: 0x20}
      - {series: 'ring_queue_jobs{queue="paused", state="waiting"}', values: 3x20}
      - {series: 'ring_queue_workers{queue="paused"}', values: 0x20}
      - {series: 'ring_queue_paused{queue="paused"}', values: 1x20}
      - {series: 'ring_queue_jobs{queue="unknown", state="waiting"}', values: 3x20}
      - {series: 'ring_queue_paused{queue="unknown"}', values: 0x20}
    alert_rule_test:
      - {eval_time: 4m, alertname: RingQueueHasNoWorkers, exp_alerts: []}
      - eval_time: 6m
        alertname: RingQueueHasNoWorkers
        exp_alerts:
          - exp_labels: {severity: warning, queue: waiting}
            exp_annotations:
              summary: Jobs are waiting, and this queue has no workers. Start one.
          - exp_labels: {severity: warning, queue: retrying}
            exp_annotations:
              summary: Jobs are waiting, and this queue has no workers. Start one.
      - {eval_time: 12m, alertname: RingQueueHasNoWorkers, exp_alerts: []}

  # The occurrences that an outage drops are counted by the next leader.
  - interval: 1m
    input_series:
      - series: 'ring_queue_skipped_occurrences_total{instance="a", pod="a", queue="mails"}'
        values: 2x5 stale
      - series: 'ring_queue_skipped_occurrences_total{instance="b", pod="b", queue="mails"}'
        values: _x10 6x90
      - {series: 'ring_queue_paused{queue="mails"}', values: 0x90}
      - {series: 'ring_queue_skipped_occurrences_total{queue="paused"}', values: 0+1x90}
      - {series: 'ring_queue_paused{queue="paused"}', values: 1x90}
      - {series: 'ring_queue_skipped_occurrences_total{queue="resumed"}', values: 0+1x7 8x80}
      - {series: 'ring_queue_paused{queue="resumed"}', values: 1x7 0x80}
      - series: 'ring_queue_next_occurrence_timestamp_seconds{instance="b", pod="b", queue="mails"}'
        values: 60+60x60
      - series: 'ring_queue_next_occurrence_timestamp_seconds{instance="b", pod="b", queue="hooks"}'
        values: 0x60
      - series: 'ring_queue_next_occurrence_timestamp_seconds{instance="b", pod="b", queue="reports"}'
        values: 60x60
    alert_rule_test:
      - {eval_time: 5m, alertname: RingScheduleSkips, exp_alerts: []}
      - eval_time: 12m
        alertname: RingScheduleSkips
        exp_alerts:
          - exp_labels: {severity: warning, queue: mails}
            exp_annotations:
              summary: >-
                A schedule has skipped occurrences. Look for a slow job, a paused key, an outage or
                a bad clock.
      - {eval_time: 80m, alertname: RingScheduleSkips, exp_alerts: []}
      - {eval_time: 10m, alertname: RingScheduleOverdue, exp_alerts: []}
      - eval_time: 15m
        alertname: RingScheduleOverdue
        exp_alerts:
          - exp_labels: {severity: warning, queue: reports}
            exp_annotations:
              summary: A schedule of this queue is overdue. Check the log output, disks and clocks.

  - interval: 1m
    input_series:
      - series: 'ring_repairs_blocked{job="ring", instance="a"}'
        values: 1x60
      - series: 'ring_repairs_blocked{job="ring", instance="b"}'
        values: 0x60
      - series: 'ring_replicas_unsound{job="ring", instance="a", defect="diverged"}'
        values: 1x60
      - series: 'ring_replicas_unsound{job="ring", instance="b", defect="diverged"}'
        values: 0x60
      - series: 'ring_wal_doubt{job="ring", instance="a"}'
        values: 1x60
      - series: 'ring_wal_doubt{job="ring", instance="b"}'
        values: 0x60
      - series: 'ring_damage_unresolved{job="ring", instance="a"}'
        values: 1x60
      - series: 'ring_damage_unresolved{job="ring", instance="b"}'
        values: 0x60
      - series: 'ring_shard_refills_max{job="ring", instance="a"}'
        values: 4x60
      - series: 'ring_shard_refills_max{job="ring", instance="b"}'
        values: 3x60
      - series: 'ring_last_replacement_timestamp_seconds{job="ring", instance="a"}'
        values: 1x60
      - series: 'ring_last_replacement_timestamp_seconds{job="ring", instance="b"}'
        values: 0x60
      - series: 'ring_scrub_age_seconds{job="ring", instance="a"}'
        values: 1400000x60
      - series: 'ring_scrub_age_seconds{job="ring", instance="b"}'
        values: 700000x60
    alert_rule_test:
      - {eval_time: 0m, alertname: RingRepairBlocked, exp_alerts: []}
      - eval_time: 30m
        alertname: RingRepairBlocked
        exp_alerts:
          - exp_labels: {severity: critical, job: ring, instance: a}
            exp_annotations:
              summary: A damaged replica cannot be repaired. See `ring status`.
      - {eval_time: 0m, alertname: RingReplicaDiverged, exp_alerts: []}
      - eval_time: 30m
        alertname: RingReplicaDiverged
        exp_alerts:
          - exp_labels: {severity: critical, job: ring, instance: a, defect: diverged}
            exp_annotations:
              summary: A replica differs from the others. Run `ring verify`.
      - {eval_time: 0m, alertname: RingWalDoubt, exp_alerts: []}
      - eval_time: 30m
        alertname: RingWalDoubt
        exp_alerts:
          - exp_labels: {severity: critical, job: ring, instance: a}
            exp_annotations:
              summary: This member's WAL may have lost its end, and shards may wait for another member. See `ring status`.
      - {eval_time: 0m, alertname: RingDamageUnresolved, exp_alerts: []}
      - eval_time: 30m
        alertname: RingDamageUnresolved
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: Damage on this member's disk is not repaired yet. See `ring status`.
      - {eval_time: 0m, alertname: RingDiskUnreliable, exp_alerts: []}
      - eval_time: 30m
        alertname: RingDiskUnreliable
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: A replica was refilled four times in 24 hours. Replace this member's disk.
      - {eval_time: 0m, alertname: RingMemberReplaced, exp_alerts: []}
      - eval_time: 30m
        alertname: RingMemberReplaced
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: This member has replaced itself after damage. Check its disk.
      - {eval_time: 0m, alertname: RingScrubOverdue, exp_alerts: []}
      - eval_time: 30m
        alertname: RingScrubOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: ring, instance: a}
            exp_annotations:
              summary: This member's data has not been checked for 15 days. Run `ring verify`.
