// @ts-check
'use strict';
// Socket.IO servers and clients that close when their test ends, and nodes that a test can stall.

const { once } = require('node:events');
const http = require('node:http');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');
const { createAdapter } = require('../../adapters/socket.io.js');
const { open } = require('../../index.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('../../index.js').RingNode} RingNode */

const RECOVERY = { connectionStateRecovery: {} };

/** @type {WeakMap<TestContext, (() => unknown)[]>} */
const closers = new WeakMap();

/** Like `t.after`, in reverse order. @param {TestContext} t @param {() => unknown} close */
function defer(t, close) {
  const all = closers.get(t) ?? [];
  if (all.length === 0) {
    closers.set(t, all);
    t.after(async () => {
      for (const close of all) await close();
    });
  }
  all.unshift(close);
}

/** @param {TestContext} t @param {import('../../index.js').Options} options */
async function openNode(t, options = { memory: true, shards: 1 }) {
  const node = await open(options);
  defer(t, () => node.close());
  return node;
}

/**
 * @param {TestContext} t
 * @param {import('../../adapters/types.js').NodeSource} source
 * @param {Partial<import('socket.io').ServerOptions>} [serverOptions]
 * @param {import('../../adapters/socket.io.js').RingAdapterOptions} [options]
 */
async function serve(t, source, serverOptions, options) {
  const server = http.createServer();
  const io = new Server(server, { adapter: createAdapter(source, options), ...serverOptions });
  defer(t, () => io.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return io;
}

/** @param {Server} io */
function url(io) {
  const { port } = /** @type {import('node:net').AddressInfo} */ (io.httpServer.address());
  return `http://127.0.0.1:${port}`;
}

/** A client that collects the events `message`, and reconnects only when the test does that. */
class Client {
  /** The first argument of each event. @type {any[]} */
  values = [];
  /** The second one, which is the offset with state recovery. @type {any[]} */
  offsets = [];
  #namespace;

  /** @param {TestContext} t @param {Server} io @param {string} namespace */
  constructor(t, io, namespace) {
    this.#namespace = namespace;
    this.socket = connect(url(io) + namespace, {
      autoConnect: false,
      reconnection: false,
      forceNew: true,
      transports: ['websocket'],
    });
    this.socket.on('message', (value, offset) => {
      this.values.push(value);
      this.offsets.push(offset);
    });
    defer(t, () => this.socket.close());
  }

  /** @param {Server} io @returns {Promise<import('socket.io').Socket>} the server's end */
  async connect(io) {
    Object.assign(this.socket.io, { uri: url(io) });
    const accepted = once(io.of(this.#namespace), 'connection');
    this.socket.connect();
    await this.next('connect');
    return (await accepted)[0];
  }

  /** Breaks the connection. @param {import('socket.io').Socket} peer the server's end */
  async drop(peer) {
    const ended = Promise.all([once(peer, 'disconnect'), this.next('disconnect')]);
    this.socket.io.engine.close();
    await ended;
  }

  /** @param {string} event */
  next(event) {
    return new Promise((resolve) => this.socket.once(event, resolve));
  }

  /** Waits for a value, and returns all values so far. @param {unknown} value */
  async until(value) {
    while (!this.values.includes(value)) await this.next('message');
    return this.values;
  }
}

/** @param {TestContext} t @param {Server} io */
async function join(t, io, namespace = '/') {
  const client = new Client(t, io, namespace);
  return Object.assign(client, { peer: await client.connect(io) });
}

/** Holds its callers while it is closed. */
class Gate {
  /** @type {Promise<unknown> | undefined} */
  passed;
  open = () => {};

  close() {
    this.passed = new Promise((resolve) => (this.open = () => resolve(undefined)));
  }
}

/**
 * Wraps a node, so that a test can hold or fail an adapter's commits, and hold its tail.
 * @param {RingNode} node
 */
function faulty(node) {
  const faults = {
    commits: new Gate(),
    tail: new Gate(),
    /** Holds the replies to the commits with which an adapter starts. */
    replies: new Gate(),
    /** The errors of the next commits. */
    errors: /** @type {Error[]} */ ([]),
    node: /** @type {any} */ ({ partition: node.partition.bind(node), topic }),
  };
  /** @param {string} name */
  function topic(name) {
    const real = node.topic(name);
    return Object.assign(node.topic(name), {
      async commit(/** @type {Buffer} */ body) {
        const id = await real.commit(body);
        await faults.replies.passed;
        return id;
      },
      async commitAll(/** @type {Buffer[]} */ bodies, /** @type {any} */ options) {
        await faults.commits.passed;
        if (faults.errors.length > 0) throw faults.errors.shift();
        return real.commitAll(bodies, options);
      },
      // A tail for each record, so that nothing is fetched while the gate is closed.
      async *tail(/** @type {any} */ { offset, signal }) {
        for (;;) {
          const [record] = await real.tail({ offset, signal, limit: 1 }).toArray();
          await faults.tail.passed;
          offset = record.id;
          yield record;
        }
      },
    });
  }
  return faults;
}

/** Waits until each server has processed what the first one has sent. @param {Server[]} servers */
async function settle(...servers) {
  const received = servers.slice(1).map((io) => once(io.of('/'), 'settle'));
  servers[0].serverSideEmit('settle');
  await Promise.all(received);
}

module.exports = { RECOVERY, defer, faulty, join, openNode, serve, settle };
