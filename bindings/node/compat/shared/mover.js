// @ts-check
'use strict';
// Moves the members of a cluster that gives way into another cluster.
//
// 1. One member sets the cluster's fate (`rank.js`). If the cluster holds data, it seals all
//    connected members and saves the data instead.
// 2. It sends the destination, and what it saved, to those members.
// 3. Each closes its node and joins the destination, or starts a cluster of one if that fails.
// 4. The first to arrive restores the data. None takes calls before that.
//
// A member that misses step 2 is found later: `meeting.js` keeps greeting former peers.

const { randomUUID } = require('node:crypto');
const { setTimeout: delay } = require('node:timers/promises');
const { failure, toError } = require('./callbacks.js');
const { depart } = require('./depart.js');
const { probe } = require('./probe.js');
const { PARTITION, decideFate, readFate } = require('./rank.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {{ id: string, state: unknown }} Cargo */
/**
 * @typedef {object} Move
 * @property {string} from the id of the cluster that gives way
 * @property {string[]} to addresses in the destination
 * @property {boolean} isEmpty whether `from` is known to hold no data
 * @property {Cargo} [cargo]
 */

const [SEAL, MOVE] = ['meeting/seal', 'meeting/move'];
/** Milliseconds for a member's answer, for `save`, and for a seal, which outlasts the two. */
const [TELL_TIMEOUT, SAVE_TIMEOUT, SEAL_TTL] = [2000, 6000, 12_000];
/** Milliseconds after which a join is abandoned although the destination answers. */
const JOIN_LIMIT = 20_000;

class Mover {
  #host;
  #carry;
  #isStateless;
  #onMove;
  /** Ends the seals of the current node. @type {Set<() => void>} */
  #seals = new Set();

  /**
   * @param {import('./meeting.js').Host} host
   * @param {import('./member.js').MemberOptions} options
   * @param {(node: RingNode, move: Move) => void} onMove called before `node` closes
   */
  constructor(host, { carry, isStateless }, onMove) {
    this.#host = host;
    this.#carry = carry;
    this.#isStateless = isStateless;
    this.#onMove = onMove;
    host.signal.addEventListener('abort', () => this.#unseal());
  }

  /** @param {RingNode} node */
  attach(node) {
    node.handle(SEAL, () => this.#seal());
    node.handle(MOVE, async (request) => {
      const move = await request.json();
      setImmediate(() => this.follow(node, move)); // the answer goes out first
    });
  }

  /**
   * Moves the whole cluster of `node`, unless it turns out to hold data that cannot move.
   * @param {RingNode} node
   * @param {import('./rank.js').Rank} winner
   * @returns {Promise<void>}
   */
  lead(node, winner) {
    return this.#host.exclusive(async () => {
      if (node !== this.#host.node()) return;
      let peers = node.members().flatMap(({ id, connected }) => {
        return connected && id !== node.whoami() ? [id] : [];
      });
      /** @type {Move} */
      const move = { from: node.clusterId(), to: winner.addresses, isEmpty: true };
      if (!this.#isStateless && !winner.dissolved.includes(move.from)) {
        const fate = await decideFate(node, { to: move.to }).catch(() => 'data');
        move.isEmpty = fate !== 'data';
      }
      if (!move.isEmpty) {
        if (!this.#carry) return;
        [peers] = await Promise.all([tell(node, peers, SEAL), this.#seal()]);
        move.cargo = await this.#save(node);
      }
      await tell(node, peers, MOVE, move);
      await this.#move(node, move);
    });
  }

  /**
   * Moves this member alone.
   * @param {RingNode} node
   * @param {Move} move
   */
  follow(node, move) {
    const work = async () => (node === this.#host.node() ? this.#move(node, move) : undefined);
    this.#host.exclusive(work).catch(() => {}); // `replace` reports its own failure
  }

  /**
   * Takes this member out of its cluster and into the one that `open` gives. It takes the data
   * along if no other member takes over its replicas. Call it within `exclusive`.
   * @param {() => Promise<RingNode>} open
   * @param {boolean} hasLeft
   */
  async exit(open, hasLeft) {
    const node = this.#host.node();
    if (!node) throw failure('RING_HALTED', 'this node has halted');
    const unseal = await this.#host.seal();
    try {
      const isCarried = !hasLeft && !(await depart(node)) && this.#carry !== undefined;
      const hasData = isCarried && (await readFate(node).catch(() => 'data')) === 'data';
      const cargo = hasData ? await this.#save(node) : undefined;
      await this.#host.replace(open, (fresh) => this.#restore(fresh, cargo));
    } finally {
      unseal();
    }
  }

  /**
   * Data on disk may get its majority back, so only data in memory is ever given up.
   * @param {RingNode} node
   * @returns {Promise<Cargo | undefined>}
   */
  async #save(node) {
    const late = delay(SAVE_TIMEOUT, undefined, { ref: false }).then(() => {
      throw failure('RING_TIMEOUT', 'the cluster has no majority');
    });
    try {
      return { id: randomUUID(), state: await Promise.race([this.#carry?.save(node), late]) };
    } catch (error) {
      if (this.#host.opener.directory === undefined) return void this.#lost('read', error);
      this.#unseal();
      throw error;
    }
  }

  /**
   * Restores a cargo once, however many members bring it: a second time would undo later changes.
   * @param {RingNode} node
   * @param {Cargo | undefined} cargo
   */
  async #restore(node, cargo) {
    if (!cargo) return;
    const [partition, key] = [node.partition(PARTITION), `restored/${cargo.id}`];
    const once = async () => {
      if (await partition.get(key)) return;
      await decideFate(node, 'data');
      await this.#carry?.restore(node, cargo.state);
      await partition.put(key, '');
    };
    const hold = { lease: 3000, wait: JOIN_LIMIT, signal: this.#host.signal };
    try {
      await node.lock(`{${PARTITION}}${key}`).run(once, hold);
    } catch (error) {
      this.#lost('written', error);
    }
  }

  /**
   * @param {RingNode} node
   * @param {Move} move
   */
  async #move(node, move) {
    this.#onMove(node, move);
    const { opener, signal } = this.#host;
    const open = () => this.#join(move.to).catch(() => opener.restart([], signal));
    try {
      await this.#host.replace(open, (fresh) => this.#restore(fresh, move.cargo));
    } finally {
      this.#unseal();
    }
  }

  /**
   * Joins for as long as the destination could admit this member. Two clusters that give way to
   * each other would otherwise wait forever.
   * @param {string[]} to
   * @returns {Promise<RingNode>}
   */
  async #join(to) {
    const { opener, signal: closing } = this.#host;
    const stop = new AbortController();
    const { signal } = stop;
    const abort = () => stop.abort();
    const admits = async (/** @type {string} */ address) => {
      const rank = await probe(opener, address, async () => ({}), signal);
      if (rank?.hasMajority === false) throw new Error('no majority');
    };
    const watch = async () => {
      for (const end = performance.now() + JOIN_LIMIT; performance.now() < end; ) {
        await delay(500 + Math.random() * 1000, undefined, { signal });
        await Promise.any(to.slice(0, 3).map(admits));
      }
    };
    closing.throwIfAborted();
    closing.addEventListener('abort', abort);
    watch().then(abort, abort);
    try {
      return await opener.restart(to, signal);
    } finally {
      closing.removeEventListener('abort', abort);
      abort();
    }
  }

  /** The seal expires, since the member that leads the move may die. */
  async #seal() {
    const release = await this.#host.seal();
    const end = () => {
      clearTimeout(timer);
      if (this.#seals.delete(end)) release();
    };
    const timer = setTimeout(end, SEAL_TTL).unref();
    this.#seals.add(end);
  }

  #unseal() {
    for (const end of this.#seals) end();
  }

  /**
   * @param {'read' | 'written'} step
   * @param {unknown} cause
   */
  #lost(step, cause) {
    const text =
      `this node moves to another cluster without its data, which could not be ${step} ` +
      `(${toError(cause).message}): create it again`;
    this.#host.warn(failure('RING_CONFLICT', text, cause));
  }
}

/**
 * @param {RingNode} node
 * @param {bigint[]} peers
 * @param {string} route
 * @param {Move} [body]
 * @returns {Promise<bigint[]>} the peers that answered
 */
async function tell(node, peers, route, body) {
  const options = { timeout: TELL_TIMEOUT, once: true };
  const answers = await Promise.allSettled(
    peers.map((peer) => node.requestTo(peer, route, body, options)),
  );
  return peers.filter((_, i) => answers[i].status === 'fulfilled');
}

exports.Mover = Mover;
