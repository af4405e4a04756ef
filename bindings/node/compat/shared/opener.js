// @ts-check
'use strict';
// Opens a member's libring node, in memory or on disk. A member gets a new node, at the same
// address, whenever it moves to another cluster (`meeting.js`).

const { randomUUID } = require('node:crypto');
const { once } = require('node:events');
const net = require('node:net');
const { setTimeout: delay } = require('node:timers/promises');
const { open } = require('../../index.js');
const { earlierClosed } = require('./directory.js');
const network = require('./network.js');
const { Seat } = require('./seat.js');
const { withWarnings } = require('./warnings.js');

/** @typedef {import('../../index.js').OpenOptions} OpenOptions */
/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('./member.js').MemberOptions} MemberOptions */
/**
 * State that a member keeps when its node is replaced, and across restarts if it is on disk.
 * @typedef {object} Notes
 * @property {import('./cargo.js').Cargo[]} cargo data that is not restored yet
 * @property {{ [address: string]: string }} awaited the members that a stranded member must find,
 *   each with the id of the cluster in which it need not
 * @property {string[]} dissolved clusters that merged into another and left no data behind
 * @property {string[]} left clusters that the member has left on purpose
 */

/** Short timers, because the emulated packages detect a dead node in about one second. */
const TIMERS = { probeInterval: 200, replaceAfter: 3000 };
/** Milliseconds for which a member retries binding its port while the port is in use. */
const PORT_TIMEOUT = 2000;

class Opener {
  /** The member's advertised address. A port of 0 is replaced when the first node has opened. */
  address;
  /** @type {string | undefined} */
  directory;
  /** @type {Notes} */
  notes = { cargo: [], awaited: {}, dissolved: [], left: [] };
  /** @type {Seat | undefined} */
  #seat;
  #options;
  #host;
  #port;
  #isPortAny;
  #name = '';

  /** @param {MemberOptions} given */
  constructor({ host, oldDefaultHost, port, options, ring, cookie, directory, isStateless }) {
    const defaults = isStateless ? { ...TIMERS, shards: 1 } : TIMERS;
    const { data, memory, listen, ...rest } = {
      // Each start can create a cluster, into which members of the previous release may move.
      previousFormat: true,
      startAlone: true,
      // `depart.js` decides whether and how the member leaves.
      leaveOnClose: 0,
      ...defaults,
      ...options,
      ...network.withSecurity(ring, cookie),
    };
    /** @type {OpenOptions} */
    this.#options = withWarnings(rest);
    this.directory = memory ? undefined : (data ?? directory);
    const at = listen === undefined ? undefined : network.parseAddress(listen);
    this.#host = at?.host ?? (host || network.defaultHost(rest, oldDefaultHost));
    this.#port = at?.port ?? Number(port ?? 0);
    this.#isPortAny = this.#port === 0;
    this.address = this.#advertised(this.#port);
  }

  /** @param {string} name */
  set cluster(name) {
    this.#options.cluster = name;
  }

  get isStranded() {
    return Object.keys(this.notes.awaited).length > 0;
  }

  /** Whether the member has completed its last move. */
  get isSettled() {
    return this.notes.cargo.length === 0 && !this.isStranded;
  }

  /** Milliseconds that a call may take. */
  get timeout() {
    return this.#options.timeout ?? 10_000;
  }

  /**
   * Opens the member that is on disk, or else a new cluster of one.
   * @param {AbortSignal} signal
   * @returns {Promise<RingNode>}
   */
  async resume(signal) {
    if (this.directory === undefined) return this.#open({ memory: true, signal }, this.#newName());
    signal.throwIfAborted(); // a member that is closing would wait for itself
    const { data, name, port } = await this.#holdPort(this.#takeSeat(this.directory));
    const options = { data, signal };
    if (this.#port !== 0 || port === 0) return this.#open(options, name);
    // Try the previous port first, because the other members expect this member there.
    return this.#open(options, name, port).catch(async (error) => {
      if (!isPortTaken(error)) throw error;
      // Pick a free port here. With port 0, a restarted member would not learn its own port until
      // it reached a majority.
      return this.#open(options, name, await findPort(this.#host));
    });
  }

  /**
   * Opens a member without data.
   * @param {string[]} join members of the cluster to join; if empty, starts a cluster of one
   * @param {AbortSignal} signal has no effect once the cluster has admitted the member, which may
   *   then be a voter
   * @returns {Promise<RingNode>}
   */
  async restart(join, signal) {
    const name = this.#newName();
    const member = { name, port: this.#port, notes: this.notes };
    if (this.#seat) await this.#holdPort(this.#seat.commit(member, true));
    const store = this.#seat ? { data: this.#seat.current } : { memory: true };
    const cluster = join.length > 0 ? { join, shards: undefined, keepAdmitted: true } : {};
    // While the node is being replaced, the system may give its port to another socket.
    for (const end = performance.now() + PORT_TIMEOUT; ; await delay(50)) {
      const isLast = performance.now() > end;
      const port = isLast && this.#isPortAny ? 0 : this.#port;
      try {
        return await this.#open({ ...store, ...cluster, signal }, name, port);
      } catch (error) {
        if (isLast || !isPortTaken(error)) throw error;
      }
    }
  }

  /** @param {string} address */
  async stopAwaiting(address) {
    if (address in this.notes.awaited && delete this.notes.awaited[address]) await this.commit();
  }

  /** Stores the port and the notes, if the member is on disk. */
  async commit() {
    await this.#seat?.commit({ name: this.#name, port: this.#port, notes: this.notes });
  }

  /**
   * @param {string[]} join
   * @param {OpenOptions} options
   * @returns {Promise<RingNode>}
   */
  async openClient(join, options) {
    const all = { ...this.#options, ...MEMBER_ONLY, client: true, join, ...options };
    return open(all).catch((error) => Promise.reject(network.explainOpen(error, all)));
  }

  async release() {
    await this.#seat?.release();
  }

  /** Takes a seat, and adds the notes that it has stored. @param {string} directory */
  async #takeSeat(directory) {
    await earlierClosed(directory);
    const seat = (this.#seat = await Seat.take(directory));
    const { name = this.#newName(), port = this.#port, notes } = seat.saved ?? {};
    this.notes.cargo.push(...(notes?.cargo ?? []));
    Object.assign(this.notes.awaited, notes?.awaited);
    this.notes.dissolved.push(...(notes?.dissolved ?? []));
    this.notes.left.push(...(notes?.left ?? []));
    await seat.commit({ name, port, notes: this.notes });
    return { data: seat.current, name, port };
  }

  /**
   * Listens on the former node's port until `work` has ended. A slow disk would otherwise keep the
   * port closed for so long that the peers count this member, and its cargo, as gone.
   * @template T
   * @param {Promise<T>} work
   * @returns {Promise<T>}
   */
  async #holdPort(work) {
    const hasListened = this.#name !== '' && !this.#options.transport;
    if (!hasListened) return work;
    const server = net.createServer((socket) => socket.destroy());
    server.listen({ host: this.#host, port: this.#port, exclusive: true });
    // The next open reports a port that is taken.
    server.on('error', () => {});
    await Promise.allSettled([once(server, 'listening'), work]);
    await new Promise((resolve) => server.close(resolve));
    return work;
  }

  /**
   * @param {OpenOptions} options
   * @param {string} name
   * @param {number} port
   * @returns {Promise<RingNode>}
   */
  async #open(options, name, port = this.#port) {
    const listen = network.formatAddress(this.#host, port);
    const advertise = this.#advertised(port);
    const all = { ...this.#options, name, listen, advertise, holdRequests: true, ...options };
    const node = await open(all).catch((error) => Promise.reject(network.explainOpen(error, all)));
    this.#name = name;
    if (port === 0) {
      const self = node.members().find(({ id }) => id === node.whoami());
      port = network.parseAddress(String(self?.address)).port;
    }
    [this.#port, this.address] = [port, this.#advertised(port)];
    return node;
  }

  /** A restarted member takes over the replicas of the dead member with the same name. */
  #newName() {
    return this.#options.name ?? (this.#port === 0 ? randomUUID() : this.#advertised(this.#port));
  }

  /** @param {number} port */
  #advertised(port) {
    const isWildcard = ['0.0.0.0', '::', '[::]'].includes(this.#host);
    const host = isWildcard ? network.defaultHost(this.#options) : this.#host;
    return this.#options.advertise ?? network.formatAddress(host, port);
  }
}

/** @param {unknown} error */
function isPortTaken(error) {
  return Object(error).causeCode === 'RING_CAUSE_CANNOT_LISTEN';
}

/** @param {string} host @returns {Promise<number>} a port that was free a moment ago */
async function findPort(host) {
  const server = net.createServer().listen({ host, port: 0, exclusive: true });
  await once(server, 'listening');
  const { port } = /** @type {net.AddressInfo} */ (server.address());
  await once(server.close(), 'close');
  return port;
}

/** @type {OpenOptions} */
const MEMBER_ONLY = Object.fromEntries(
  ['name', 'advertise', 'tags', 'weight', 'shards', 'replication', 'members', 'expect'].map(
    (option) => [option, undefined],
  ),
);

exports.Opener = Opener;
