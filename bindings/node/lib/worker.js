// @ts-check
'use strict';
// A processor's worker thread. It loads the handler's module and replies to each batch of records.

const { inspect } = require('node:util');
const { parentPort, workerData } = require('node:worker_threads');
const { ownTask } = require('./children.js');
const { Log } = require('./log.js');
const { outputOf } = require('./result.js');

const port = /** @type {import('node:worker_threads').MessagePort} */ (parentPort);

/**
 * Rebuilds a `Log`, whose Buffers arrive from the parent as plain `Uint8Array`s.
 * @param {Log} log
 */
function revive({ ms, seq, body, rawHeaders }) {
  const headers = rawHeaders.map(([name, value]) => [name, toBuffer(value)]);
  return new Log(ms, seq, toBuffer(body), /** @type {Log['rawHeaders']} */ (headers));
}

/** @param {Uint8Array} bytes */
function toBuffer(bytes) {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Flushes output before replying, since the thread may then be terminated. @param {object} what */
async function answer(what) {
  for (const stream of [process.stdout, process.stderr]) {
    if (stream.writableLength > 0) await new Promise((resolve) => stream.write('', resolve));
  }
  port.postMessage(what);
}

async function main() {
  const { default: exported } = await import(workerData.url);
  const handler = exported?.default ?? exported;
  if (typeof handler !== 'function')
    throw new TypeError(`${workerData.url}: the default export is not a function`);
  port.on('message', async (batch) => {
    try {
      // This signal is never aborted: if the handler times out, the whole thread is terminated.
      const { signal } = new AbortController();
      const returned = handler({ ...batch, logs: batch.logs.map(revive), signal });
      await answer({ bodies: await outputOf(returned, workerData.hasOutput, { signal }) });
    } catch (error) {
      // Send `retryDelay` separately, because `postMessage` drops an error's custom properties.
      const retryDelay = /** @type {any} */ (error)?.retryDelay;
      await answer({ error, retryDelay }).catch(() => answer({ error: new Error(inspect(error)) }));
    }
  });
  await answer({ task: ownTask() });
}

main().catch((error) =>
  process.nextTick(() => {
    throw error;
  }),
);
