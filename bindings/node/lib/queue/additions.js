// @ts-check
'use strict';
// Encodes the jobs that a call or a transaction adds.

const { constants } = require('../addon.js');
const check = require('../check.js');
const { DELIVERY, deliveryOf, flattenWrites } = require('../writes.js');
const { JOB, encode } = require('./options.js');

const { RING_ARG_REF, RING_ARG_CHILDREN } = constants;

/** @typedef {import('../args.js').Arg} Arg */
/** @typedef {import('./codec.js').Codec} Codec */
/**
 * @typedef {object} Addition
 * @property {string | Uint8Array} payload
 * @property {import('../writes.js').Write | undefined} write
 * @property {Arg[]} args
 */

const JOB_OPTIONS = [...Object.keys(JOB), ...DELIVERY];
const JOB_FIELDS = ['data', ...JOB_OPTIONS];

/**
 * Encodes a job, followed by its children.
 * @param {Codec} codec
 * @param {unknown} data
 * @param {import('../../index.js').JobOptions & import('../../index.js').JobRelations} options
 * @returns {Addition[]}
 */
function encodeFamily(codec, data, options) {
  const payload = codec.encode('data', data);
  const job = { payload, write: deliveryOf(options), args: encode(JOB, options) };
  if (options.ref !== undefined) job.args.push(encodeRef(options.ref));
  if (options.children === undefined) return [job];
  const children = encodeJobs(codec, 'children', options.children);
  job.args.push([RING_ARG_CHILDREN, children.length]);
  return [job, ...children];
}

/**
 * @param {Codec} codec
 * @param {string} name names the array in errors
 * @param {unknown} jobs
 * @returns {Addition[]}
 */
function encodeJobs(codec, name, jobs) {
  if (!Array.isArray(jobs)) throw check.wrong(name, 'an array of { data }', jobs);
  return Array.from(jobs, (job, index) => {
    const field = `${name}[${index}]`;
    if (typeof job !== 'object' || job === null) throw check.wrong(field, '{ data }', job);
    check.options(job, JOB_FIELDS, field);
    const payload = codec.encode(`${field}.data`, job.data);
    return { payload, write: deliveryOf(job), args: encode(JOB, job, `${field}.`) };
  });
}

/**
 * @param {unknown} ref
 * @returns {Arg}
 */
function encodeRef(ref) {
  return [RING_ARG_REF, check.name('ref', ref)];
}

/**
 * Encodes the arguments of RING_OP_JOB_ADD.
 * @param {Addition[]} jobs
 * @param {Arg[]} common the arguments of the whole call
 * @returns {import('../calls.js').More}
 */
function flattenJobs(jobs, common) {
  const logs = [];
  const args = [...common];
  for (const [index, job] of jobs.entries()) {
    logs.push('', job.payload);
    for (const [name, value] of job.args) args.push([name, value, index]);
  }
  return { logs, writes: flattenWrites(jobs.map(({ write }) => write)), args };
}

exports.FAMILY_OPTIONS = [...JOB_OPTIONS, 'ref', 'children'];
exports.encodeFamily = encodeFamily;
exports.encodeJobs = encodeJobs;
exports.encodeRef = encodeRef;
exports.flattenJobs = flattenJobs;
