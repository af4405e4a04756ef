// @ts-check
'use strict';
// A meeting: the protocol that puts two members of different clusters into one cluster. This file
// has its greetings, and docs/internals/meetings.md its states and invariants.

const { setMaxListeners } = require('node:events');
const { setTimeout: delay } = require('node:timers/promises');
const { failure, toError } = require('./callbacks.js');
const { Mover } = require('./mover.js');
const { parseAddress } = require('./network.js');
const { GREET, JOIN_TIMEOUT, joinFailed, othersOf, probe } = require('./probe.js');
const { QUORUM_TIMEOUT, decideFate, compareRanks, readFate, readFence } = require('./rank.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('./rank.js').Rank} Rank */
/** @typedef {'met' | 'self' | 'left' | ReturnType<typeof compareRanks>} Outcome */
/**
 * The operations of a `Member` that a meeting uses.
 * @typedef {object} Host
 * @property {import('./opener.js').Opener} opener
 * @property {AbortSignal} signal aborted when the member closes
 * @property {() => RingNode | undefined} node the open node, even while calls are queued
 * @property {() => boolean} isUp
 * @property {<T>(work: () => Promise<T>) => Promise<T>} exclusive
 * @property {(open: () => Promise<RingNode>) => Promise<void>} replace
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
/** Milliseconds between two checks that the `base` addresses are in the cluster. */
const BASE_INTERVAL = 2000;
/** Milliseconds after which peers that no longer dial a restarted member count as absent. */
const REDIAL_TIMEOUT = 3000;
/** The maximum length of each list of cluster ids that a member keeps. */
const IDS_MAX = 32;

const isConnected = (/** @type {{ connected: boolean }} */ member) => member.connected;
const addressesOf = (/** @type {{ address: string }[]} */ all) => all.map((one) => one.address);

class Meeting {
  #host;
  #options;
  #mover;
  /** The addresses that are greeted in the background. @type {Set<string>} */
  #missing = new Set();
  /** Each `base` address, with the one that its member has advertised. */
  #base;
  /** When a member of another cluster last took this new member for one of its own. */
  #dialedAt = -Infinity;
  /** The ids of this member's clusters since its last `leave`. @type {string[]} */
  #history = [];
  /** The number of calls of `leave`. A meeting that began before one must not rejoin. */
  #leaves = 0;
  /** Fence reads that have not begun. @type {Map<RingNode, ReturnType<typeof readFence>>} */
  #fenceReads = new Map();
  /** The node whose cluster is known to hold data. @type {RingNode | undefined} */
  #withData;
  #isMarking = false;
  #isLeaving = false;
  /** @type {Promise<unknown> | undefined} */
  #yielding;

  /**
   * @param {Host} host
   * @param {import('./member.js').MemberOptions} options
   */
  constructor(host, options) {
    this.#host = host;
    this.#options = options;
    this.#mover = new Mover(host, options, (node, move) => this.#onMove(node, move));
    this.#base = new Map(options.base?.map((address) => [address, address]));
    setMaxListeners(0, host.signal);
    const timer = setInterval(() => {
      for (const [address, advertised] of host.isUp() ? this.#base : [])
        if (!this.#connected().includes(advertised)) this.#miss(address, host.node()?.clusterId());
    }, BASE_INTERVAL).unref();
    host.signal.addEventListener('abort', () => clearInterval(timer));
  }

  /** @param {RingNode} node @returns {Promise<void>} resolves when the node may take calls */
  attach(node) {
    const id = node.clusterId();
    this.#history = [...this.#history, id].slice(-IDS_MAX);
    node.handle(GREET, async (request) => this.#onGreeting(node, await request.json()));
    const { awaited, left } = this.#host.opener.notes;
    const isNew = this.#history.length === 1 && left.length === 0;
    const newUntil = isNew ? performance.now() + MEETING_TIMEOUT : 0;
    node.on('refused', ({ address = '', byUs, causeCode }) => {
      if (node !== this.#host.node()) return;
      const [others, now] = [addressesOf(othersOf(node)), performance.now()];
      if (!byUs && others.includes(address)) this.#miss(address, id);
      const isMistaken = byUs && causeCode === 'RING_CAUSE_OTHER_CLUSTER';
      if (isMistaken && now < newUntil && others.length === 0) this.#dialedAt = now;
    });
    this.#dialedAt = -Infinity;
    for (const [address, into] of Object.entries(awaited)) {
      if (into === id) delete awaited[address];
      else this.#miss(address);
    }
    return this.#mover.attach(node);
  }

  /**
   * Returns whether the member is settled, and its cluster is marked as holding data. If not, this
   * method writes the mark or lets time pass, and retries the waiting calls afterwards.
   * @param {RingNode} node
   */
  mayWrite(node) {
    const { isSettled } = this.#host.opener;
    if (node === this.#withData && isSettled) return true;
    if (this.#isMarking) return false;
    this.#isMarking = true;
    const mayMark = isSettled && performance.now() > this.#dialedAt + REDIAL_TIMEOUT;
    Promise.resolve(mayMark ? decideFate(node, 'data') : undefined)
      .catch(() => undefined)
      .then(async (fate) => {
        if (!this.#learn(node, fate)) await delay(ROUND);
        this.#isMarking = false;
        this.#host.flush();
      });
    return false;
  }

  /**
   * Resolves if the writes that have ended precede the fence, so that every cargo will have them.
   * @param {RingNode} node
   */
  async confirm(node) {
    // The writes that end in one turn of the event loop share a read, which begins after them all.
    const begin = () => (this.#fenceReads.delete(node), readFence(node));
    const read = this.#fenceReads.get(node) ?? new Promise((go) => setImmediate(go)).then(begin);
    this.#fenceReads.set(node, read);
    const fence = await read.catch((error) => {
      throw failure(error.code, error.message, { outcomeUnknown: true });
    });
    if (!fence) return;
    this.#learn(node, fence);
    const text = 'the node moved to another cluster during the call: repeat the call';
    throw failure('RING_CLOSED', text, { outcomeUnknown: true });
  }

  /**
   * @param {string[]} addresses
   * @param {number} [timeout] milliseconds to wait for a first answer
   */
  async meet(addresses, timeout = JOIN_TIMEOUT) {
    addresses.forEach(parseAddress);
    const open = new Set(addresses);
    const leaves = this.#leaves;
    const [answering, joined] = /** @type {Set<string>[]} */ ([new Set(), new Set()]);
    const progress = { hasSelf: false, metAt: Infinity, isOver: false };
    const isDone = () => progress.isOver || leaves !== this.#leaves;
    const isNeeded = () => progress.metAt === Infinity;
    const visit = async (/** @type {string} */ address) => {
      const outcome = await this.#visit(address, timeout, { answering, joined, isDone, isNeeded });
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
    // A member that has moved is named after its address. It may leave again between two polls.
    /** @type {(event: { name: string, change: string }) => unknown} */
    const onMember = ({ name, change }) => change === 'joined' && joined.add(name);
    const node = this.#host.node()?.on('member', onMember);
    for (; [...open].some(isBusy); await delay(5))
      for (const address of this.#connected()) joined.add(address);
    node?.off('member', onMember);
    progress.isOver = true;
    this.#host.signal.throwIfAborted();
    const refusal = [...errors].find(([address]) => answering.has(address));
    if (refusal) throw refusal[1];
    const [cause] = errors.values();
    if (cause && isNeeded()) {
      const error = joinFailed([...open], cause);
      if (!progress.hasSelf) throw error;
      this.#host.warn(failure('RING_TIMEOUT', `this node starts alone: ${error.message}`, error));
    }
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
      Object.assign(notes, { awaited: {}, dissolved: [] });
      this.#missing = new Set();
      this.#base.clear();
      return opener.restart([], signal);
    };
    this.#leaves++;
    this.#isLeaving = true;
    await this.#mover.exit(open, hasLeft).finally(() => (this.#isLeaving = false));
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
      const [id, peers] = [node.clusterId(), addressesOf(othersOf(node))];
      await this.#mover.exit(() => {
        opener.directory = directory;
        this.#await(peers, id, id);
        return opener.resume(signal);
      }, false);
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
   * @param {{ answering: Set<string>, joined: Set<string>, isDone(): boolean,
   *   isNeeded(): boolean }} meeting
   * @returns {Promise<Outcome | undefined>}
   */
  async #visit(address, timeout, { answering, joined, isDone, isNeeded }) {
    let silentAt = performance.now() + timeout;
    let [first, firstWithoutMajority] = [Infinity, Infinity];
    for (; !isDone(); await delay(ROUND, undefined, { signal: this.#host.signal })) {
      const outcome = await this.#greet(address).catch(toError);
      const now = performance.now();
      if (outcome instanceof Error) {
        if (joined.has(address) && Object(outcome).isClosed) return 'met';
        if (now < silentAt && (answering.has(address) || isNeeded())) continue;
        answering.delete(address);
        throw outcome;
      }
      if (outcome === 'met' || outcome === 'self') return outcome;
      answering.add(address);
      // The other side does not respond while it reopens.
      silentAt = now + Math.max(timeout, REOPEN_TIMEOUT);
      first = Math.min(first, now);
      // Members that have missed a move lack a majority briefly, however late in the meeting.
      if (outcome === 'no majority') firstWithoutMajority = Math.min(firstWithoutMajority, now);
      const isHopeless =
        outcome === 'no majority' && now > firstWithoutMajority + this.#host.opener.timeout;
      if (outcome === 'conflict' || isHopeless || now > first + MEETING_TIMEOUT)
        throw meetingError(address, outcome);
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
    const [leaves, before] = [this.#leaves, this.#host.node()];
    /** @type {{ node: RingNode, rank: Rank } | undefined} */
    let ours;
    const greeting = async () => {
      const node = await this.#host.exclusive(async () => this.#host.node());
      if (!node) throw failure('RING_HALTED', 'this node has halted');
      ours = { node, rank: await this.#rank(node) };
      return leaves === this.#leaves ? { rank: ours.rank, knownFrom } : {};
    };
    const found = () => opener.stopAwaiting(address).catch(this.#host.warn);
    const theirs = await probe(opener, address, signal, greeting).catch((error) => {
      if (error.isClosed && this.#host.node() === before) found();
      throw error;
    });
    if (leaves !== this.#leaves) return 'left';
    if (!theirs) return 'they move';
    const { node, rank } = /** @type {NonNullable<typeof ours>} */ (ours);
    if (node !== this.#host.node()) return 'we move';
    if (theirs.id === rank.id) {
      if (rank.hasCargo || !theirs.hasCargo) found();
      if (this.#base.has(address)) this.#base.set(address, theirs.address);
      if (theirs.address === opener.address) return 'self';
      // Members that restart from disk on new ports have no other way to find each other.
      if (opener.directory !== undefined) await node.join(theirs.address);
      return theirs.hasCargo ? 'they move' : 'met';
    }
    const hasLeft = knownFrom !== undefined && theirs.left.includes(knownFrom);
    // Members may have joined since the greeting was sent. Two growing clusters that each compared
    // their former size with the other's present size would move into each other.
    const verdict = compareRanks({ ...rank, addresses: this.#live(node) }, theirs);
    // A member that is still in a dissolved cluster acknowledges no write.
    if (hasLeft || verdict === 'conflict' || opener.notes.dissolved.includes(theirs.id)) found();
    if (hasLeft) this.#base.delete(address);
    if (hasLeft) return 'left';
    if (verdict === 'we move' && !this.#isLeaving) await this.#mover.lead(node, theirs);
    return verdict;
  }

  /** The addresses of this member and of its connected peers. */
  #connected() {
    return addressesOf(this.#host.node()?.members().filter(isConnected) ?? []);
  }

  /** The addresses that a rank counts. @param {RingNode} node */
  #live(node) {
    const peers = othersOf(node).filter((one) => one.connected && one.standing !== 'Lost');
    return [this.#host.opener.address, ...addressesOf(peers)];
  }

  /** @type {(node: RingNode, greeting: import('./probe.js').Greeting) => Promise<Rank>} */
  async #onGreeting(node, { rank: theirs, knownFrom }) {
    const ours = await this.#rank(node);
    if (this.#isLeaving || this.#host.signal.aborted) throw new Error('the node is leaving');
    if (!theirs || theirs.id === ours.id || (knownFrom && ours.left.includes(knownFrom)))
      return ours;
    // A stateless cluster records no fate, so its rank could still win and draw the sender into it.
    if (this.#mover.isMoving(node)) throw new Error('the node is moving');
    // The sender may be unreachable, so greet it in turn. It reports a lasting failure itself.
    const ended = () => (this.#yielding = undefined);
    if (compareRanks(ours, theirs) === 'we move' && !this.#yielding)
      this.#yielding = this.#greet(theirs.address).then(ended, ended);
    return ours;
  }

  /** @type {(node: RingNode) => Promise<Rank>} */
  async #rank(node) {
    const { carry, isStateless } = this.#options;
    const { opener } = this.#host;
    const { address, notes } = opener;
    const others = othersOf(node).filter(({ standing }) => standing !== 'Lost');
    const addresses = this.#live(node);
    // A cluster whose members are all connected must not rank lower merely for being slow.
    const [hasRegistry, fate] = await Promise.all([
      others.every(isConnected) ||
        node.replication({ timeout: QUORUM_TIMEOUT }).then(Boolean, () => false),
      isStateless ? undefined : readFate(node).catch(() => /** @type {const} */ ('unreadable')),
    ]);
    if (fate !== 'unreadable') this.#learn(node, fate);
    const isGone = fate === 'unreadable' && this.#mover.isLost(node);
    /** @type {Rank['data']} */
    let data = 'none';
    if (fate === 'unreadable' && !isGone) data = 'unknown';
    if (carry ? fate === 'data' : node === this.#withData) data = carry ? 'movable' : 'fixed';
    return {
      id: node.clusterId(),
      address,
      addresses,
      data,
      hasMajority: hasRegistry && !isGone && typeof fate !== 'object',
      isUp: this.#host.isUp(),
      isStranded: opener.isStranded,
      hasCargo: notes.cargo.length > 0,
      dissolved: opener.isSettled ? notes.dissolved : [],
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
    else if (fate) this.#mover.follow(node, fate);
    return fate === 'data';
  }

  /** @type {(node: RingNode, move: import('./mover.js').Move) => void} */
  #onMove(node, { from, to, into, isWhole }) {
    const { notes } = this.#host.opener;
    if (isWhole) notes.dissolved = [...notes.dissolved, from].slice(-IDS_MAX);
    this.#await(addressesOf(othersOf(node)), from, into);
    this.#await(to, into, into);
  }

  /**
   * Holds writes until the members at `addresses` are found, or this one is in the cluster `into`.
   * @type {(addresses: string[], knownFrom: string, into: string) => void}
   */
  #await(addresses, knownFrom, into) {
    const { notes, address: own } = this.#host.opener;
    for (const address of addresses.filter((address) => address !== own)) {
      if (!this.#options.isStateless) notes.awaited[address] ??= into;
      this.#miss(address, knownFrom);
    }
  }

  /**
   * Greets an address in the background until it is in this member's cluster.
   * @param {string} address
   * @param {string} [knownFrom]
   */
  async #miss(address, knownFrom) {
    const { opener, signal, warn } = this.#host;
    const [missing, since] = [this.#missing, performance.now()];
    const isAwaited = () => address in opener.notes.awaited;
    if (missing.has(address) || (missing.size >= MISSING.count && !isAwaited())) return;
    missing.add(address);
    for (let age = 0, isReported = false; age < MISSING.age || isAwaited();) {
      const pause = Math.min(age / 4 || 500, MISSING.pause);
      await delay(pause, undefined, { signal }).catch(() => {});
      const isReached = this.#connected().includes(address);
      if (signal.aborted || missing !== this.#missing || (isReached && !isAwaited())) break;
      if (this.#isLeaving) continue;
      const outcome = await this.#greet(address, knownFrom).catch(() => undefined);
      if (['met', 'self', 'left'].includes(String(outcome)) && !isAwaited()) break;
      age = performance.now() - since;
      const isStuck = (isAwaited() || outcome === 'no majority') && age > MEETING_TIMEOUT;
      if (isReported || !(outcome === 'conflict' || isStuck)) continue;
      isReported = true;
      warn(meetingError(address, outcome));
    }
    missing.delete(address);
  }
}

/** @type {(address: string, outcome: Outcome | undefined) => Error} */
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
