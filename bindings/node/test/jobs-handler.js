// @ts-check
'use strict';
// The handler of jobs-results.test.js, which runs both as a function and on a thread.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { isMainThread } = require('node:worker_threads');
const { open } = require('../index.js');

/** @typedef {import('../index.js').ActiveJob} ActiveJob */

class QuotaError extends Error {
  password = 'hunter2';
}

/** @type {ActiveJob} */
let previous;

/**
 * Acks a job on a node other than its worker's.
 * @param {ActiveJob} job
 * @param {(node: import('../index.js').RingNode) => unknown} [before]
 */
async function ack(job, before) {
  const node = await open({ client: true, join: job.headers.join });
  try {
    await before?.(node);
    await node.transact((t) => t.ack(job));
  } finally {
    await node.close();
  }
}

/** @type {{ [name: string]: import('../index.js').ActiveJobHandler }} */
const ACTIONS = {
  returns: () => 'ignored',
  limits({ setProgress, setResult }) {
    for (const set of [setProgress, setResult])
      for (const value of [undefined, NaN, [NaN], Buffer.alloc(1), { a: new Map() }])
        assert.throws(() => set(value), { name: 'TypeError', message: /^(progress|result)\b/ });
    const tooLarge = { name: 'RingError', code: 'RING_INVALID' };
    assert.throws(() => setProgress('é'.repeat(512)), { ...tooLarge, message: /1024/ });
    assert.throws(() => setResult('x'.repeat(65_535)), { ...tooLarge, message: /65536/ });
    setProgress('é'.repeat(511));
    setResult('x'.repeat(65_534));
    setResult('x'.repeat(65_534));
    assert.throws(() => setResult(1), { code: 'RING_INVALID', message: /second, different/ });
  },
  clone(job) {
    previous = job;
    job.setResult(structuredClone({ ...job, signal: undefined }).ref);
  },
  stale(job) {
    previous.setProgress(1);
    assert.throws(() => previous.setResult(1), { code: 'RING_FENCED' });
    assert.equal(Object.assign(job, { setProgress: String }).setProgress, String);
  },
  ack: (job) => ack(job, () => job.setResult(null)),
  late: (job) => ack(job).then(() => job.setResult(1)),
  cancel: (job) => ack(job, (node) => node.queue('q').cancel(job.id)),
  block(job) {
    for (let step = 0; step <= 10_000; step++) job.setProgress({ step });
    if (isMainThread) return once(job.signal, 'abort');
    return Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  },
  fail() {
    const inner = new RangeError('inner');
    inner.cause = new QuotaError('outer', { cause: new AggregateError([inner], 'all') });
    throw inner.cause;
  },
};

module.exports = (/** @type {ActiveJob} */ job) => ACTIONS[job.data](job);
