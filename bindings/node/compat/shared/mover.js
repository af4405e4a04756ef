// @ts-check
'use strict';
// Moves the members of one cluster into another. docs/internals/meetings.md has the steps.

const { setTimeout: delay } = require('node:timers/promises');
const { failure } = require('./callbacks.js');
const { Carrier } = require('./cargo.js');
const { depart, recordSilences } = require('./depart.js');
const { areAbsentGone, othersOf, probe } = require('./probe.js');
const { decideFate, raiseFence, readFate, readFence } = require('./rank.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('./cargo.js').Cargo} Cargo */
/** @typedef {import('./rank.js').Destination} Destination */
/** @typedef {import('./rank.js').Rank} Rank */
/**
 * `from` is the id of the cluster that moves. `isWhole` is whether it leaves no data behind.
 * @typedef {Destination & { from: string, isWhole: boolean, cargo?: Cargo }} Move
 */

const [SEAL, MOVE] = ['meeting/seal', 'meeting/move'];
/** Timeouts in milliseconds: a request to a member, and the last read before data is lost. */
const [ANSWER_TIMEOUT, LOSS_TIMEOUT] = [2000, 5000];
/** Milliseconds after which a join is abandoned even if the destination still responds. */
const JOIN_LIMIT = 20_000;

class Mover {
  #host;
  #carrier;
  #isStateless;
  #onMove;
  /** Resolves when another member sends a move to the current node. @type {Promise<Move>} */
  #received = new Promise(() => {});
  /** The node whose absent peers were gone at the latest check. @type {RingNode | undefined} */
  #lost;
  /** @type {Promise<unknown> | undefined} */
  #lossCheck;
  /** @type {RingNode | undefined} */
  #following;
  /** The latest node whose move was sent to its peers. @type {RingNode | undefined} */
  #announced;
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
  }

  /** @param {RingNode} node @returns {Promise<void>} resolves when the node may take calls */
  async attach(node) {
    if (!this.#isStateless) recordSilences(node);
    node.handle(SEAL, async () => void (await raiseFence(node)));
    this.#received = new Promise((resolve) => {
      // The response goes out first.
      node.handle(MOVE, async (request) => void setImmediate(resolve, await request.json()));
    });
    // `replace` reports its own failure.
    this.#received.then((move) => this.#with(node, () => this.#move(node, move))).catch(() => {});
    await this.#carrier?.unload(node);
  }

  /**
   * Moves the whole cluster of `node`, unless it holds data that cannot move or cannot be read.
   * @param {RingNode} node
   * @param {Rank} winner
   */
  lead(node, winner) {
    return this.#with(node, async () => {
      const goal = /** @type {Destination} */ ({ to: winner.addresses, into: winner.id });
      let fate = this.#isStateless ? goal : await decideFate(node, goal).catch(() => {});
      if (fate === 'data' && this.#carrier) fate = await raiseFence(node, goal).catch(() => {});
      if (fate === 'data') return;
      if (winner.dissolved.includes(node.clusterId())) await this.#announce(node, goal);
      else if (fate) await this.#announce(node, fate);
      else if (await this.#hasLostData(node)) await this.#announce(node, goal, false);
    });
  }

  /**
   * Moves a cluster whose destination is decided. After a failure, the next write or greeting calls
   * this again.
   * @param {RingNode} node
   * @param {Destination} destination
   */
  follow(node, destination) {
    if (this.#following === node) return;
    this.#following = node;
    const ended = () => (this.#following = undefined);
    this.#with(node, () => this.#announce(node, destination)).then(ended, ended);
  }

  /**
   * Removes this member from its cluster, and replaces its node with the one that `open` returns.
   * The last member takes the data along. Call this method within `exclusive`.
   * @param {() => Promise<RingNode>} open
   * @param {boolean} hasLeft
   */
  async exit(open, hasLeft) {
    const { opener, signal } = this.#host;
    const node = this.#host.node();
    if (!node) throw failure('RING_HALTED', 'this node has halted');
    const isLast = !hasLeft && !(await depart(opener, node, this.#isStateless, signal));
    if (isLast && !this.#isStateless && (await readFate(node).catch(() => 'data'))) {
      if (!this.#carrier)
        throw failure('RING_CONFLICT', 'no other member can take over the data: add one first');
      const cargo = await this.#save(node);
      if (cargo) opener.notes.cargo.unshift(cargo);
    }
    await this.#host.replace(open);
  }

  /** Whether `node` is closing for a move, or is about to. @param {RingNode} node */
  isMoving(node) {
    return node === this.#announced || node !== this.#host.node();
  }

  /**
   * Whether a cluster whose fate cannot be read seems to have lost its data. The check runs in the
   * background, because the probed members may be checking this one.
   * @param {RingNode} node
   */
  isLost(node) {
    const note = (/** @type {boolean} */ areGone) => {
      [this.#lost, this.#lossCheck] = [areGone ? node : undefined, undefined];
    };
    if (!this.#lossCheck) this.#lossCheck = this.#areGone(node).then(note);
    return this.#lost === node;
  }

  /** @param {RingNode} node */
  async #areGone(node) {
    const { opener, signal } = this.#host;
    // A member that has moved with the data is not gone.
    const isGone = (/** @type {Rank} */ { isStranded, hasCargo, dissolved }) =>
      !isStranded && !hasCargo && !dissolved.includes(node.clusterId());
    if (!this.#carrier || opener.directory !== undefined) return false;
    return areAbsentGone(opener, node, signal, { isGone }).catch(() => false);
  }

  /** Checks whether the data is lost for good, and reports that. @param {RingNode} node */
  async #hasLostData(node) {
    const read = () => Promise.all([readFence(node, LOSS_TIMEOUT), this.#carrier?.save(node)]);
    const areGone = () => this.#areGone(node);
    if (!(await areGone()) || (await read().catch(() => false)) || !(await areGone())) return false;
    const text = 'this node moves to another cluster without its data, because a majority is gone';
    this.#host.warn(failure('RING_CONFLICT', `${text}: create the data again`));
    return true;
  }

  /** @param {RingNode} node @returns {Promise<Cargo | undefined>} nothing if the data is lost */
  async #save(node) {
    const saved = raiseFence(node).then(() => this.#carrier?.save(node));
    return saved.catch(async () => ((await this.#hasLostData(node)) ? undefined : saved));
  }

  /**
   * Saves the data, sends the move to the connected members, and moves this one.
   * @param {RingNode} node
   * @param {Destination} destination
   */
  async #announce(node, { to, into, isFenced }, isWhole = true) {
    /** @type {Move} */
    const move = { to, into, from: node.clusterId(), isWhole };
    if (isFenced) {
      const saved = broadcast(node, SEAL).then(async () => ({ cargo: await this.#save(node) }));
      const first = await Promise.race([saved, this.#received]);
      if ('from' in first) return this.#move(node, first);
      Object.assign(move, first, { isWhole: first.cargo !== undefined });
    }
    this.#announced = node;
    await broadcast(node, MOVE, move);
    await this.#move(node, move);
  }

  /**
   * Runs work that may replace `node`, unless that has happened.
   * @type {(node: RingNode, work: () => Promise<void>) => Promise<void>}
   */
  #with(node, work) {
    return this.#host.exclusive(async () => (node === this.#host.node() ? work() : undefined));
  }

  /** @type {(node: RingNode, move: Move) => Promise<void>} */
  async #move(node, move) {
    const { opener, signal } = this.#host;
    this.#onMove(node, move);
    if (move.cargo) opener.notes.cargo.unshift(move.cargo);
    const open = () => this.#join(move.to, move.into).catch(() => opener.restart([], signal));
    await this.#host.replace(open);
  }

  /**
   * Joins the destination, but stops trying once the destination is silent or has no majority.
   * Otherwise two clusters that move into each other would wait forever. A node that the
   * destination has admitted by then is kept.
   * @param {string[]} to
   * @param {string} into
   * @returns {Promise<RingNode>}
   */
  async #join(to, into) {
    const { opener, signal: closing } = this.#host;
    const stop = new AbortController();
    const { signal } = stop;
    const abort = () => stop.abort();
    /** @type {Rank | undefined} */
    let successor;
    // A member that is itself joining accepts connections, but reports no rank. It admits no member
    // either, so it counts as silent.
    const ask = async (/** @type {string} */ address) =>
      (await probe(opener, address, signal)) ?? Promise.reject(new Error('no rank'));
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
}

/** @type {(node: RingNode, route: string, body?: Move) => Promise<unknown>} */
function broadcast(node, route, body) {
  const peers = othersOf(node).filter(({ connected }) => connected);
  const options = { timeout: ANSWER_TIMEOUT, once: true };
  return Promise.allSettled(peers.map(({ id }) => node.requestTo(id, route, body, options)));
}

exports.Mover = Mover;
