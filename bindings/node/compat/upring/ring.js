// @ts-check
'use strict';
// The ring as upring shows it: peers, owners of keys, and the events of their changes.
//
// A move to another cluster (`shared/meeting.js`) replaces the native libring node. Until the new
// node is open, answers come from the last known ring.

const { setTimeout: delay } = require('node:timers/promises');
const { safely } = require('../shared/callbacks.js');
const { parseAddress } = require('../shared/network.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('../../index.js').Slots} Slots */
/** @typedef {import('./types.js').Key} Key */
/** @typedef {import('./types.js').Peer} Peer */

/** The number of slots, and also the number of 32-bit hashes per slot. */
const SLOTS = 65_536;
const MEMBERS_MAX = 1024;
/** In milliseconds: how long `peerUp` waits for a peer's `meta`, and how long `converge` waits. */
const [META_WAIT, CONVERGE_WAIT] = [2000, 3000];
const KNOWS = 'upring/knows';

/**
 * A sample key for each slot: a number `n` whose decimal text hashes to the slot. It is stored as
 * `n + 1`, and 0 means that no key is known yet.
 * @type {Uint32Array}
 */
const samples = new Uint32Array(SLOTS);
let sampled = 0;

class Ring {
  #member;
  #events;
  #onChange;
  /**
   * The most recent native node. It can compute slots even after it has closed.
   * @type {RingNode | undefined}
   */
  #node;
  #me = 0n;
  /** One flag per slot: 1 if this member owns the slot, according to the node's events. */
  #mine = new Uint8Array(SLOTS);
  /**
   * The value of `#mine` before a reopen, until `#compare` has run.
   * @type {Uint8Array | undefined}
   */
  #former;
  /** The answers of `isAllocated` since the program last yielded. @type {Map<number, boolean>} */
  #answers = new Map();
  /** The members that own keys. @type {Map<bigint, Peer>} */
  #live = new Map();
  /**
   * Like `#live`, but also has recently departed members, because `steal` events refer to them.
   * @type {Map<bigint, Peer>}
   */
  #known = new Map();
  /** The peers for which `peerUp` was emitted, by address. @type {Map<string, Peer>} */
  #announced = new Map();
  /**
   * The JSON of each live member's `meta`; undefined while it is being fetched.
   * @type {Map<bigint, string | undefined>}
   */
  #metas = new Map();
  /** Whether the node's slot placement lags behind a change of membership. */
  #isBehind = false;
  /** @type {NodeJS.Timeout | undefined} */
  #behindTimer;
  #isEmitting = false;
  #isStopped = false;

  /**
   * @param {import('../shared/member.js').Member} member
   * @param {import('node:events').EventEmitter} events gets the events of upring
   * @param {() => void} onChange called when owners may have changed
   */
  constructor(member, events, onChange) {
    this.#member = member;
    this.#events = events;
    this.#onChange = onChange;
    member.on('open', (node) => {
      this.#read();
      // A node emits its first events one event loop iteration after it has opened.
      setImmediate(() => this.#compare(node));
    });
  }

  /** @param {RingNode} node a newly opened node */
  attach(node) {
    this.#node = node;
    this.#me = node.whoami();
    this.#former ??= this.#mine;
    this.#metas = new Map();
    const mine = (this.#mine = new Uint8Array(SLOTS));
    node.on('move', ({ to, slots }) => {
      for (const [start, end] of slots) mine.fill(0, start, end);
      this.#update(node, () => this.#emitRanges('move', 'to', to, slots));
    });
    node.on('steal', ({ from, slots }) => {
      for (const [start, end] of slots) mine.fill(1, start, end);
      this.#update(node, () => this.#emitRanges('steal', 'from', from, slots));
    });
    node.on('member', () => this.#update(node));
    node.handle(KNOWS, ({ body }) => this.#knows(node, body.toString()));
  }

  /** Begins to emit events, with a `peerUp` for each existing peer. */
  start() {
    this.#isEmitting = true;
    if (this.#node) this.#update(this.#node);
  }

  stop() {
    this.#isEmitting = false;
    this.#isStopped = true;
  }

  /**
   * Waits until this member and its peers have each other in their rings, so that they agree on
   * owners when a start or join completes. Returns after `CONVERGE_WAIT` if a peer does not
   * respond.
   */
  async converge() {
    for (const end = performance.now() + CONVERGE_WAIT; performance.now() < end; await delay(5)) {
      const node = this.#member.node;
      if (this.#isStopped || !this.#node) return;
      if (!node || this.#former) continue;
      this.#read();
      // A client's ring is empty until it has received the registry, or reached an initial member.
      if (this.#live.size === 0 || this.#isBehind || this.#lacksMeta()) continue;
      const me = this.#live.has(this.#me) ? this.#member.address : ''; // a client is in no ring
      const options = { timeout: Math.max(end - performance.now(), 1) };
      const agrees = async (/** @type {bigint} */ id) => {
        const theirs = await (await node.requestTo(id, KNOWS, me, options)).json();
        return theirs.every((/** @type {string} */ address) => this.memberAt(address));
      };
      const answers = [...this.#live.keys()].map((id) => agrees(id).catch(() => false));
      if ((await Promise.all(answers)).every(Boolean) && !this.#lacksMeta()) return;
    }
  }

  get hasOpened() {
    return this.#node !== undefined;
  }

  /** @returns {Peer[]} the live members other than this one */
  peers() {
    this.#read();
    return [...this.#live.values()].filter(({ id }) => id !== this.#member.address);
  }

  /**
   * @param {string} address
   * @returns {bigint | undefined} the live member with this address
   */
  memberAt(address) {
    for (const [id, peer] of this.#live) if (peer.id === address) return id;
    return undefined;
  }

  /**
   * @param {Key} key a number is a 32-bit hash
   * @returns {number}
   */
  slot(key) {
    if (typeof key === 'number') return key >>> 16;
    if (this.#node) return this.#node.slot(this.nativeKey(key));
    throw new Error('hashring not up yet');
  }

  /**
   * @param {Key} key
   * @returns {number} the middle of the key's slot, so that it is never the bound of a range
   */
  hash(key) {
    return typeof key === 'number' ? key : this.slot(key) * SLOTS + SLOTS / 2;
  }

  /**
   * Returns a native key that hashes to the same slot as `key`. Finding such a key for every slot
   * takes about 800,000 hashes, once per process.
   * @param {Key} key
   * @returns {string | Uint8Array}
   */
  nativeKey(key) {
    if (typeof key === 'string') return key.toWellFormed();
    if (typeof key !== 'number') return key;
    const slot = this.slot(key);
    for (; samples[slot] === 0; sampled++) samples[this.slot(String(sampled))] = sampled + 1;
    return String(samples[slot] - 1);
  }

  /** @param {number} slot */
  isMine(slot) {
    const node = this.#member.node;
    if (!node) return (this.#former ?? this.#mine)[slot] === 1;
    return node.slotOwners(slot, 1)[0] === this.#me;
  }

  /**
   * Like `isMine`, but repeats its answer until the program yields or gets an event. The node
   * changes its ring on another thread, even between `allocatedToMe` and `track`.
   * @param {number} slot
   */
  isAllocated(slot) {
    if (this.#answers.size === 0) queueMicrotask(() => this.#answers.clear());
    const answer = this.#answers.get(slot) ?? this.isMine(slot);
    this.#answers.set(slot, answer);
    return answer;
  }

  /**
   * Like `isMine`, but much cheaper if another member owns the slot. A newly gained slot counts as
   * local only after its event is emitted.
   * @param {number} slot
   */
  isLocal(slot) {
    return (this.#mine[slot] === 1 || this.#former !== undefined) && this.isMine(slot);
  }

  /**
   * @param {number} slot
   * @param {number} count
   * @returns {Peer[]} the first members in a slot's order of preference, the owner first
   */
  owners(slot, count) {
    const node = this.#member.node;
    if (!node) {
      const isMine = this.isMine(slot);
      const me = [...this.#live.values()].filter(({ id }) => id === this.#member.address);
      return (isMine ? [...me, ...this.peers()] : [...this.peers(), ...me]).slice(0, count);
    }
    const ids = node.slotOwners(slot, Math.min(count, MEMBERS_MAX));
    if (this.#former || ids.some((id) => !this.#known.has(id))) this.#read();
    return ids.flatMap((id) => this.#known.get(id) ?? []);
  }

  /**
   * Handles a peer's request from `converge`. Throws until that peer is in this ring and its
   * `peerUp` has been emitted.
   * @param {RingNode} node
   * @param {string} address the peer's address; empty for a client
   * @returns {string[]} the addresses of the ring
   */
  #knows(node, address) {
    const ring = [...this.#live.values()].map(({ id }) => id);
    const isPeer = address !== '' && address !== this.#member.address;
    const isKnown = this.#isEmitting ? this.#announced.has(address) : ring.includes(address);
    if (node !== this.#member.node || this.#former || (isPeer && !isKnown))
      throw new Error('the ring is changing');
    return ring;
  }

  #read() {
    const node = this.#member.node;
    if (!node) return;
    const owning = new Set(node.slotOwners(0, MEMBERS_MAX));
    const before = new Map([...this.#known.values()].map((peer) => [peer.id, peer]));
    for (const id of this.#known.keys()) {
      if (this.#known.size > 2 * MEMBERS_MAX && !owning.has(id)) this.#known.delete(id);
    }
    this.#live = new Map();
    this.#isBehind = false;
    for (const id of this.#metas.keys()) if (!owning.has(id)) this.#metas.delete(id);
    for (const { id, address, tags, standing, state } of node.members()) {
      if (!address) continue;
      const isAlive = standing === 'Active' && (state === 'alive' || state === 'suspect');
      this.#isBehind ||= isAlive !== owning.has(id);
      // Reuse the peer object, because programs keep these objects and compare them by identity.
      const peer = before.get(address) ?? toPeer(address);
      this.#known.set(id, peer);
      if (!owning.has(id)) continue;
      this.#live.set(id, peer);
      if (tags.meta !== undefined) this.#metas.set(id, tags.meta);
      else if (!this.#metas.has(id)) void this.#fetchMeta(node, id);
      const meta = this.#metas.get(id);
      if (meta !== undefined) peer.meta = toPeer(address, meta).meta;
    }
  }

  /**
   * Gossip delivers a member's tags some time after the member appears, and never to a client.
   * @param {RingNode} node
   * @param {bigint} id
   */
  async #fetchMeta(node, id) {
    const metas = this.#metas.set(id, undefined);
    const status = await node.status(id, { timeout: META_WAIT }).catch(() => undefined);
    if (metas.get(id) === undefined) metas.set(id, new Map(status?.tags).get('meta') ?? '{}');
    process.nextTick(() => this.#update(node));
  }

  #lacksMeta() {
    return [...this.#metas.values()].includes(undefined);
  }

  /**
   * @param {RingNode} node
   * @param {() => void} [emitRanges]
   */
  #update(node, emitRanges) {
    this.#answers.clear();
    if (node !== this.#member.node || this.#former) return;
    this.#read();
    // Poll, because a client has no slots and so gets no event when the new placement is ready.
    clearTimeout(this.#behindTimer);
    if (this.#isBehind) this.#behindTimer = setTimeout(() => this.#update(node), 50).unref();
    if (!this.#isEmitting) return;
    this.#announce();
    emitRanges?.();
    this.#onChange();
  }

  /**
   * Emits `move` for the slots that this member lost in a reopen. As for a newly joined node, no
   * `steal` is emitted for the slots that it gained.
   * @param {RingNode} node
   */
  #compare(node) {
    if (node !== this.#member.node) return;
    this.#read();
    const former = this.#former;
    this.#former = undefined;
    this.#update(node, () => {
      if (!former || this.#events.listenerCount('move') === 0) return;
      for (const [to, slots] of lostSlots(node, former)) this.#emitRanges('move', 'to', to, slots);
    });
  }

  #announce() {
    const others = [...this.#live].filter(([, peer]) => peer.id !== this.#member.address);
    const addresses = new Set(others.map(([, peer]) => peer.id));
    for (const [address, peer] of this.#announced) {
      if (addresses.has(address)) continue;
      this.#announced.delete(address);
      safely(() => this.#events.emit('peerDown', peer));
    }
    for (const [id, peer] of others) {
      if (this.#announced.has(peer.id) || this.#metas.get(id) === undefined) continue;
      this.#announced.set(peer.id, peer);
      safely(() => this.#events.emit('peerUp', peer));
    }
  }

  /**
   * @param {'move' | 'steal'} event
   * @param {'to' | 'from'} field
   * @param {bigint | undefined} id
   * @param {Slots} slots
   */
  #emitRanges(event, field, id, slots) {
    const peer = this.#known.get(id ?? 0n);
    if (!peer) return;
    for (const [start, end] of slots) {
      if (!this.#isEmitting || this.#events.listenerCount(event) === 0) return;
      const range = { start: start * SLOTS, end: end * SLOTS, [field]: peer };
      safely(() => this.#events.emit(event, range));
    }
  }
}

/**
 * @param {RingNode} node
 * @param {Uint8Array} former 1 for each slot that this member owned before
 * @returns {Map<bigint, Slots>} the slots that other members own now, by owner
 */
function lostSlots(node, former) {
  const me = node.whoami();
  /** @type {Map<bigint, Slots>} */
  const lost = new Map();
  for (let slot = 0; slot < SLOTS; slot++) {
    const owner = former[slot] ? (node.slotOwners(slot, 1)[0] ?? me) : me;
    if (owner === me) continue;
    const ranges = lost.get(owner) ?? [];
    const last = ranges.at(-1);
    if (last?.[1] === slot) last[1]++;
    else ranges.push([slot, slot + 1]);
    lost.set(owner, ranges);
  }
  return lost;
}

/**
 * @param {string} address
 * @param {string} [meta] the JSON of the member's option `hashring.meta`
 * @returns {Peer}
 */
function toPeer(address, meta = '{}') {
  const { host, port } = parseAddress(address);
  const upring = { address: host, port };
  return { id: address, meta: { ...JSON.parse(meta), upring }, points: [] };
}

exports.Ring = Ring;
exports.toPeer = toPeer;
