// @ts-check
'use strict';
// A worker of a web server. Each request uses a counter, a mirror, a lock and a job queue. No call
// is retried.

const { once } = require('node:events');
const http = require('node:http');
const { open } = require('../../index.js');
const { append } = require('./journal.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/**
 * @typedef {object} Settings
 * @property {import('../../index.js').OpenOptions} options
 * @property {string} journal
 * @property {number} port
 */

/** A killed holder blocks one of them until its lease expires. */
const LOCKS = 8;

/** One process's use of its node. */
class Service {
  #node;
  #name;
  #journal;
  #requests = 0;

  /** @param {RingNode} node @param {string} name @param {string} journal */
  constructor(node, name, journal) {
    this.#node = node;
    this.#name = name;
    this.#journal = journal;
  }

  /** Opens what the process keeps for its lifetime. */
  async start() {
    const node = this.#node;
    const lease = await this.#call('acquire', () => node.lock(`life of ${this.#name}`).acquire());
    const mirror = await this.#call('mirror', () => node.partition('counters').mirror());
    const worker = await this.#call('work', () => this.work());
    const stop = async () => {
      await worker.stop();
      await this.#release(lease);
      // Even a process without traffic has followed the writes of the others.
      const items = await this.#call('scan', () => node.partition('counters').scan().toArray());
      await this.#call('refresh', () => mirror.refresh());
      for (const { key, value } of items) this.#compare(mirror, key, Number(value));
      mirror.close();
    };
    return { respond: () => this.#respond(mirror), stop };
  }

  /** Runs the jobs of all processes. */
  work() {
    /** @param {import('../../index.js').Job<string>} job */
    const run = async ({ data, id, signal }) => {
      this.#record({ kind: 'ran', data, id });
      await this.#call('get', () => this.#node.partition('counters').get(this.#name));
      if (signal.aborted) this.#record({ kind: 'leaseLost', what: `the claim of ${data}` });
    };
    const onError = (/** @type {unknown} */ error) =>
      this.#record({ kind: 'failed', what: `work: ${error}` });
    return this.#node.queue('jobs').work(run, { concurrency: 2, onError });
  }

  /** @param {import('../../index.js').Mirror} mirror */
  async #respond(mirror) {
    const node = this.#node;
    const number = ++this.#requests;
    this.#record({ kind: 'began' });
    const sum = await this.#call('increment', () =>
      node.partition('counters').increment(this.#name),
    );
    this.#record({ kind: 'counted', sum });
    await this.#call('refresh', () => mirror.refresh());
    this.#compare(mirror, this.#name, sum);

    await this.#writeUnderLock(`lock ${number % LOCKS}`);

    const data = `${this.#name}/${number}`;
    await this.#call('add', () => node.queue('jobs').add(data));
    this.#record({ kind: 'added', data });
  }

  /** Adds 1 by a get and a put, which only the lock makes atomic. @param {string} lock */
  async #writeUnderLock(lock) {
    const lease = await this.#call('tryAcquire', () => this.#node.lock(lock).tryAcquire());
    if (!lease) return;
    const guarded = this.#node.partition('guarded');
    const value = Number((await this.#call('get', () => guarded.get(lock)))?.value ?? 0) + 1;
    await this.#call('put', () => guarded.put(lock, String(value)));
    this.#record({ kind: 'guarded', lock, value });
    await this.#release(lease);
  }

  /** @param {import('../../index.js').Lease} lease */
  async #release(lease) {
    const wasHeld = lease.isHeld && (await this.#call('release', () => lease.release()));
    if (!wasHeld) this.#record({ kind: 'leaseLost', what: lease.name });
  }

  /**
   * @param {import('../../index.js').Mirror} mirror
   * @param {string | Buffer} key
   * @param {number} written
   */
  #compare(mirror, key, written) {
    this.#record({ kind: 'mirrored', written, found: Number(mirror.get(key)?.value ?? 0) });
  }

  /**
   * Makes a call, and records its duration.
   * @template T
   * @param {string} name
   * @param {() => Promise<T>} call
   */
  async #call(name, call) {
    const began = performance.now();
    const result = await call();
    this.#record({ kind: 'call', name, time: Math.round(performance.now() - began) });
    return result;
  }

  /** @param {object} entry */
  #record(entry) {
    append(this.#journal, Object({ process: this.#name, ...entry }));
  }
}

/**
 * Serves until SIGTERM, or until the primary disconnects.
 * @param {Settings} settings
 * @param {string} name
 */
async function serve({ options, journal, port }, name) {
  const ended = Promise.race([once(process, 'SIGTERM'), once(process, 'disconnect')]);
  const node = await open(options);
  const service = await new Service(node, name, journal).start();
  const fail = (/** @type {unknown} */ error) =>
    append(journal, { process: name, kind: 'failed', what: String(error) });
  node.on('leaseLost', ({ name: what }) =>
    append(journal, { process: name, kind: 'leaseLost', what: String(what) }),
  );

  /** @type {Set<Promise<unknown>>} */
  const running = new Set();
  /** @type {Promise<void> | undefined} */
  let drained;
  const drain = () => (drained ??= Promise.all(running).then(service.stop).catch(fail));
  const server = http.createServer((_, response) => {
    if (drained) return void response.writeHead(503).end();
    const responded = service.respond().catch(fail);
    running.add(responded);
    responded.then(() => running.delete(responded) && response.end());
  });
  process.on('message', async (request) => {
    if (request === 'drain') await drain();
    process.send?.({ isHost: node.isHost });
  });
  server.listen(port, '127.0.0.1');

  await ended;
  await drain();
  await node.close();
  process.exit();
}

exports.Service = Service;
exports.serve = serve;
