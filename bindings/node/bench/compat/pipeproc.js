// @ts-check
'use strict';
// Compares committing and consuming through `libring/pipeproc` with the same work through the
// native API. Both sides encode and parse the same JSON bodies.

const { fork } = require('node:child_process');
const { once } = require('node:events');
const os = require('node:os');
const path = require('node:path');
const { open } = require('../../index.js');
const { PipeProc } = require('../../compat/pipeproc/index.js');

const BODY = { item: 'tea', quantity: 3, note: 'x'.repeat(64) };
const LOG = { topic: 'in', body: BODY };
/** The number of records in each commit that feeds a consumer. */
const FEED = 1000;

let nodes = 0;
const socket = () => path.join(os.tmpdir(), `pipeproc.bench-${process.pid}-${++nodes}`);

/** @param {number} workers */
async function spawned(workers) {
  const client = PipeProc();
  await client.spawn({ memory: true, workers, socket: `ipc://${socket()}` });
  return { client, close: async () => void (await client.shutdown()) };
}

async function opened() {
  const listen = `unix:${socket()}`;
  const node = await open({ memory: true, shards: 1, gossip: false, listen });
  return { node, listen, close: () => node.close() };
}

/**
 * @param {number} concurrency
 * @param {() => Promise<unknown>} call
 * @returns {(count: number) => Promise<void>}
 */
function repeat(concurrency, call) {
  return async (count) => {
    const loop = async () => {
      while (count-- > 0) await call();
    };
    await Promise.all(Array.from({ length: concurrency }, loop));
  };
}

/**
 * @param {{ commit(logs: (typeof LOG)[]): Promise<unknown> }} target
 * @param {(count: number) => Promise<void>} consume
 * @returns {(count: number) => Promise<void>}
 */
function fed(target, consume) {
  return async (count) => {
    for (let left = count; left > 0; left -= FEED)
      await target.commit(Array(Math.min(left, FEED)).fill(LOG));
    await consume(count);
  };
}

/**
 * @param {string} name
 * @param {number} concurrency
 * @param {typeof LOG | (typeof LOG)[]} logs
 */
function commits(name, concurrency, logs) {
  // `commit` has separate overloads for one log and for an array, hence the cast.
  const given = /** @type {typeof LOG} */ (logs);
  return {
    name: `${name}, ${concurrency} at once`,
    floor: 0.7,
    async module() {
      const { client, close } = await spawned(0);
      return { run: repeat(concurrency, () => client.commit(given)), close };
    },
    async native() {
      const { node, close } = await opened();
      return { run: repeat(concurrency, () => node.commit(given)), close };
    },
  };
}

const procAndAck = {
  name: 'proc and ack',
  floor: 0.7,
  async module() {
    const { client, close } = await spawned(0);
    const consume = repeat(1, async () => {
      await client.proc('in', { name: 'reader' });
      await client.ack('reader');
    });
    return { run: fed(client, consume), close };
  },
  async native() {
    const { node, close } = await opened();
    const proc = node.topic('in').proc('reader');
    const consume = repeat(1, async () => {
      const claim = await proc.claim();
      claim?.logs[0].json();
      await claim?.ack();
    });
    return { run: fed(node, consume), close };
  },
};

const systemProc = {
  name: 'systemProc in a worker process',
  floor: 0.7,
  async module() {
    const { client, close } = await spawned(1);
    await client.systemProc({ name: 'copy', from: 'in', to: 'out', processor: (log) => log.body });
    return { run: fed(client, () => client.waitForProcs('copy')), close };
  },
  async native() {
    const { node, listen } = await opened();
    const worker = fork(__filename, [listen]);
    await once(worker, 'message');
    const close = async () => {
      worker.kill();
      await once(worker, 'exit');
      await node.close();
    };
    return { run: fed(node, () => node.waitForProcs('copy')), close };
  },
};

/** The worker process of the native-API variant. @param {string} join */
async function work(join) {
  process.on('disconnect', () => process.exit());
  const node = await open({ client: true, join });
  await node.processor('copy', { from: 'in', to: 'out' }, ({ logs }) => logs[0].json());
  process.send?.('ready');
}

if (require.main === module) work(process.argv[2]);

exports.cases = [
  commits('commit', 1, LOG),
  commits('commit', 64, LOG),
  commits('commit to two topics', 64, [LOG, { ...LOG, topic: 'other' }]),
  procAndAck,
  systemProc,
];
