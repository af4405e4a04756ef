// @ts-check
'use strict';
// A store for Keyv. A namespace is a partition, whose keys with a TTL are evictable.
//
// The store has the interface of Keyv 5, with relative TTLs, which Keyv 6 also accepts.

const { EventEmitter } = require('node:events');
const check = require('../lib/check.js');
const { warnOnce } = require('../lib/warn.js');
const { budgetOf } = require('../lib/writes.js');
const { expiriesOf, numberOf } = require('./lifetime.js');
const { Source } = require('./source.js');
const { decodeText, encodeText } = require('./text.js');
const { Unnamed } = require('./unnamed.js');

/** @typedef {import('../index.js').Partition} Partition */
/** @typedef {{ key: string, value: unknown, ttl?: number | string }} Entry */
/** @typedef {ReturnType<typeof toPut>} Put */
/**
 * @typedef {object} Target
 * @property {Partition} partition
 * @property {Awaited<ReturnType<typeof expiriesOf>>} expiryAfter
 * @property {boolean} hasBudget
 */

const DEFAULT_MAX_BYTES = 256 << 20;
/** The size of the parts of a call with many keys, well within the limits of a node. */
const PART_KEYS_MAX = 1024;
const PART_BYTES_MAX = 4 << 20;
/** The namespace of a Keyv 5 that was given none. */
const DEFAULT_NAMESPACE = 'keyv';
const SECOND_NAMESPACE = 'namespace: another Keyv uses this store; give each its own `RingStore`';
const SECOND_UNNAMED =
  'namespace: two caches without one would share their keys, and `clear` would empty both; ' +
  "give each Keyv its own `namespace`, or to share the keys, each `RingStore` the `prefix` 'keyv:'";

/** @type {Unnamed<RingStore>} */
const unnamed = new Unnamed();

class RingStore extends EventEmitter {
  /** Keyv 5 offers `iterator` only for a fixed list of dialects. */
  #opts = { dialect: 'redis' };
  #source;
  #prefix;
  #maxBytes;
  /**
   * A new handle would take as long as a hit in the read cache.
   * @type {{ node: import('../index.js').RingNode, partition: Partition } | undefined}
   */
  #last;
  /** @type {string | undefined} */
  #namespace;
  /** Set from an assignment of the namespace until `opts` is read. */
  #replaced = /** @type {{ namespace: string | undefined } | undefined} */ (undefined);
  /** The number of instances of Keyv that have taken this store. */
  #owners = 0;
  #isKeyv6 = false;
  /** The stores that were created together, if this one has no prefix and is not disconnected. */
  #siblings;

  /**
   * @param {import('./types.js').NodeSource} source
   * @param {import('./keyv.js').RingStoreOptions} [options]
   */
  constructor(source, options) {
    super();
    this.#source = new Source(source);
    const given = check.options(options, ['prefix', 'maxBytes']);
    const { prefix = 'keyv:', maxBytes = DEFAULT_MAX_BYTES } = given;
    this.#prefix = check.name('prefix', prefix);
    this.#maxBytes = budgetOf(maxBytes);
    // Each key counts as 1 KiB, so a smaller budget would cache nothing.
    if (Number(maxBytes) < 1024) throw check.wrong('maxBytes', 'at least 1024 bytes', maxBytes);
    this.#siblings = given.prefix === undefined ? unnamed.add(source, this) : undefined;
  }

  /**
   * Keyv 5 reads this when it takes a store, after it has set the namespace. Only that read tells a
   * second Keyv from a first one that changes its namespace.
   */
  get opts() {
    const replaced = this.#replaced;
    if (!replaced || this.#isKeyv6) return this.#opts;
    this.#replaced = undefined;
    if (this.#owners > 0 && replaced.namespace !== this.#namespace) {
      this.#namespace = replaced.namespace;
      throw check.invalid(SECOND_NAMESPACE);
    }
    // Keyv 5 would turn the error of a call into a miss.
    if (this.#siblings?.some((other) => other !== this && this.#collidesWith(other)))
      throw check.invalid(SECOND_UNNAMED);
    this.#owners++;
    return this.#opts;
  }

  /** Only Keyv 6 reads this, when it takes a store. It expects other results than Keyv 5. */
  get capabilities() {
    this.#owners++;
    this.#isKeyv6 = true;
    return undefined;
  }

  get namespace() {
    return this.#namespace;
  }

  /** Keyv does not pass the namespace to `clear`, so a store cannot serve two namespaces. */
  set namespace(namespace) {
    if (this.#owners > 1 && namespace !== this.#namespace) throw check.invalid(SECOND_NAMESPACE);
    this.#replaced = { namespace: this.#namespace };
    this.#namespace = namespace;
  }

  /** @param {string} key */
  async get(key) {
    try {
      const found = await (await this.#partition()).get(encodeText(key));
      return found && decodeText(found.value);
    } catch (error) {
      // Keyv 5 turns this error into a miss, and does not emit it as it does for other calls.
      if (!this.#isKeyv6) this.emit('error', error);
      throw error;
    }
  }

  /** @param {string[]} keys */
  async getMany(keys) {
    const partition = await this.#partition();
    return inParts(split(keys), (part) => read(partition, part));
  }

  /** @param {string} key @param {unknown} value @param {number | string} [ttl] */
  async set(key, value, ttl) {
    const put = toPut({ key, value, ttl });
    const [isStored] = await write(await this.#target(), [put]);
    return isStored;
  }

  /** @param {Entry[]} entries */
  async setMany(entries) {
    const sizeOf = (/** @type {Put} */ { key, value }) =>
      Buffer.byteLength(key) + Buffer.byteLength(value);
    const parts = split(entries.map(toPut), sizeOf);
    const target = await this.#target();
    return inParts(parts, (part) => write(target, part));
  }

  /** @param {string} key */
  async has(key) {
    return exists(await this.#partition(), key);
  }

  /** @param {string[]} keys */
  async hasMany(keys) {
    const partition = await this.#partition();
    return inParts(split(keys), (part) => Promise.all(part.map((key) => exists(partition, key))));
  }

  /** @param {string} key */
  async delete(key) {
    return (await this.#partition()).delete(encodeText(key));
  }

  /** @param {string[]} keys */
  async deleteMany(keys) {
    const partition = await this.#partition();
    const remove = (/** @type {string} */ key) => partition.delete(encodeText(key));
    const existed = await inParts(split(keys), (part) => Promise.all(part.map(remove)));
    return this.#isKeyv6 ? existed : existed.includes(true);
  }

  async clear() {
    await (await this.#partition()).clear();
  }

  /** A scan would lose its snapshot while a slow caller works, so each page is a new scan. */
  async *iterator() {
    const partition = await this.#partition();
    for (let from = Buffer.alloc(0); ; ) {
      const page = [];
      let bytes = 0;
      for await (const item of partition.scan({ from, limit: PART_KEYS_MAX })) {
        page.push(item);
        if ((bytes += item.value.length) >= PART_BYTES_MAX) break;
      }
      if (page.length === 0) return;
      for (const item of page) yield [decodeText(item.key), decodeText(item.value)];
      from = Buffer.concat([page[page.length - 1].key, Buffer.alloc(1)]);
    }
  }

  async disconnect() {
    this.#siblings = undefined;
    await this.#source.close();
  }

  /** Whether a Keyv uses `other`, and neither store has a namespace. @param {RingStore} other */
  #collidesWith(other) {
    const namespace = this.#namespace ?? '';
    const isDefault = namespace === '' || (namespace === DEFAULT_NAMESPACE && !this.#isKeyv6);
    const isInUse = other.#owners > 0 && other.#siblings !== undefined;
    return isDefault && isInUse && namespace === (other.#namespace ?? '');
  }

  async #target() {
    const partition = await this.#partition();
    const expiryAfter = await expiriesOf(await this.#source.node(), partition);
    return { partition, expiryAfter, hasBudget: this.#maxBytes !== undefined };
  }

  async #partition() {
    // Keyv 6 gives no sign that it has no namespace, so only the calls can be refused.
    const first = this.#owners > 0 && this.#siblings?.find((other) => this.#collidesWith(other));
    if (first && first !== this) throw check.invalid(SECOND_UNNAMED);
    const [name, last] = [this.#prefix + (this.namespace ?? ''), this.#last];
    if (name !== last?.partition.name) check.name('prefix and namespace', name);
    const node = await this.#source.node();
    if (node === last?.node && name === last.partition.name) return last.partition;
    this.#last = { node, partition: node.partition(name, { maxBytes: this.#maxBytes }) };
    return this.#last.partition;
  }
}

/** @param {Entry} entry */
function toPut({ key, value, ttl }) {
  if (typeof value !== 'string')
    throw check.wrong('value', "a string, which Keyv's default serialization produces", value);
  const lifetime = numberOf(ttl ?? 0);
  if (Number.isNaN(lifetime)) throw check.wrong('ttl', 'a number of milliseconds', ttl);
  const isEndless = lifetime === 0 || lifetime === Infinity;
  return { key: encodeText(key), value: encodeText(value), ttl: isEndless ? undefined : lifetime };
}

/** @param {Partition} partition @param {string} key */
async function exists(partition, key) {
  return (await partition.ttl(encodeText(key))) !== undefined;
}

/**
 * Reads keys, in halves if their values are too large for one response.
 * @param {Partition} partition
 * @param {string[]} keys
 * @returns {Promise<(string | undefined)[]>}
 */
async function read(partition, keys) {
  try {
    const all = await partition.getMany(keys.map(encodeText));
    return all.map((found) => found && decodeText(found.value));
  } catch (error) {
    if (Object(error).code !== 'RING_TOO_LARGE' || keys.length === 1) throw error;
    return inParts(halve(keys), (part) => read(partition, part));
  }
}

/**
 * Writes keys, in halves if they are too large. Deletes the key of a value that alone is too large,
 * because its old value is stale.
 * @param {Target} target
 * @param {Put[]} puts
 * @returns {Promise<boolean[]>} whether each value was stored
 */
async function write(target, puts) {
  const { partition, expiryAfter } = target;
  const expiryOf = (/** @type {Put} */ { ttl }) => (ttl ? expiryAfter(ttl) : {});
  const [{ key, value, ttl }] = puts;
  try {
    if (puts.length === 1) await partition.put(key, value, expiryOf(puts[0]));
    else
      await partition.batch(
        puts.map((put) => ({ type: 'put', key: put.key, value: put.value, ...expiryOf(put) })),
      );
    return puts.map(() => true);
  } catch (error) {
    const isEvictable = target.hasBudget && puts.some((put) => put.ttl !== undefined);
    if (isEvictable && Object(error).code === 'RING_DISK_FULL') return skipEvictable(target, puts);
    // The first code is for the budget, and the second for the node's limits. If the key is at
    // fault, the deletion fails too.
    if (!['RING_TOO_LARGE', 'RING_INVALID'].includes(Object(error).code)) throw error;
    if (puts.length > 1) return inParts(halve(puts), (part) => write(target, part));
    // A value without a TTL may be lasting data, so its write fails without an effect.
    if (ttl === undefined) throw error;
    await partition.delete(key);
    const cause = "it exceeds the store's `maxBytes` or the node's `limits.valueBytes`";
    warnOnce(`a value was not cached in "${partition.name}": ${cause}`);
    return [false];
  }
}

/**
 * Follows a write that a tight disk has refused, which it does first for evictable keys. Deletes
 * those keys, because their old values are stale, and writes the others.
 * @param {Target} target
 * @param {Put[]} puts
 */
async function skipEvictable(target, puts) {
  const { lasting = [], evictable = [] } = Object.groupBy(puts, ({ ttl }) =>
    ttl === undefined ? 'lasting' : 'evictable',
  );
  await target.partition.batch(evictable.map(({ key }) => ({ type: 'delete', key })));
  if (lasting.length > 0) await write(target, lasting);
  return puts.map(({ ttl }) => ttl === undefined);
}

/** @template T @param {T[]} items */
function halve(items) {
  const half = items.length >> 1;
  return [items.slice(0, half), items.slice(half)];
}

/**
 * @template T
 * @param {T[]} items
 * @param {(item: T) => number} [sizeOf]
 * @returns {T[][]}
 */
function split(items, sizeOf = () => 0) {
  /** @type {T[][]} */
  const parts = [];
  let bytes = Infinity;
  for (const item of items) {
    const size = sizeOf(item);
    if (bytes + size > PART_BYTES_MAX || parts[parts.length - 1].length === PART_KEYS_MAX) {
      parts.push([]);
      bytes = 0;
    }
    parts[parts.length - 1].push(item);
    bytes += size;
  }
  return parts;
}

/**
 * Makes a call for one part after the other, and joins the results.
 * @template T, R
 * @param {T[][]} parts
 * @param {(part: T[]) => Promise<R[]>} call
 */
async function inParts(parts, call) {
  const results = [];
  for (const part of parts) results.push(...(await call(part)));
  return results;
}

exports.RingStore = RingStore;
