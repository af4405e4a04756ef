// @ts-check
'use strict';
// Merges two clusters (`meeting.js`) by moving the members of one cluster into the other.
//
// 1. One member leads the move. It records the destination in the cluster (see `rank.js`). If the
//    cluster holds data, the leading member instead seals all connected members, which stops their
//    writes, and saves the data.
// 2. The leading member sends the destination and the saved data to the connected members.
// 3. Each member closes its node and joins the destination. If the join fails, it starts a cluster
//    of one.
// 4. The first member to arrive restores the data (`cargo.js`). No member accepts calls before
//    that.
//
// A member that misses step 2 is found later: `meeting.js` keeps greeting former peers.

const { randomUUID } = require('node:crypto');
const { setTimeout: delay } = require('node:timers/promises');
const { failure } = require('./callbacks.js');
const { Carrier } = require('./cargo.js');
const { depart } = require('./depart.js');
const { probe } = require('./probe.js');
const { decideFate, readFate } = require('./rank.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/**
 * @typedef {object} Move
 * @property {string} from the id of the cluster that moves
 * @property {string[]} to addresses in the destination
 * @property {string} into the id of the destination
 * @property {boolean} isWhole whether the move leaves no data behind
 * @property {import('./cargo.js').Cargo} [cargo]
 */

const [SEAL, MOVE] = ['meeting/seal', 'meeting/move'];
/**
 * In milliseconds: the timeout of a request to a member, and the lifetime of a seal. A seal must
 * outlast two requests and a save.
 */
const [ANSWER_TIMEOUT, SEAL_TTL] = [2000, 12_000];
/** Milliseconds after which a join is abandoned even if the destination still responds. */
const JOIN_LIMIT = 20_000;

class Mover {
  #host;
  #carrier;
  #isStateless;
  #onMove;
  /** The functions that end the seals of the current node. @type {Set<() => void>} */
  #seals = new Set();
  /** A random id of the current uninterrupted period in which this member is sealed. */
  #sealId = '';
  /**
   * The number of failed joins. Each failure raises the number of unanswered probes that a join
   * tolerates, in case the machine is busy.
   */
  #failedJoins = 0;

  /**
   * @param {import('./meeting.js').Host} host
   * @param {import('./member.js').MemberOptions} options
   * @param {(node: RingNode, move: Move) => void} onMove called before `node` closes
   */
  constructor(host, { carry, isStateless }, onMove) {
    this.#host = host;
    this.#carrier = carry && new Carrier(host, carry);
    this.#isStateless = isStateless;
    this.#onMove = onMove;
    host.signal.addEventListener('abort', () => this.#unseal());
  }

  /** @param {RingNode} node @returns {Promise<void>} resolves when the node may take calls */
  async attach(node) {
    node.handle(SEAL, () => this.#seal());
    node.handle(MOVE, async (request) => {
      const move = await request.json();
      setImmediate(() => this.follow(node, move)); // the answer goes out first
    });
    await this.#carrier?.unload(node);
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
      const goal = { to: winner.addresses, into: winner.id };
      /** @type {Move} */
      const move = { ...goal, from: node.clusterId(), isWhole: true };
      const fate = this.#isStateless ? goal : await decideFate(node, goal).catch(() => {});
      if (!fate && winner.dissolved.includes(move.from)) {
        this.#carrier?.reportLoss('only changes since its peers moved are lost');
      } else if (!fate || fate === 'data') {
        if (!this.#carrier) return;
        const [sealed, own] = await Promise.all([broadcast(node, peers, SEAL), this.#seal()]);
        peers = [...sealed.keys()];
        // If several members lead the move at once, they save the same state and agree on its id.
        const [id] = [own, ...sealed.values()].sort();
        move.cargo = await this.#carrier.save(node, id).catch((error) => {
          this.#unseal();
          throw error;
        });
        move.isWhole = move.cargo !== undefined;
      }
      await broadcast(node, peers, MOVE, move);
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
   * Removes this member from its cluster, and replaces its node with the one that `open` returns.
   * If no other member takes over its replicas, this member copies the data to the new node. Call
   * this method within `exclusive`.
   * @param {() => Promise<RingNode>} open
   * @param {boolean} hasLeft
   */
  async exit(open, hasLeft) {
    const node = this.#host.node();
    if (!node) throw failure('RING_HALTED', 'this node has halted');
    const unseal = await this.#host.seal();
    try {
      const isAlone = !hasLeft && !(await depart(node)) && !this.#isStateless;
      const hasData = isAlone && (await readFate(node).catch(() => 'data')) === 'data';
      if (hasData && !this.#carrier)
        throw failure('RING_CONFLICT', 'no other member can take over the data: add one first');
      const cargo = hasData ? await this.#carrier?.save(node, randomUUID()) : undefined;
      this.#carrier?.load(cargo, false);
      await this.#host.replace(open);
    } finally {
      unseal();
    }
  }

  /**
   * @param {RingNode} node
   * @param {Move} move
   */
  async #move(node, move) {
    this.#onMove(node, move);
    const { opener, signal } = this.#host;
    const open = () => this.#join(move.to, move.into).catch(() => opener.restart([], signal));
    // The destination may seal this member's new node before this move ends. That new seal must
    // stay in force after the move. It also needs a new id: saved data is labelled with a seal's
    // id, and data with a given id is restored only once.
    const seals = this.#seals;
    this.#seals = new Set();
    try {
      this.#carrier?.load(move.cargo, true);
      await this.#host.replace(open);
    } finally {
      for (const end of seals) end();
    }
  }

  /**
   * Joins the destination, but stops trying once the destination is silent or has no majority.
   * Otherwise two clusters that move into each other would wait forever.
   * @param {string[]} to
   * @param {string} into
   * @returns {Promise<RingNode>}
   */
  async #join(to, into) {
    const { opener, signal: closing } = this.#host;
    const stop = new AbortController();
    const { signal } = stop;
    const abort = () => stop.abort();
    /** @type {import('./rank.js').Rank | undefined} */
    let successor;
    const ask = (/** @type {string} */ address) => probe(opener, address, async () => ({}), signal);
    const watch = async () => {
      const end = performance.now() + JOIN_LIMIT;
      for (let silences = 0; silences <= this.#failedJoins && performance.now() < end;) {
        await delay(500 + Math.random() * 1000, undefined, { signal });
        const rank = await Promise.any(to.slice(0, 3).map(ask)).catch(() => null);
        silences = rank === null ? silences + 1 : 0;
        if (!rank || (rank.hasMajority && rank.id === into)) continue;
        // The destination has moved to another cluster. The pending join would not follow, so start
        // over.
        if (rank.hasMajority) successor = rank;
        return;
      }
    };
    closing.throwIfAborted();
    closing.addEventListener('abort', abort);
    watch().then(abort, abort);
    try {
      const node = await opener.restart(to, signal);
      this.#failedJoins = 0;
      return node;
    } catch (error) {
      this.#failedJoins++;
      if (!successor) throw error;
    } finally {
      closing.removeEventListener('abort', abort);
      abort();
    }
    return this.#join(successor.addresses, successor.id);
  }

  /**
   * Seals this member, and returns the seal's id. The seal expires, because the member that leads
   * the move may die.
   * @returns {Promise<string>}
   */
  async #seal() {
    const release = await this.#host.seal();
    const seals = this.#seals;
    if (seals.size === 0) this.#sealId = randomUUID();
    const end = () => {
      clearTimeout(timer);
      if (seals.delete(end)) release();
    };
    const timer = setTimeout(end, SEAL_TTL).unref();
    seals.add(end);
    return this.#sealId;
  }

  #unseal() {
    for (const end of this.#seals) end();
  }
}

/**
 * @param {RingNode} node
 * @param {bigint[]} peers
 * @param {string} route
 * @param {Move} [body]
 * @returns {Promise<Map<bigint, string>>} the responses of the peers that responded
 */
async function broadcast(node, peers, route, body) {
  const options = { timeout: ANSWER_TIMEOUT, once: true };
  const answers = new Map();
  await Promise.allSettled(
    peers.map(async (peer) => {
      answers.set(peer, await (await node.requestTo(peer, route, body, options)).text());
    }),
  );
  return answers;
}

exports.Mover = Mover;
