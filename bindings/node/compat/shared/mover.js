// @ts-check
'use strict';
// Moves the members of a cluster that gives way into another cluster.
//
// 1. One member sets the cluster's fate (`rank.js`). If the cluster holds data, it seals all
//    connected members and saves the data instead.
// 2. It sends the destination, and what it saved, to those members.
// 3. Each closes its node and joins the destination, or starts a cluster of one if that fails.
// 4. The first to arrive restores the data (`cargo.js`). None takes calls before that.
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
 * @property {string} from the id of the cluster that gives way
 * @property {string[]} to addresses in the destination
 * @property {string} into the id of the destination
 * @property {boolean} isWhole whether the move leaves no data behind
 * @property {import('./cargo.js').Cargo} [cargo]
 */

const [SEAL, MOVE] = ['meeting/seal', 'meeting/move'];
/** Milliseconds for a member's answer, and for a seal, which outlasts two answers and a save. */
const [ANSWER_TIMEOUT, SEAL_TTL] = [2000, 12_000];
/** Milliseconds after which a join is abandoned although the destination answers. */
const JOIN_LIMIT = 20_000;
/** Unanswered probes in a row that end a join. A single one may only mean a busy machine. */
const SILENCES_MAX = 2;

class Mover {
  #host;
  #carrier;
  #isStateless;
  #onMove;
  /** Ends the seals of the current node. @type {Set<() => void>} */
  #seals = new Set();
  /** Names the time for which this member has been sealed without a break. */
  #sealId = '';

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
        // Members that lead at the same time save the same state, and agree on its id.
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
    try {
      this.#carrier?.load(move.cargo, true);
      await this.#host.replace(open);
    } finally {
      this.#unseal();
    }
  }

  /**
   * Joins for as long as the destination could admit this member. Two clusters that give way to
   * each other would otherwise wait forever.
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
      for (let silences = 0; silences < SILENCES_MAX && performance.now() < end;) {
        await delay(500 + Math.random() * 1000, undefined, { signal });
        const rank = await Promise.any(to.slice(0, 3).map(ask)).catch(() => null);
        silences = rank === null ? silences + 1 : 0;
        if (!rank || (rank.hasMajority && rank.id === into)) continue;
        // A join that has reached a cluster does not follow it into another.
        if (rank.hasMajority) successor = rank;
        return;
      }
    };
    closing.throwIfAborted();
    closing.addEventListener('abort', abort);
    watch().then(abort, abort);
    try {
      return await opener.restart(to, signal);
    } catch (error) {
      if (!successor) throw error;
    } finally {
      closing.removeEventListener('abort', abort);
      abort();
    }
    return this.#join(successor.addresses, successor.id);
  }

  /**
   * The seal expires, since the member that leads the move may die.
   * @returns {Promise<string>}
   */
  async #seal() {
    const release = await this.#host.seal();
    if (this.#seals.size === 0) this.#sealId = randomUUID();
    const end = () => {
      clearTimeout(timer);
      if (this.#seals.delete(end)) release();
    };
    const timer = setTimeout(end, SEAL_TTL).unref();
    this.#seals.add(end);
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
 * @returns {Promise<Map<bigint, string>>} the answers of the peers that gave one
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
