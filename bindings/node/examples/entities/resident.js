'use strict';
// Entities that stay in memory between commands, which suits a state that is slow to load.
//
// Routing is no exclusion, so a member holds a lock for each of its entities, and each commit
// depends on that lock. The price: after a member is killed, its entities wait for their leases to
// expire.

const { RESULT_TTL, partitionOf } = require('./calls.js');

const LEASE = 5000;
const LOCK_WAIT = 15_000;
/** An entity leaves memory after this time without a command. */
const IDLE_TIMEOUT = 60_000;
const SWEEP_INTERVAL = 250;

/**
 * @template State
 * @typedef {{ state: State, lease: import('libring').Lease, usedAt: number }} Resident
 */

/** @template State, Command, Result */
class Residents {
  #node;
  #kind;
  /** @type {Map<string, Resident<State>>} */
  #residents = new Map();
  /** The end of the last turn of each busy key. @type {Map<string, Promise<unknown>>} */
  #turns = new Map();

  /**
   * @param {import('libring').RingNode} node
   * @param {import('./calls.js').Kind<State, Command, Result>} kind
   */
  constructor(node, kind) {
    this.#node = node;
    this.#kind = kind;
  }

  /** @param {import('libring').Incoming} request */
  async handle(request) {
    const key = String(request.key);
    const { id, command } = await request.json();
    return this.#inTurn(key, async () => {
      request.signal.throwIfAborted(); // the caller has timed out during earlier turns
      try {
        const resident = await this.#load(key, request.signal);
        return await this.#apply(key, resident, id, command);
      } catch (error) {
        // A commit may have succeeded despite its error, so the state in memory is unreliable.
        await this.#unload(key);
        throw error;
      } finally {
        // A member also gets requests while their owner is unreachable. It keeps no lock for those.
        if (!this.#isMine(key)) await this.#unload(key);
      }
    });
  }

  /**
   * Unloads the entities that are idle, or whose keys have moved. The node would otherwise renew
   * their locks for ever, and each call to the new owner would time out.
   */
  sweep() {
    for (const [key, { usedAt }] of this.#residents) {
      if (this.#turns.has(key)) continue;
      const isIdle = performance.now() - usedAt > IDLE_TIMEOUT;
      if (isIdle || !this.#isMine(key)) this.#inTurn(key, () => this.#unload(key));
    }
  }

  /** @param {string} key */
  #isMine(key) {
    try {
      return this.#node.isMine(key);
    } catch {
      return false; // the node is closing
    }
  }

  /**
   * Runs `work` after all earlier work for the same key.
   * @template T
   * @param {string} key
   * @param {() => Promise<T>} work
   */
  #inTurn(key, work) {
    const previous = this.#turns.get(key) ?? Promise.resolve();
    const result = previous.then(work);
    const turn = Promise.allSettled([result]).then(() => {
      if (this.#turns.get(key) === turn) this.#turns.delete(key);
    });
    this.#turns.set(key, turn);
    return result;
  }

  /**
   * @param {string} key
   * @param {AbortSignal} signal
   */
  async #load(key, signal) {
    const loaded = this.#residents.get(key);
    if (loaded?.lease.isHeld) return loaded;
    await this.#unload(key);

    const partition = partitionOf(this.#kind, key);
    const lock = this.#node.lock(`{${partition}}owner`); // stored in the shard of the partition
    const lease = await lock.acquire({ lease: LEASE, wait: LOCK_WAIT, signal });
    const resident = { state: this.#kind.initial, lease, usedAt: performance.now() };
    this.#residents.set(key, resident); // from here on, `unload` releases the lock

    const stored = await this.#node.partition(partition).get('state');
    if (stored) resident.state = stored.json();
    return resident;
  }

  /**
   * @param {string} key
   * @param {Resident<State>} resident
   * @param {string} id
   * @param {Command} command
   */
  async #apply(key, resident, id, command) {
    resident.usedAt = performance.now();
    const partition = partitionOf(this.#kind, key);
    const earlierResult = await this.#node.partition(partition).get(`result/${id}`);
    if (earlierResult) return earlierResult.value;

    const { state, result } = this.#kind.apply(resident.state, command);
    const response = JSON.stringify(result);
    const t = this.#node.transaction();
    t.expectHeld(resident.lease); // a paused process can outlast its lease
    t.put(partition, 'state', JSON.stringify(state));
    t.put(partition, `result/${id}`, response, { ttl: RESULT_TTL });
    await t.commit();
    resident.state = state;
    return response;
  }

  /** @param {string} key */
  async #unload(key) {
    const resident = this.#residents.get(key);
    this.#residents.delete(key);
    await resident?.lease.release().catch(() => {}); // after a failure, the lease expires
  }
}

/**
 * Serves the entities of the keys that this member owns. Every member calls it.
 * @template State, Command, Result
 * @param {import('libring').RingNode} node
 * @param {import('./calls.js').Kind<State, Command, Result>} kind
 */
function serveResident(node, kind) {
  const residents = new Residents(node, kind);
  node.handle(kind.name, (request) => residents.handle(request));
  const sweeper = setInterval(() => residents.sweep(), SWEEP_INTERVAL).unref();
  node.once('close', () => clearInterval(sweeper));
}

module.exports = { serveResident };
