// @ts-check
'use strict';
// Backups, restores and recoveries. Each runs as a background job in the C library, with its own
// completion queue.

const { fileURLToPath } = require('node:url');
const abort = require('./abort.js');
const addon = require('./addon.js');
const check = require('./check.js');
const { addReader, drain, removeReader } = require('./dispatch.js');
const { RingError, cancelled } = require('./error.js');
const { toCamel } = require('./json.js');
const { withRecords } = require('./log.js');
const { attach, capture } = require('./origin.js');

const { RING_OK, RING_IO, RING_CANCELLED, RING_OUTCOME_UNKNOWN, RING_EV_DONE } = addon.constants;
const { RING_BACKUP_TAKE, RING_BACKUP_CHECK, RING_BACKUP_LIST, RING_REPLACE } = addon.constants;
const { RING_BACKUP_RESTORE, RING_BACKUP_RESTORE_PARTITION, RING_BACKUP_RECOVER } = addon.constants;
const { RING_MERGE } = addon.constants;

/** @typedef {import('./addon.js').Handle} Handle */
/** @typedef {import('../index.js').Path} Path */
/** @typedef {import('../index.js').BackupOptions} BackupOptions */
/** @typedef {import('../index.js').RestoreOptions} RestoreOptions */
/**
 * The parameters of a job. They correspond to `ring_backup_t` of ring.h.
 * @typedef {{ kind: number, node?: Handle, flags?: number, replication?: number, shards?: number }
 *   & { dirs?: string[] }
 *   & { [text in 'file' | 'data' | 'name' | 'cluster' | 'partition' | 'source']?: string }} Job
 */

const COMMON = ['signal', 'onProgress'];
const BOOTSTRAP_OPTIONS = [...COMMON, 'data', 'name', 'cluster', 'replication'];
const MERGE_OPTIONS = [...COMMON, 'source'];
const SHARDS_MAX = 65536;
const CALLS = {
  [RING_BACKUP_TAKE]: 'backup to',
  [RING_BACKUP_CHECK]: 'check of',
  [RING_BACKUP_LIST]: 'listing of',
  [RING_BACKUP_RESTORE]: 'restore of',
  [RING_BACKUP_RESTORE_PARTITION]: 'restore of',
  [RING_BACKUP_RECOVER]: 'recovery into',
};

/** @param {Handle} node @param {Path} file @param {BackupOptions} [options] */
async function backup(node, file, options) {
  const job = { kind: RING_BACKUP_TAKE, node, file: path('file', file) };
  return run(job, check.options(options, COMMON));
}

/** @param {Path} file @param {BackupOptions} [options] */
async function checkBackup(file, options) {
  return run({ kind: RING_BACKUP_CHECK, file: path('file', file) }, check.options(options, COMMON));
}

/** @param {Path} file @param {BackupOptions} [options] */
async function listBackup(file, options) {
  return run({ kind: RING_BACKUP_LIST, file: path('file', file) }, check.options(options, COMMON));
}

/**
 * @param {Path} file
 * @param {import('../index.js').ClusterRestoreOptions} options
 * @param {unknown[]} surplus
 */
async function restore(file, options, ...surplus) {
  check.noSurplus('restore', surplus);
  const job = { kind: RING_BACKUP_RESTORE, file: path('file', file) };
  const { shards, ...rest } = check.options(options, [...BOOTSTRAP_OPTIONS, 'shards']);
  if (shards !== undefined) check.positive('shards', shards, SHARDS_MAX);
  return bootstrap({ ...job, shards }, rest);
}

/** @param {Path[]} dirs @param {RestoreOptions} options @param {unknown[]} surplus */
async function recover(dirs, options, ...surplus) {
  check.noSurplus('recover', surplus);
  if (!Array.isArray(dirs)) throw check.wrong('dirs', 'an array of paths', dirs);
  const paths = Array.from(dirs, (dir, place) => path(`dirs[${place}]`, dir));
  return bootstrap({ kind: RING_BACKUP_RECOVER, dirs: paths }, options);
}

/**
 * @param {Handle} node
 * @param {string} partition
 * @param {Path} file
 * @param {import('../index.js').PartitionRestoreOptions} [options]
 */
async function restorePartition(node, partition, file, options) {
  const { replace = false, ...rest } = check.options(options, [...MERGE_OPTIONS, 'replace']);
  return fill(node, partition, file, check.flag('replace', replace) ? RING_REPLACE : 0, rest);
}

/**
 * @param {Handle} node
 * @param {string} partition
 * @param {Path} file
 * @param {import('../index.js').MergeOptions} [options]
 */
async function mergePartition(node, partition, file, options) {
  return fill(node, partition, file, RING_MERGE, check.options(options, MERGE_OPTIONS));
}

/**
 * @param {Handle} node
 * @param {string} partition
 * @param {Path} file
 * @param {number} flags
 * @param {import('../index.js').MergeOptions} options
 */
function fill(node, partition, file, flags, { source = partition, ...rest }) {
  const names = { file: path('file', file), partition, source: check.name('source', source) };
  return run({ kind: RING_BACKUP_RESTORE_PARTITION, node, flags, ...names }, rest);
}

/** @param {Job} job @param {Partial<RestoreOptions>} options */
function bootstrap(job, options) {
  const { data, name, cluster, replication, ...rest } = check.options(options, BOOTSTRAP_OPTIONS);
  if (name !== undefined) check.filled('name', name);
  if (cluster !== undefined) check.filled('cluster', cluster);
  if (replication !== undefined) check.positive('replication', replication);
  return run({ ...job, data: path('data', data), name, cluster, replication }, rest);
}

/** @param {string} field @param {unknown} value */
function path(field, value) {
  if (value instanceof URL && value.protocol === 'file:') return fileURLToPath(value);
  if (typeof value === 'string' && value !== '') return value;
  throw check.wrong(field, 'a path', value);
}

/**
 * Runs a job. Settles only after the job has ended and cleaned up, so that freeing its queue does
 * not block.
 * @param {Job} job
 * @param {BackupOptions} options
 * @returns {Promise<any>}
 */
async function run(job, { signal, onProgress }) {
  if (onProgress !== undefined) check.callable('onProgress', onProgress);
  const call = `${CALLS[job.kind]} "${job.file ?? job.data}"`;
  if (signal !== undefined && check.signal('signal', signal).aborted) throw cancelled(call, signal);
  const origin = capture();
  const reader = { onWake() {} };
  const number = addReader(reader);
  const queue = addon.openQueue(undefined, number);
  let cancel = () => {};
  try {
    if (!queue) throw new RingError(RING_IO, undefined, call);
    const id = start(queue, job);
    cancel = () => addon.cancelJob(queue, id);
    if (signal) abort.listen(signal, cancel);
    return await new Promise((resolve, reject) => {
      const onEvent = listener({ signal, onProgress }, origin, cancel, resolve, reject);
      reader.onWake = () => void drain(queue, onEvent);
    });
  } finally {
    if (signal) abort.forget(signal, cancel);
    if (queue) addon.freeQueue(queue);
    removeReader(number);
  }
}

/** @param {Handle} queue @param {Job} job @returns {number} its id */
function start(queue, { kind, node, flags = 0, replication = 0, shards = 0, dirs = [], ...job }) {
  const texts = [job.file, job.data, job.name, job.cluster, job.partition, job.source, ...dirs];
  const id = addon.startJob(queue, node, kind, flags, replication, shards, texts);
  if (Array.isArray(id)) throw new RingError(...id);
  return id;
}

/**
 * Handles the events of a job. An error thrown by `onProgress` cancels the job and becomes its
 * result.
 * @param {BackupOptions} options
 * @param {import('./origin.js').Origin} origin
 * @param {() => void} cancel
 * @param {(result: unknown) => void} resolve
 * @param {(error: unknown) => void} reject
 * @returns {(record: import('./record.js').Record) => void}
 */
function listener({ signal, onProgress }, origin, cancel, resolve, reject) {
  /** @type {{ error: unknown } | undefined} */
  let thrown;
  return (record) => {
    const status = record.status;
    if (record.kind !== RING_EV_DONE) {
      try {
        if (!thrown) onProgress?.({ bytes: record.a, percent: record.b });
      } catch (error) {
        thrown = { error };
        cancel();
      }
    } else if (thrown) {
      reject(thrown.error);
    } else if (status === RING_OK) {
      resolve(record.length === 0 ? record.a : toResult(record.text()));
    } else {
      const error = new RingError(status, record.text());
      const isAborted = status === RING_CANCELLED || status === RING_OUTCOME_UNKNOWN;
      reject(attach(isAborted && signal?.aborted ? error.causedBy(signal) : error, origin));
    }
  };
}

/** Parses a summary, a listing, or the result of a merge or a recovery. @param {string} json */
function toResult(json) {
  const result = toCamel(json);
  for (const part of result.summary ? [result.summary, ...result.topics] : [result])
    if ('logs' in part) withRecords(part);
  return result;
}

exports.backup = backup;
exports.checkBackup = checkBackup;
exports.listBackup = listBackup;
exports.mergePartition = mergePartition;
exports.recover = recover;
exports.restore = restore;
exports.restorePartition = restorePartition;
