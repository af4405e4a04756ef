// @ts-check
'use strict';
// A meeting: the protocol that puts two members of different clusters into one cluster.
//
// A member sends a greeting to an address. The greeting and its response exchange the *ranks* of
// the two clusters (`rank.js`). The members of the lower-ranked cluster then move to the other one
// (`mover.js`). Greetings repeat until both sides report the same cluster id, so a lost message, a
// changed rank or a concurrent meeting only costs another round.
//
// In the background, a member also greets addresses that should be in its cluster: former peers
// that missed a move, seed addresses (`base`) that did not respond, and in-memory members that have
// restarted.

const { setMaxListeners } = require('node:events');
const { setTimeout: delay } = require('node:timers/promises');
const { failure, toError } = require('./callbacks.js');
const { Mover } = require('./mover.js');
const { parseAddress } = require('./network.js');
const { GREET, JOIN_TIMEOUT, joinFailed, probe } = require('./probe.js');
const { QUORUM_TIMEOUT, decideFate, judge, readFate } = require('./rank.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('./rank.js').Rank} Rank */
/** @typedef {'met' | 'self' | 'left' | ReturnType<typeof judge>} Outcome */
/** @typedef {{ knownFrom?: string, since: number, due: number, isReported: boolean }} Missing */
/**
 * The operations of a `Member` that a meeting uses.
 * @typedef {object} Host
 * @property {import('./opener.js').Opener} opener
 * @property {AbortSignal} signal aborted when the member closes
 * @property {() => RingNode | undefined} node the open node, even while calls are queued
 * @property {() => boolean} isUp
 * @property {<T>(work: () => Promise<T>) => Promise<T>} exclusive
 * @property {(open: () => Promise<RingNode>) => Promise<void>} replace
 * @property {() => Promise<() => void>} seal
 * @property {() => void} flush
 * @property {(error: unknown) => void} warn
 */

/** A meeting fails if it is unfinished this many milliseconds after the first response. */
const MEETING_TIMEOUT = 30_000;
/** Milliseconds for which a meeting waits for a member that answered earlier but is now silent. */
const REOPEN_TIMEOUT = 15_000;
/** Milliseconds between two rounds. */
const ROUND = 25;
/**
 * Once a meeting has succeeded with one address, the other addresses get this many milliseconds to
 * respond.
 */
const STRAGGLE = 100;
/**
 * Limits of background greetings: the number of addresses, the time in milliseconds for which each
 * is retried, and the longest pause in milliseconds between two attempts.
 */
const MISSING = { count: 256, age: 3_600_000, pause: 10_000 };
/** The maximum length of each list of cluster ids that a member keeps. */
const IDS_MAX = 32;

class Meeting {
  #host;
  #options;
  #mover;
  /** @type {Map<string, Missing>} */
  #missing = new Map();
  /**
   * The ids of the clusters that this member has been in since its last `leave`.
   * @type {string[]}
   */
  #history = [];
  /**
   * The number of calls of `leave`. A meeting that began before such a call must not rejoin the
   * cluster.
   */
  #leaves = 0;
  /** The node whose cluster is known to hold data. @type {RingNode | undefined} */
  #withData;
  #isMarking = false;
  #isLeaving = false;
  #isSearching = false;
  #isYielding = false;

  /**
   * @param {Host} host
   * @param {import('./member.js').MemberOptions} options
   */
  constructor(host, options) {
    this.#host = host;
    this.#options = options;
    this.#mover = new Mover(host, options, (node, move) => this.#onMove(node, move));
    setMaxListeners(0, host.signal);
  }

  /** @param {RingNode} node @returns {Promise<void>} resolves when the node may take calls */
  attach(node) {
    const id = node.clusterId();
    this.#history = [...this.#history, id].slice(-IDS_MAX);
    node.handle(GREET, async (request) => this.#onGreeting(node, await request.json()));
    node.on('refused', ({ address, byUs }) => {
      if (!byUs && address && node === this.#host.node() && peersOf(node).includes(address))
        this.#miss(address, id);
    });
    return this.#mover.attach(node);
  }

  /**
   * Returns whether the cluster is marked as holding data. If not, this method starts to write the
   * mark, and retries the waiting calls afterwards.
   * @param {RingNode} node
   */
  mayWrite(node) {
    if (node === this.#withData) return true;
    if (this.#isMarking) return false;
    this.#isMarking = true;
    decideFate(node, 'data')
      .catch(() => undefined)
      .then(async (fate) => {
        if (!this.#learn(node, fate)) await delay(ROUND);
        this.#isMarking = false;
        this.#host.flush();
      });
    return false;
  }

  /**
   * @param {string[]} addresses
   * @param {number} [timeout] milliseconds to wait for a first answer
   */
  async meet(addresses, timeout = JOIN_TIMEOUT) {
    addresses.forEach(parseAddress);
    const open = new Set(addresses);
    const leaves = this.#leaves;
    /** @type {Set<string>} */
    const answering = new Set();
    const progress = { hasSelf: false, metAt: Infinity, isOver: false };
    const visit = async (/** @type {string} */ address) => {
      const isDone = () => progress.isOver || leaves !== this.#leaves;
      const isNeeded = () => !progress.hasSelf && progress.metAt === Infinity;
      const outcome = await this.#visit(address, timeout, { answering, isDone, isNeeded });
      open.delete(address);
      if (outcome === 'self') progress.hasSelf = true;
      else progress.metAt = Math.min(progress.metAt, performance.now());
    };
    /** @type {Map<string, Error>} */
    const errors = new Map();
    for (const address of open) visit(address).catch((error) => errors.set(address, error));
    const isBusy = (/** @type {string} */ address) =>
      !errors.has(address) &&
      (answering.has(address) || performance.now() < progress.metAt + STRAGGLE);
    while ([...open].some(isBusy)) await delay(5);
    progress.isOver = true;
    this.#host.signal.throwIfAborted();
    const refusal = [...errors].find(([address]) => answering.has(address));
    if (refusal) throw refusal[1];
    const [cause] = errors.values();
    if (cause && !progress.hasSelf && progress.metAt === Infinity)
      throw joinFailed(addresses, cause);
    if (leaves === this.#leaves) for (const address of open) this.#miss(address);
  }

  /**
   * Leaves the cluster permanently, and starts a cluster of one. Call it within `exclusive`.
   * @param {boolean} hasLeft whether the node has handed over its replicas already
   */
  async leave(hasLeft) {
    const { opener, signal } = this.#host;
    const open = () => {
      const { notes } = opener;
      notes.left = [...notes.left, ...this.#history.splice(0)].slice(-IDS_MAX);
      this.#missing.clear();
      return opener.restart([], signal);
    };
    this.#leaves++;
    this.#isLeaving = true;
    try {
      await this.#mover.exit(open, hasLeft);
    } finally {
      this.#isLeaving = false;
    }
  }

  /**
   * Replaces a node in memory with one on disk, which meets the same peers.
   * @param {string} directory
   */
  async moveToDisk(directory) {
    const { opener, signal } = this.#host;
    const peers = await this.#host.exclusive(async () => {
      const node = this.#host.node();
      if (!node || opener.directory !== undefined) return [];
      const [id, peers] = [node.clusterId(), peersOf(node)];
      await this.#mover.exit(() => {
        opener.directory = directory;
        return opener.resume(signal);
      }, false);
      for (const address of peers) this.#miss(address, id);
      return peers;
    });
    // Calls are queued during the meeting, so that they find the cluster's data. After the time
    // limit, greetings continue in the background.
    const limit = delay(JOIN_TIMEOUT, undefined, { ref: false });
    await Promise.race([this.meet(peers).catch(() => {}), limit]);
  }

  /**
   * Greets one address until it is in this member's cluster.
   * @param {string} address
   * @param {number} timeout
   * @param {{ answering: Set<string>, isDone: () => boolean, isNeeded: () => boolean }} meeting
   * @returns {Promise<Outcome | undefined>}
   */
  async #visit(address, timeout, { answering, isDone, isNeeded }) {
    let silentAt = performance.now() + timeout;
    let end = Infinity;
    for (; !isDone(); await delay(ROUND, undefined, { signal: this.#host.signal })) {
      const outcome = await this.#greet(address).catch(toError);
      const now = performance.now();
      if (outcome instanceof Error) {
        if (now < silentAt && (answering.has(address) || isNeeded())) continue;
        answering.delete(address);
        throw outcome;
      }
      if (outcome === 'met' || outcome === 'self') return outcome;
      answering.add(address);
      // The other side does not respond while it reopens.
      silentAt = now + Math.max(timeout, REOPEN_TIMEOUT);
      end = Math.min(end, now + MEETING_TIMEOUT);
      if (outcome === 'no majority') end = Math.min(end, now + this.#host.opener.timeout);
      if (outcome === 'conflict' || now > end) throw meetingError(address, outcome);
    }
    return undefined;
  }

  /**
   * Runs one round: exchanges ranks, and moves this cluster if its rank is lower.
   * @param {string} address
   * @param {string} [knownFrom]
   * @returns {Promise<Outcome>}
   */
  async #greet(address, knownFrom) {
    const { opener, signal } = this.#host;
    if (address === opener.address) return 'self';
    const leaves = this.#leaves;
    /** @type {{ node: RingNode, rank: Rank } | undefined} */
    let ours;
    const greeting = async () => {
      const node = await this.#host.exclusive(async () => this.#host.node());
      if (!node) throw failure('RING_HALTED', 'this node has halted');
      ours = { node, rank: await this.#rank(node) };
      return leaves === this.#leaves ? { rank: ours.rank, knownFrom } : {};
    };
    const theirs = await probe(opener, address, greeting, signal);
    if (leaves !== this.#leaves) return 'left';
    if (!theirs) return 'they move';
    const { node, rank } = /** @type {NonNullable<typeof ours>} */ (ours);
    if (theirs.id === rank.id) {
      if (theirs.address === opener.address) return 'self';
      // Members that restart from disk on new ports have no other way to find each other.
      if (opener.directory !== undefined) await node.join(theirs.address);
      return 'met';
    }
    if (knownFrom && theirs.left.includes(knownFrom)) return 'left';
    const verdict = judge(rank, theirs);
    if (verdict === 'we move' && !this.#isLeaving) await this.#mover.lead(node, theirs);
    return verdict;
  }

  /**
   * @param {RingNode} node
   * @param {import('./probe.js').Greeting} greeting
   * @returns {Promise<Rank>}
   */
  async #onGreeting(node, { rank: theirs, knownFrom }) {
    const ours = await this.#rank(node);
    if (this.#isLeaving || this.#host.signal.aborted) throw new Error('the node is leaving');
    if (!theirs || theirs.id === ours.id || (knownFrom && ours.left.includes(knownFrom)))
      return ours;
    if (judge(ours, theirs) === 'we move') void this.#yield(node, theirs);
    return ours;
  }

  /**
   * Moves this cluster into a higher-ranked cluster after a greeting from one of its members. The
   * sender is probed first: an incoming greeting does not prove that the sender is reachable, and a
   * move to an unreachable cluster would only break up this cluster.
   * @param {RingNode} node
   * @param {Rank} winner
   */
  async #yield(node, winner) {
    if (this.#isYielding) return;
    this.#isYielding = true;
    const { opener, signal } = this.#host;
    try {
      const fresh = await probe(opener, winner.address, async () => ({}), signal);
      if (fresh?.id === winner.id && fresh.hasMajority) await this.#mover.lead(node, fresh);
    } catch {
      // The next greeting triggers another attempt. If the failure persists, the sender of the
      // greeting reports it.
    }
    this.#isYielding = false;
  }

  /**
   * @param {RingNode} node
   * @returns {Promise<Rank>}
   */
  async #rank(node) {
    const { carry, isStateless } = this.#options;
    const { address, directory, notes } = this.#host.opener;
    const [id, self] = [node.clusterId(), node.whoami()];
    const others = node.members().filter((m) => m.id !== self && m.standing !== 'Lost');
    const live = others.filter(({ connected }) => connected).map((member) => member.address);
    // A cluster whose members are all connected must not rank lower merely for being slow.
    const [hasRegistry, fate] = await Promise.all([
      live.length === others.length ||
        node.replication({ timeout: QUORUM_TIMEOUT }).then(Boolean, () => false),
      isStateless ? undefined : readFate(node).catch(() => /** @type {const} */ ('unreadable')),
    ]);
    if (fate !== 'unreadable') this.#learn(node, fate);
    // If an in-memory cluster has no majority, its data counts as lost. This rule applies only to
    // modules that copy their data during a move (`carry`). Those modules report the loss.
    const isGone = fate === 'unreadable' && carry !== undefined && directory === undefined;
    /** @type {Rank['data']} */
    let data = 'none';
    if (fate === 'unreadable' && !isGone) data = 'unknown';
    if (carry ? fate === 'data' : node === this.#withData) data = carry ? 'movable' : 'fixed';
    return {
      id,
      address,
      addresses: [address, ...live],
      data,
      hasMajority: hasRegistry && !isGone && typeof fate !== 'object',
      isUp: this.#host.isUp(),
      dissolved: notes.dissolved,
      left: notes.left,
    };
  }

  /**
   * @param {RingNode} node
   * @param {import('./rank.js').Fate | undefined} fate
   * @returns {boolean} whether the cluster holds data
   */
  #learn(node, fate) {
    if (node !== this.#host.node()) return false;
    if (fate === 'data') this.#withData = node;
    else if (fate) this.#mover.follow(node, { ...fate, from: node.clusterId(), isWhole: true });
    return fate === 'data';
  }

  /**
   * @param {RingNode} node
   * @param {import('./mover.js').Move} move
   */
  #onMove(node, { from, to, into, isWhole }) {
    const { notes } = this.#host.opener;
    if (isWhole) notes.dissolved = [...notes.dissolved, from].slice(-IDS_MAX);
    for (const address of peersOf(node)) this.#miss(address, from);
    for (const address of to) this.#miss(address, into);
  }

  /**
   * Greets an address in the background until it is in this member's cluster.
   * @param {string} address
   * @param {string} [knownFrom]
   */
  #miss(address, knownFrom) {
    if (this.#missing.has(address) || this.#isLeaving) return;
    const since = performance.now();
    this.#missing.set(address, { knownFrom, since, due: since + 500, isReported: false });
    const [oldest] = this.#missing.keys();
    if (this.#missing.size > MISSING.count) this.#missing.delete(oldest);
    if (!this.#isSearching) this.#search().catch(() => {}); // it fails when the member closes
  }

  async #search() {
    this.#isSearching = true;
    while (this.#missing.size > 0) {
      await delay(ROUND * 4, undefined, { signal: this.#host.signal });
      const members = this.#host.node()?.members();
      if (!members) continue;
      for (const { address, connected } of members) if (connected) this.#missing.delete(address);
      for (const [address, missing] of this.#missing)
        if (missing.due < performance.now()) void this.#lookFor(address, missing);
    }
    this.#isSearching = false;
  }

  /**
   * @param {string} address
   * @param {Missing} missing
   */
  async #lookFor(address, missing) {
    if (this.#isLeaving) return;
    missing.due = Infinity;
    const outcome = await this.#greet(address, missing.knownFrom).catch(() => undefined);
    const age = performance.now() - missing.since;
    missing.due = performance.now() + Math.min(age / 4, MISSING.pause);
    if (outcome === 'met' || outcome === 'self' || outcome === 'left' || age > MISSING.age)
      this.#missing.delete(address);
    const isStuck = outcome === 'no majority' && age > MEETING_TIMEOUT;
    if (missing.isReported || !(outcome === 'conflict' || isStuck)) return;
    missing.isReported = true;
    this.#host.warn(meetingError(address, outcome));
  }
}

/**
 * @param {RingNode} node
 * @returns {string[]} the addresses of the other members that have not asked to leave
 */
function peersOf(node) {
  const self = node.whoami();
  const peers = node.members().filter(({ id, standing }) => id !== self && standing !== 'Leaving');
  return peers.map(({ address }) => address);
}

/**
 * @param {string} address
 * @param {Outcome} outcome
 * @returns {Error}
 */
function meetingError(address, outcome) {
  const subject = `cannot form one cluster with ${address}`;
  if (outcome === 'conflict') {
    const text =
      `${subject}: both sides hold data, and clusters do not merge. Restart one side without ` +
      'data, and join it before its first write';
    return failure('RING_CONFLICT', text);
  }
  const reason =
    outcome === 'no majority'
      ? 'the side that must stay has no majority. Start its other members'
      : `the sides did not settle within ${MEETING_TIMEOUT} ms. Check that every member can ` +
        'reach the address of every other';
  return failure('RING_TIMEOUT', `${subject}: ${reason}`);
}

exports.Meeting = Meeting;
