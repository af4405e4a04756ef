/* The layout of ABI 0 on 64-bit machines. The crate in ffi/ asserts the same numbers. Compiled as
 * C11 and as C++11. */
#include "ring.h"

#ifdef __cplusplus
#define ASSERT static_assert
#else
#define ASSERT _Static_assert
#endif
#define AT(type, field, offset) ASSERT(offsetof(type, field) == (offset), #type "." #field)
#define SIZE(type, size) ASSERT(sizeof(type) == (size), #type)

SIZE(ring_bytes_t, 16);
AT(ring_bytes_t, ptr, 0);
AT(ring_bytes_t, len, 8);

SIZE(ring_pair_t, 32);
AT(ring_pair_t, name, 0);
AT(ring_pair_t, value, 16);

SIZE(ring_stream_t, 24);
AT(ring_stream_t, name, 0);
AT(ring_stream_t, ways, 16);
AT(ring_stream_t, reserved, 20);

SIZE(ring_error_t, 256);
AT(ring_error_t, size, 0);
AT(ring_error_t, code, 4);
AT(ring_error_t, detail, 8);
AT(ring_error_t, text, 16);

SIZE(ring_cq_options_t, 24);
AT(ring_cq_options_t, size, 0);
AT(ring_cq_options_t, flags, 4);
AT(ring_cq_options_t, wake, 8);
AT(ring_cq_options_t, wake_arg, 16);

SIZE(ring_event_t, 64);
AT(ring_event_t, tag, 0);
AT(ring_event_t, id, 8);
AT(ring_event_t, kind, 16);
AT(ring_event_t, status, 20);
AT(ring_event_t, a, 24);
AT(ring_event_t, b, 32);
AT(ring_event_t, data, 40);
AT(ring_event_t, owner, 56);

SIZE(ring_options_t, 376);
AT(ring_options_t, size, 0);
AT(ring_options_t, flags, 4);
AT(ring_options_t, name, 8);
AT(ring_options_t, cluster, 24);
AT(ring_options_t, listen, 40);
AT(ring_options_t, data_dir, 56);
AT(ring_options_t, members, 72);
AT(ring_options_t, n_members, 80);
AT(ring_options_t, join, 88);
AT(ring_options_t, n_join, 96);
AT(ring_options_t, shards, 104);
AT(ring_options_t, replication, 108);
AT(ring_options_t, max_inflight, 112);
AT(ring_options_t, reserved, 116);
AT(ring_options_t, timeout_ns, 120);
AT(ring_options_t, open_timeout_ns, 128);
AT(ring_options_t, keys_dir, 136);
AT(ring_options_t, advertise, 152);
AT(ring_options_t, weight, 168);
AT(ring_options_t, reserved2, 172);
AT(ring_options_t, tags, 176);
AT(ring_options_t, n_tags, 184);
AT(ring_options_t, expect, 192);
AT(ring_options_t, reserved3, 196);
AT(ring_options_t, metrics, 200);
AT(ring_options_t, replace_after_ns, 216);
AT(ring_options_t, probe_interval_ns, 224);
AT(ring_options_t, probe_timeout_ns, 232);
AT(ring_options_t, sync_interval_ns, 240);
AT(ring_options_t, suspicion_min, 248);
AT(ring_options_t, suspicion_max, 252);
AT(ring_options_t, log, 256);
AT(ring_options_t, log_arg, 264);
AT(ring_options_t, log_free, 272);
AT(ring_options_t, log_level, 280);
AT(ring_options_t, reserved4, 284);
AT(ring_options_t, limits, 288);
AT(ring_options_t, n_limits, 296);
AT(ring_options_t, secret, 304);
AT(ring_options_t, transport, 320);
AT(ring_options_t, election_timeout_ns, 328);
AT(ring_options_t, zone, 336);
AT(ring_options_t, accept_secret, 352);
AT(ring_options_t, leave_on_close_ns, 368);

SIZE(ring_limit_t, 24);
AT(ring_limit_t, name, 0);
AT(ring_limit_t, value, 16);

SIZE(ring_limit_info_t, 48);
AT(ring_limit_info_t, name, 0);
AT(ring_limit_info_t, unit, 16);
AT(ring_limit_info_t, reserved, 20);
AT(ring_limit_info_t, lowest, 24);
AT(ring_limit_info_t, highest, 32);
AT(ring_limit_info_t, default_value, 40);

SIZE(ring_change_t, 40);
AT(ring_change_t, op, 0);
AT(ring_change_t, reserved, 4);
AT(ring_change_t, key, 8);
AT(ring_change_t, value, 24);

SIZE(ring_step_t, 64);
AT(ring_step_t, kind, 0);
AT(ring_step_t, flags, 2);
AT(ring_step_t, keys, 4);
AT(ring_step_t, expect, 8);
AT(ring_step_t, partition, 16);
AT(ring_step_t, key, 32);
AT(ring_step_t, value, 48);
SIZE(ring_op_t, 376);
AT(ring_op_t, size, 0);
AT(ring_op_t, op, 4);
AT(ring_op_t, flags, 6);
AT(ring_op_t, tag, 8);
AT(ring_op_t, timeout_ns, 16);
AT(ring_op_t, target, 24);
AT(ring_op_t, expect, 32);
AT(ring_op_t, limit, 40);
AT(ring_op_t, partition, 48);
AT(ring_op_t, key, 64);
AT(ring_op_t, value, 80);
AT(ring_op_t, compare, 96);
AT(ring_op_t, changes, 112);
AT(ring_op_t, n_changes, 120);
AT(ring_op_t, route, 128);
AT(ring_op_t, headers, 144);
AT(ring_op_t, n_headers, 152);
AT(ring_op_t, streams, 160);
AT(ring_op_t, n_streams, 168);
AT(ring_op_t, code, 176);
AT(ring_op_t, reserved, 180);
AT(ring_op_t, more_flags, 184);
AT(ring_op_t, lease_ns, 192);
AT(ring_op_t, reserved2, 188);
AT(ring_op_t, steps, 200);
AT(ring_op_t, n_steps, 208);
AT(ring_op_t, logs, 216);
AT(ring_op_t, n_logs, 224);
AT(ring_op_t, procs, 232);
AT(ring_op_t, n_procs, 240);
AT(ring_op_t, wait_ns, 248);
AT(ring_op_t, age_ns, 256);
AT(ring_op_t, max_bytes, 264);
AT(ring_op_t, write_options, 272);
AT(ring_op_t, n_write_options, 280);
AT(ring_op_t, proc_options, 288);
AT(ring_op_t, n_proc_options, 296);
AT(ring_op_t, keys, 304);
AT(ring_op_t, n_keys, 312);
AT(ring_op_t, dedupe, 320);
AT(ring_op_t, dedupe_window_ns, 336);
AT(ring_op_t, amount, 344);
AT(ring_op_t, ahead, 352);
AT(ring_op_t, reserved3, 356);
AT(ring_op_t, args, 360);
AT(ring_op_t, n_args, 368);

SIZE(ring_arg_t, 32);
AT(ring_arg_t, name, 0);
AT(ring_arg_t, index, 4);
AT(ring_arg_t, number, 8);
AT(ring_arg_t, bytes, 16);

SIZE(ring_op_info_t, 64);
AT(ring_op_info_t, symbol, 0);
AT(ring_op_info_t, name, 16);
AT(ring_op_info_t, link, 32);
AT(ring_op_info_t, flags, 48);
AT(ring_op_info_t, more_flags, 52);
AT(ring_op_info_t, result, 56);
AT(ring_op_info_t, reserved, 60);

SIZE(ring_write_options_t, 48);
AT(ring_write_options_t, flags, 0);
AT(ring_write_options_t, reserved, 4);
AT(ring_write_options_t, ttl_ns, 8);
AT(ring_write_options_t, delay_ns, 16);
AT(ring_write_options_t, at_ms, 24);
AT(ring_write_options_t, headers, 32);
AT(ring_write_options_t, n_headers, 40);

SIZE(ring_proc_options_t, 24);
AT(ring_proc_options_t, max_pending, 0);
AT(ring_proc_options_t, reserved, 4);
AT(ring_proc_options_t, backoff_min_ns, 8);
AT(ring_proc_options_t, backoff_max_ns, 16);

SIZE(ring_backup_t, 144);
AT(ring_backup_t, size, 0);
AT(ring_backup_t, kind, 4);
AT(ring_backup_t, tag, 8);
AT(ring_backup_t, flags, 16);
AT(ring_backup_t, replication, 20);
AT(ring_backup_t, file, 24);
AT(ring_backup_t, data_dir, 40);
AT(ring_backup_t, name, 56);
AT(ring_backup_t, cluster, 72);
AT(ring_backup_t, partition, 88);
AT(ring_backup_t, source, 104);
AT(ring_backup_t, dirs, 120);
AT(ring_backup_t, n_dirs, 128);
AT(ring_backup_t, shards, 136);
AT(ring_backup_t, reserved, 140);

SIZE(ring_proc_t, 80);
AT(ring_proc_t, flags, 0);
AT(ring_proc_t, max_reclaims, 4);
AT(ring_proc_t, reclaim_timeout_ns, 8);
AT(ring_proc_t, topic, 16);
AT(ring_proc_t, name, 32);
AT(ring_proc_t, offset, 48);
AT(ring_proc_t, dead_letter, 64);

SIZE(ring_core_options_t, 232);
AT(ring_core_options_t, size, 0);
AT(ring_core_options_t, flags, 4);
AT(ring_core_options_t, name, 8);
AT(ring_core_options_t, cluster, 24);
AT(ring_core_options_t, members, 40);
AT(ring_core_options_t, n_members, 48);
AT(ring_core_options_t, join, 56);
AT(ring_core_options_t, n_join, 64);
AT(ring_core_options_t, shards, 72);
AT(ring_core_options_t, replication, 76);
AT(ring_core_options_t, seed, 80);
AT(ring_core_options_t, now_ns, 88);
AT(ring_core_options_t, address, 96);
AT(ring_core_options_t, gossip, 112);
AT(ring_core_options_t, files, 128);
AT(ring_core_options_t, n_files, 136);
AT(ring_core_options_t, limits, 144);
AT(ring_core_options_t, n_limits, 152);
AT(ring_core_options_t, tags, 160);
AT(ring_core_options_t, n_tags, 168);
AT(ring_core_options_t, zone, 176);
AT(ring_core_options_t, weight, 192);
AT(ring_core_options_t, expect, 196);
AT(ring_core_options_t, timeout_ns, 200);
AT(ring_core_options_t, election_timeout_ns, 208);
AT(ring_core_options_t, probe_interval_ns, 216);
AT(ring_core_options_t, replace_after_ns, 224);

SIZE(ring_file_t, 24);
AT(ring_file_t, number, 0);
AT(ring_file_t, data, 8);

SIZE(ring_fault_t, 48);
AT(ring_fault_t, size, 0);
AT(ring_fault_t, kind, 4);
AT(ring_fault_t, host, 8);
AT(ring_fault_t, others, 24);
AT(ring_fault_t, time_ns, 40);

SIZE(ring_sim_options_t, 64);
AT(ring_sim_options_t, size, 0);
AT(ring_sim_options_t, seeds, 4);
AT(ring_sim_options_t, seed, 8);
AT(ring_sim_options_t, start_ms, 16);
AT(ring_sim_options_t, limit_ns, 24);
AT(ring_sim_options_t, command, 32);
AT(ring_sim_options_t, causes, 48);

SIZE(ring_host_t, 32);
AT(ring_host_t, name, 0);
AT(ring_host_t, life, 16);
AT(ring_host_t, is_running, 20);
AT(ring_host_t, resumes_ns, 24);

SIZE(ring_mirror_item_t, 40);
AT(ring_mirror_item_t, key, 0);
AT(ring_mirror_item_t, value, 16);
AT(ring_mirror_item_t, revision, 32);

SIZE(ring_input_t, 40);
AT(ring_input_t, size, 0);
AT(ring_input_t, kind, 4);
AT(ring_input_t, peer, 8);
AT(ring_input_t, token, 16);
AT(ring_input_t, data, 24);

SIZE(ring_effect_t, 104);
AT(ring_effect_t, size, 0);
AT(ring_effect_t, kind, 4);
AT(ring_effect_t, peer, 8);
AT(ring_effect_t, token, 16);
AT(ring_effect_t, data, 24);
AT(ring_effect_t, event, 40);

int main(void) { return 0; }
