// @ts-check
'use strict';

const { setTimeout: delay } = require('node:timers/promises');
const { Node } = require('./node.js');
const { parseAddress } = require('../shared/network.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('../../index.js').Member} Member */
/** @typedef {import('./host.js').Host} Host */
/**
 * A live member other than this node. `gone` is aborted when the member dies or leaves.
 * @typedef {object} Peer
 * @property {bigint} member
 * @property {Node} node
 * @property {AbortSignal} gone
 * @property {() => void} drop
 * @property {'new' | 'asked' | 'ready'} stage
 */

const ROUTE = 'clusterluck/ready';
const CHANGES = /** @type {const} */ (['member', 'connect', 'disconnect', 'move', 'steal']);
/** `ASK_TIMEOUT` and `ASK_AGAIN` are in milliseconds. */
const ASK_TIMEOUT = 2000;
const ASK_AGAIN = 100;
const KNOWN_MAX = 4096;
/** Milliseconds for which `discovered` waits for members that may be down. */
const DISCOVERY_TIMEOUT = 1000;

/** @param {Node} self @returns {{ [name: string]: string }} the member's tags */
function tagsOf(self) {
  return { 'clusterluck.id': JSON.stringify(self.id()), 'clusterluck.host': self.host() };
}

/**
 * @param {Member} member
 * @returns {Node | undefined} undefined unless the member is a live clusterluck node
 */
function toNode({ state, standing, tags, address }) {
  if ((state !== 'alive' && state !== 'suspect') || standing === 'Lost') return undefined;
  try {
    const { port } = parseAddress(address);
    return new Node(JSON.parse(tags['clusterluck.id']), tags['clusterluck.host'], port);
  } catch {
    return undefined;
  }
}

/**
 * The other nodes of the ring. A node enters the program's view only after it has restored the data
 * that it carried from its previous cluster, and this node has too. After the ring's `process`
 * event, the semaphores and holders of both therefore apply to both.
 */
class Peers {
  #host;
  #onChange;
  /** @type {Map<bigint, Peer>} */
  #byMember = new Map();
  /** @type {Map<string, Peer>} */
  #byId = new Map();
  /** The ids of nodes that have been in the ring or were passed to `meet`. @type {Set<string>} */
  #known = new Set();
  #isScheduled = false;

  /**
   * @param {Host} host
   * @param {() => void} onChange called after each refresh
   */
  constructor(host, onChange) {
    this.#host = host;
    this.#onChange = onChange;
  }

  /** @param {RingNode} node a newly opened node */
  setUp(node) {
    this.#byMember = new Map();
    this.#byId = new Map();
    node.handle(ROUTE, () => this.#expectSettled());
    for (const event of CHANGES) node.on(event, () => this.schedule());
  }

  /** @param {string} id */
  find(id) {
    return this.#byId.get(id);
  }

  /** @param {string} id */
  remember(id) {
    const [oldest] = this.#known.add(id);
    if (this.#known.size > KNOWN_MAX) this.#known.delete(oldest);
  }

  /** @param {string} id */
  isKnown(id) {
    return this.#known.has(id);
  }

  /** @returns {Node[]} */
  ready() {
    return [...this.#byId.values()].flatMap(({ stage, node }) => (stage === 'ready' ? node : []));
  }

  /** Resolves when every registered member is in the view, or has had time to appear. */
  async discovered() {
    const end = performance.now() + DISCOVERY_TIMEOUT;
    for (; performance.now() < end; await delay(10)) {
      const members = this.#host.node?.members().filter(({ standing }) => standing !== 'Lost');
      if (members && this.ready().length + 1 >= members.length) break;
    }
    await delay(0); // the program's ring is updated one tick after the view
  }

  /** Whether every live member is in the view. */
  get isComplete() {
    return [...this.#byMember.values()].every(({ stage }) => stage === 'ready');
  }

  /**
   * @param {string | Buffer} key
   * @returns {string[]} node ids in the key's order of preference, the owner first
   */
  rank(key) {
    const { node, self } = this.#host;
    if (!node) return [];
    const me = node.whoami();
    const native = typeof key === 'string' ? key.toWellFormed() : key;
    return node.owners(native, this.#byMember.size + 1).flatMap((member) => {
      return member === me ? self.id() : (this.#byMember.get(member)?.node.id() ?? []);
    });
  }

  /**
   * Schedules a refresh of the view. The refresh waits while the node is being reopened, and is
   * dropped if the node closes.
   */
  schedule() {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      // A failure can be ignored: if this call times out during a reopen, the reopen schedules
      // another refresh.
      this.#host.use((node) => this.refresh(node)).catch(() => {});
    });
  }

  /** @param {RingNode} node */
  refresh(node) {
    const [me, before] = [node.whoami(), this.#byMember];
    const members = node.members();
    this.#byMember = new Map();
    for (const member of members) {
      const found = member.id === me ? undefined : toNode(member);
      if (!found) continue;
      const known = before.get(member.id);
      this.#byMember.set(member.id, known?.node.equals(found) ? known : newPeer(member.id, found));
    }
    for (const peer of before.values()) if (this.#byMember.get(peer.member) !== peer) peer.drop();
    // After a restart, two members briefly have the same node id. The connected member is the
    // current one.
    const connected = new Set(members.flatMap(({ id, connected }) => (connected ? id : [])));
    this.#byId = new Map();
    for (const peer of this.#byMember.values()) {
      const id = peer.node.id();
      this.remember(id);
      if (!this.#byId.has(id) || connected.has(peer.member)) this.#byId.set(id, peer);
      if (peer.stage === 'new') this.#ask(node, peer);
    }
    this.#onChange();
  }

  async #expectSettled() {
    if (!(await this.#host.use(() => this.#host.isSettled))) throw new Error('the node is moving');
  }

  /** @type {(node: RingNode, peer: Peer) => Promise<void>} */
  async #ask(node, peer) {
    peer.stage = 'asked';
    try {
      const options = { timeout: ASK_TIMEOUT, signal: peer.gone };
      await node.requestTo(peer.member, ROUTE, undefined, options);
      await this.#expectSettled();
      peer.stage = 'ready';
    } catch {
      await delay(ASK_AGAIN, undefined, { ref: false });
      peer.stage = 'new';
    }
    this.schedule();
  }
}

/**
 * @param {bigint} member
 * @param {Node} node
 * @returns {Peer}
 */
function newPeer(member, node) {
  const presence = new AbortController();
  return { member, node, gone: presence.signal, drop: () => presence.abort(), stage: 'new' };
}

exports.Peers = Peers;
exports.tagsOf = tagsOf;
