//! The struct layout of ABI 0 on 64-bit machines. `tests/c/layout.c` has the same numbers.

#![cfg(target_pointer_width = "64")]

use std::mem::{offset_of, size_of};

use super::args::{ring_arg_t, ring_op_info_t};
use super::backup::ring_backup_t;
use super::keys::ring_write_options_t;
use super::limits::{ring_limit_info_t, ring_limit_t};
use super::mirror::ring_mirror_item_t;
use super::sans_io::{ring_core_options_t, ring_effect_t, ring_file_t, ring_input_t};
use super::simulation::{ring_fault_t, ring_host_t, ring_sim_options_t};
use super::topic::{ring_proc_options_t, ring_proc_t};
use super::types::*;

macro_rules! layout {
    ($type:ident, $size:literal, $($field:ident: $at:literal),+ $(,)?) => {
        const _: () = assert!(size_of::<$type>() == $size);
        $(const _: () = assert!(offset_of!($type, $field) == $at);)+
    };
}

layout!(ring_bytes_t, 16, ptr: 0, len: 8);
layout!(ring_pair_t, 32, name: 0, value: 16);
layout!(ring_stream_t, 24, name: 0, ways: 16, reserved: 20);
layout!(ring_error_t, 256, size: 0, code: 4, detail: 8, text: 16);
layout!(ring_cq_options_t, 24, size: 0, flags: 4, wake: 8, wake_arg: 16);
layout!(ring_event_t, 64, tag: 0, id: 8, kind: 16, status: 20, a: 24, b: 32, data: 40, owner: 56);
layout!(ring_options_t, 376, size: 0, flags: 4, name: 8, cluster: 24, listen: 40, data_dir: 56, members: 72, n_members: 80, join: 88, n_join: 96, shards: 104, replication: 108, max_inflight: 112, reserved: 116, timeout_ns: 120, open_timeout_ns: 128, keys_dir: 136, advertise: 152, weight: 168, reserved2: 172, tags: 176, n_tags: 184, expect: 192, reserved3: 196, metrics: 200, replace_after_ns: 216, probe_interval_ns: 224, probe_timeout_ns: 232, sync_interval_ns: 240, suspicion_min: 248, suspicion_max: 252, log: 256, log_arg: 264, log_free: 272, log_level: 280, reserved4: 284, limits: 288, n_limits: 296, secret: 304, transport: 320, election_timeout_ns: 328, zone: 336, accept_secret: 352, leave_on_close_ns: 368);
layout!(ring_limit_t, 24, name: 0, value: 16);
layout!(ring_limit_info_t, 48, name: 0, unit: 16, reserved: 20, lowest: 24, highest: 32, default_value: 40);
layout!(ring_change_t, 40, op: 0, reserved: 4, key: 8, value: 24);
layout!(ring_step_t, 64, kind: 0, flags: 2, keys: 4, expect: 8, partition: 16, key: 32, value: 48);
layout!(ring_op_t, 376, size: 0, op: 4, flags: 6, tag: 8, timeout_ns: 16, target: 24, expect: 32, limit: 40, partition: 48, key: 64, value: 80, compare: 96, changes: 112, n_changes: 120, route: 128, headers: 144, n_headers: 152, streams: 160, n_streams: 168, code: 176, reserved: 180, more_flags: 184, reserved2: 188, lease_ns: 192, steps: 200, n_steps: 208, logs: 216, n_logs: 224, procs: 232, n_procs: 240, wait_ns: 248, age_ns: 256, max_bytes: 264, write_options: 272, n_write_options: 280, proc_options: 288, n_proc_options: 296, keys: 304, n_keys: 312, dedupe: 320, dedupe_window_ns: 336, amount: 344, ahead: 352, reserved3: 356, args: 360, n_args: 368);
layout!(ring_arg_t, 32, name: 0, index: 4, number: 8, bytes: 16);
layout!(ring_op_info_t, 64, symbol: 0, name: 16, link: 32, flags: 48, more_flags: 52, result: 56, reserved: 60);
layout!(ring_write_options_t, 48, flags: 0, reserved: 4, ttl_ns: 8, delay_ns: 16, at_ms: 24, headers: 32, n_headers: 40);
layout!(ring_proc_options_t, 24, max_pending: 0, reserved: 4, backoff_min_ns: 8, backoff_max_ns: 16);
layout!(ring_proc_t, 80, flags: 0, max_reclaims: 4, reclaim_timeout_ns: 8, topic: 16, name: 32, offset: 48, dead_letter: 64);
layout!(ring_backup_t, 144, size: 0, kind: 4, tag: 8, flags: 16, replication: 20, file: 24, data_dir: 40, name: 56, cluster: 72, partition: 88, source: 104, dirs: 120, n_dirs: 128, shards: 136, reserved: 140);
layout!(ring_core_options_t, 232, size: 0, flags: 4, name: 8, cluster: 24, members: 40, n_members: 48, join: 56, n_join: 64, shards: 72, replication: 76, seed: 80, now_ns: 88, address: 96, gossip: 112, files: 128, n_files: 136, limits: 144, n_limits: 152, tags: 160, n_tags: 168, zone: 176, weight: 192, expect: 196, timeout_ns: 200, election_timeout_ns: 208, probe_interval_ns: 216, replace_after_ns: 224);
layout!(ring_mirror_item_t, 40, key: 0, value: 16, revision: 32);
layout!(ring_file_t, 24, number: 0, data: 8);
layout!(ring_input_t, 40, size: 0, kind: 4, peer: 8, token: 16, data: 24);
layout!(ring_effect_t, 104, size: 0, kind: 4, peer: 8, token: 16, data: 24, event: 40);
layout!(ring_fault_t, 48, size: 0, kind: 4, host: 8, others: 24, time_ns: 40);
layout!(ring_sim_options_t, 64, size: 0, seeds: 4, seed: 8, start_ms: 16, limit_ns: 24, command: 32, causes: 48);
layout!(ring_host_t, 32, name: 0, life: 16, is_running: 20, resumes_ns: 24);
