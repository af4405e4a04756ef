// @ts-check
'use strict';
// Replicators in this process, each with a database and a server of its own.

const { once } = require('node:events');
const fs = require('node:fs');
const { createRequire } = require('node:module');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const { promisify } = require('node:util');
const Replicator = require('../../compat/level-2pc/index.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** The packages of levelup have no types. @typedef {any} Db */

delete process.env.RING_SECRET;
delete process.env.RING_INSECURE;

const load = createRequire(__filename);
const HOST = '127.0.0.1';
/** Long enough for a loaded machine. Tests of the timeout set their own. */
const PATIENT = { timeout: 60_000 };

/** @type {{ [name: string]: (location: string, options?: object) => Db }} */
const DATABASES = {
  'levelup 1 in memory': (_, options) => load('levelup-1')({ db: load('memdown-1'), ...options }),
  'levelup 2 in memory': (location, options) => load('level-mem-2')(location, options),
  'levelup 4 in memory': (_, options) => load('level-mem')(options),
  'levelup 1 on disk': (location, options) =>
    load('levelup-1')(location, { db: load('leveldown'), ...options }),
  'level 6': (location, options) => load('level-6')(location, options),
};

class Peer {
  /** @type {Db} */
  db;
  /** The events so far, without `error`. @type {unknown[][]} */
  events = [];
  /** @type {(Error & { code?: string })[]} */
  errors = [];
  address = { host: HOST, port: 0 };
  /**
   * If false, the server rejects connections. The server keeps listening, so that no other test can
   * take its port.
   */
  isUp = true;
  /** @type {Set<net.Socket>} */
  sockets = new Set();
  /** @type {Replicator | undefined} */
  #replicator;
  #create;

  /** @param {string} location @param {string} kind @param {object} [options] of the database */
  constructor(location, kind, options) {
    this.location = location;
    this.#create = () => DATABASES[kind](this.location, { ...options });
    this.db = this.#create();
    // As in programs written for the original level-2pc, the sockets have no `error` listener.
    this.server = net.createServer((socket) => {
      if (!this.isUp || !this.#replicator) return void socket.destroy();
      this.sockets.add(socket.on('close', () => this.sockets.delete(socket)));
      const stream = this.#replicator.createServer();
      stream.pipe(socket).pipe(stream);
    });
  }

  get replicator() {
    return /** @type {Replicator} */ (this.#replicator);
  }

  /** @param {Peer[]} peers @param {Replicator.Options} [options] */
  start(peers, options) {
    const ring = { ...PATIENT, ...options?.ring };
    const all = { peers: peers.map(({ address }) => address), maxDelay: 200, ...options, ring };
    const replicator = (this.#replicator = Replicator(this.db, all));
    this.events = [];
    for (const name of /** @type {const} */ (['ready', 'notready']))
      replicator.on(name, (...args) => this.events.push([name, ...args]));
    for (const name of /** @type {const} */ (['connect', 'disconnect', 'reconnect', 'fail']))
      replicator.on(name, (...args) => this.events.push([name, ...args]));
    replicator.on('error', (error) => this.errors.push(error));
    return this;
  }

  /** @param {string} name @returns {unknown[][]} the arguments of each such event */
  emitted(name) {
    return this.events.filter((event) => event[0] === name).map((event) => event.slice(1));
  }

  async ready() {
    const last = this.events.findLast(([name]) => name === 'ready' || name === 'notready');
    if (last?.[0] !== 'ready') await this.next('ready');
  }

  /** Waits for an event, and ignores `error` events. @param {keyof Replicator.Events} name */
  next(name) {
    return new Promise((resolve) => this.replicator.once(/** @type {any} */ (name), resolve));
  }

  /** Calls the database with a callback. @param {string} method @param {unknown[]} args */
  call(method, ...args) {
    return promisify(this.db[method]).call(this.db, ...args);
  }

  /** @param {object} [options] @returns {Promise<{ [key: string]: unknown }>} */
  async contents(options) {
    const entries = await collect(this.db.createReadStream(options));
    return Object.fromEntries(entries.map(({ key, value }) => [key, value]));
  }

  /** Closes the replicator, and returns the contents of the local database. */
  local() {
    this.replicator.close();
    return this.contents();
  }

  /** Stops the server and breaks its connections. */
  cut() {
    this.isUp = false;
    for (const socket of this.sockets) socket.destroy();
  }

  async stop() {
    this.#replicator?.close();
    await this.call('close');
  }

  /** Makes a new database object at `location`. */
  reopen() {
    this.db = this.#create();
    return this;
  }
}

/**
 * Makes peers that listen and have no replicator yet.
 * @param {Pick<TestContext, 'after'>} t
 * @param {number} count
 * @param {string} [kind] of `DATABASES`
 * @param {object} [options] of the databases
 */
async function peers(t, count, kind = 'levelup 4 in memory', options) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  /** @type {Peer[]} */
  const all = [];
  t.after(async () => {
    await Promise.all(all.map((peer) => peer.stop()));
    await Promise.all(all.map(({ server }) => once(server.close(), 'close')));
    fs.rmSync(folder, { recursive: true });
  });
  for (let index = 0; index < count; index++) {
    const peer = new Peer(path.join(folder, `db${index}`), kind, options);
    all.push(peer);
    await once(peer.server.listen(0, HOST), 'listening');
    peer.address.port = /** @type {net.AddressInfo} */ (peer.server.address()).port;
  }
  return all;
}

/**
 * Starts peers that list each other, and waits until they are ready.
 * @param {Peer[]} all
 * @param {Replicator.Options} [options]
 */
async function connect(all, options) {
  for (const peer of all)
    peer.start(
      all.filter((other) => other !== peer),
      options,
    );
  await Promise.all(all.map((peer) => peer.ready()));
  return all;
}

/** Old streams are not async iterables. @param {NodeJS.EventEmitter} stream */
async function collect(stream) {
  /** @type {any[]} */
  const items = [];
  await once(
    stream.on('data', (item) => items.push(item)),
    'end',
  );
  return items;
}

exports.DATABASES = DATABASES;
exports.HOST = HOST;
exports.Peer = Peer;
exports.Replicator = Replicator;
exports.collect = collect;
exports.connect = connect;
exports.load = load;
exports.peers = peers;
