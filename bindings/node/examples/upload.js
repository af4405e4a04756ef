'use strict';
// Uploads with progress, a result and cancellation. The queue holds all of their state, and an
// upload is charged if and only if it completes, whatever crashes.

const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('libring');

/** @typedef {{ parts: number }} Upload */
/**
 * Stores one part of a file. After a crash, it may receive a part again.
 * @typedef {(file: string, part: number, signal: AbortSignal) => Promise<unknown>} Store
 */

const CENTS_PER_PART = 2;

/**
 * Returns the calls of a web server. Each is safe to repeat, up to a day after the upload's end.
 * @param {import('libring').RingNode} node
 */
async function openUploads(node) {
  /** @type {import('libring').Queue<Upload>} */
  const queue = node.queue('uploads');
  await queue.configure({ keepCompleted: 24 * 3600_000 });
  return {
    /** @param {string} file @param {number} parts */
    start: (file, parts) => queue.add({ parts }, { ref: file }),
    /** @param {string} file */
    status: (file) => queue.get({ ref: file }),
    /** @param {string} file */
    wait: (file) => queue.wait({ ref: file }),
    /** If the result is true, the upload is never charged. @param {string} file */
    cancel: (file) => queue.cancel({ ref: file }),
    /** @param {string} file */
    charged: async (file) => Number((await node.partition('billing').get(file))?.value ?? 0),
  };
}

/**
 * Starts a worker. Any number of processes may run one.
 * @param {import('libring').RingNode} node
 * @param {Store} store
 * @param {import('libring').WorkerOptions} [options]
 */
function startWorker(node, store, options) {
  /** @param {import('libring').ActiveJob<Upload>} job */
  async function upload(job) {
    const file = String(job.ref);
    const { parts } = job.data;
    for (let part = 1; part <= parts; part++) {
      await store(file, part, job.signal); // a cancellation aborts the signal
      job.setProgress({ part, parts });
    }
    job.setResult({ url: `/files/${file}` });
    await node.transact((t) => {
      t.increment('billing', file, parts * CENTS_PER_PART);
      t.ack(job); // the commit fails if the job was cancelled, or has passed to another worker
    });
  }
  return node.queue('uploads').work(upload, options);
}

async function main() {
  const node = await open({ memory: true });
  const uploads = await openUploads(node);
  const worker = await startWorker(node, (file, part, signal) => {
    const isStuck = file === 'film' && part > 1;
    return sleep(isStuck ? 3600_000 : 10, undefined, { signal });
  });

  await uploads.start('film', 1000);
  await uploads.start('photo', 3);
  await uploads.start('photo', 3); // a second click adds nothing

  let film;
  while (!film?.progress) {
    await sleep(50);
    film = await uploads.status('film');
  }
  console.log(`film: ${film.state}, ${film.progress.part} of ${film.progress.parts} parts`);
  await uploads.cancel('film');

  for (const file of ['film', 'photo']) {
    const info = await uploads.wait(file);
    const outcome = info?.cancelled ? 'cancelled' : `at ${info?.result.url}`;
    console.log(`${file}: ${outcome}, charged ${await uploads.charged(file)}`);
  }
  await worker.stop();
  await node.close();
}

module.exports = { CENTS_PER_PART, openUploads, startWorker };
if (require.main === module) main();
