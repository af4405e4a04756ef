//! Exports: backups, restores and recoveries.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use libring::backup::{NewMember, PartitionRestore};

use super::cq::{self, ring_cq_t};
use super::node::{node, ring_node_t};
use super::options::read_texts;
use crate::error::Fault;
use crate::header::backup::{
    RING_BACKUP_CHECK, RING_BACKUP_LIST, RING_BACKUP_RECOVER, RING_BACKUP_RESTORE,
    RING_BACKUP_RESTORE_PARTITION, RING_BACKUP_TAKE, RING_MERGE, RING_REPLACE, ring_backup_t,
};
use crate::header::status::ring_status_t;
use crate::header::types::{ring_error_t, ring_id_t};
use crate::op::backup::Job;
use crate::op::backup::work::{Kind, Work};
use crate::sys::{guard, raw};

/// Starts a job: a backup, a check, a list, a restore or a recovery. Its events arrive in `cq`.
/// RING_BACKUP_TAKE and RING_BACKUP_RESTORE_PARTITION need `n`; the other kinds ignore it. *id
/// receives an id that is valid only for ring_backup_cancel(); `id` may be NULL.
/// Ownership: `job` and everything it points to are copied.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, and exactly one RING_EV_DONE follows. After any other status nothing happened:
/// RING_INVALID, RING_CLOSED, RING_IO (cannot start a thread), RING_FORKED, RING_MISUSE,
/// RING_PANICKED.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_backup_start(
    n: *mut ring_node_t,
    cq: *mut ring_cq_t,
    job: *const ring_backup_t,
    id: *mut ring_id_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let start = || {
        // SAFETY: the caller passes a valid handle or NULL, and a struct of `size` readable bytes.
        let (queue, job) = unsafe { (cq::queue(cq)?, raw::read(job, "ring_backup_t")?) };
        // SAFETY: the caller passes readable views, and a valid handle or NULL.
        let begun = Job::start(queue, job.tag, unsafe { read(n, &job)? })?;
        // SAFETY: the caller passes a writable pointer or NULL.
        unsafe { raw::offer(id, begun) };
        Ok(())
    };
    guard::run(err, |_| {}, start)
}

/// Cancels a job of this queue. Its RING_EV_DONE arrives after cleanup, with RING_CANCELLED, or
/// with RING_OUTCOME_UNKNOWN if the job has begun to change a partition. The job may also still
/// succeed.
/// Ownership: none.
/// Threads: any, but not in callbacks; does not block.
/// Returns: RING_OK, RING_INVALID (no such job, or it has ended), RING_FORKED, RING_MISUSE.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_backup_cancel(cq: *mut ring_cq_t, id: ring_id_t) -> ring_status_t {
    // SAFETY: the caller passes a valid handle or NULL.
    guard::run(std::ptr::null_mut(), |_| {}, || unsafe { cq::queue(cq)? }.jobs.cancel(id))
}

/// # Safety
/// `n` meets the requirements of [`node`]. Every view in `job` meets the requirements of
/// [`raw::bytes`].
unsafe fn read(n: *const ring_node_t, job: &ring_backup_t) -> Result<Work, Fault> {
    // SAFETY: the caller passes a valid handle or NULL.
    let handle = || unsafe { node(n) }.cloned();
    // SAFETY: it reads only the caller's views, which are readable.
    let text = |view, what| unsafe { raw::text(view, what) }.map(str::to_owned);
    let given = |view, what| text(view, what).map(|text| (!text.is_empty()).then_some(text));
    let first = || -> Result<NewMember, Fault> {
        let defaults = NewMember::at(text(job.data_dir, "data_dir")?);
        Ok(NewMember {
            name: given(job.name, "name")?.unwrap_or(defaults.name),
            cluster: given(job.cluster, "cluster")?,
            replication: (job.replication != 0).then_some(job.replication),
            data: defaults.data,
        })
    };
    let kind = match job.kind {
        RING_BACKUP_TAKE => Kind::Take(handle()?),
        RING_BACKUP_CHECK => Kind::Check,
        RING_BACKUP_LIST => Kind::List,
        RING_BACKUP_RESTORE => Kind::Restore(first()?, (job.shards != 0).then_some(job.shards)),
        RING_BACKUP_RESTORE_PARTITION if job.flags == RING_MERGE => {
            Kind::Merge(handle()?, text(job.partition, "partition")?, given(job.source, "source")?)
        }
        RING_BACKUP_RESTORE_PARTITION => {
            let (from, replace) = (given(job.source, "source")?, job.flags & RING_REPLACE != 0);
            let into = text(job.partition, "partition")?;
            Kind::RestorePartition(handle()?, into, PartitionRestore { from, replace })
        }
        RING_BACKUP_RECOVER => {
            // SAFETY: the caller passes a readable array of readable views.
            Kind::Recover(unsafe { read_texts(job.dirs, job.n_dirs, "dirs")? }, first()?)
        }
        unknown => return Err(Fault::invalid(format!("unknown kind {unknown}"))),
    };
    check_fields(job)?;
    Ok(Work { file: text(job.file, "file")?.into(), kind })
}

/// Checks that a job sets the fields that its kind needs, and none that it would ignore.
fn check_fields(job: &ring_backup_t) -> Result<(), Fault> {
    let recovers = job.kind == RING_BACKUP_RECOVER;
    let founds = recovers || job.kind == RING_BACKUP_RESTORE;
    let fills = job.kind == RING_BACKUP_RESTORE_PARTITION;
    let text = if (job.file.len == 0) != recovers {
        "file: must be empty for a recovery, and is required for every other job"
    } else if (job.n_dirs != 0) != recovers {
        "dirs: required for a recovery, and not allowed otherwise"
    } else if (job.data_dir.len != 0) != founds {
        "data_dir: required to restore a cluster, and not allowed otherwise"
    } else if (job.partition.len != 0) != fills {
        "partition: required to restore a partition, and not allowed otherwise"
    } else if !founds && (job.name.len != 0 || job.cluster.len != 0 || job.replication != 0) {
        "name, cluster, replication: allowed only when restoring a cluster"
    } else if job.kind != RING_BACKUP_RESTORE && job.shards != 0 {
        "shards: allowed only when restoring a whole backup"
    } else if job.reserved != 0 {
        "reserved: must be 0"
    } else if !fills && (job.source.len != 0 || job.flags != 0) {
        "source, flags: allowed only when restoring a partition"
    } else if !matches!(job.flags, 0 | RING_REPLACE | RING_MERGE) {
        "flags: must be one of RING_REPLACE, RING_MERGE and 0"
    } else {
        return Ok(());
    };
    Err(Fault::invalid(text))
}
