// @ts-check
'use strict';
// Direct access to the abstract-leveldown store below a levelup database. It works on raw bytes and
// bypasses replication.

const { isUtf8 } = require('node:buffer');
const fs = require('node:fs');
const path = require('node:path');
const { promisify } = require('node:util');

/** @typedef {string | Buffer} Data */
/** @typedef {(error?: Error | null) => void} Done */
/** @typedef {(error?: Error | null, key?: Data, value?: Data) => void} Next */
/** @typedef {{ next(done: Next): void, end(done: Done): void, seek?(to: Data): void }} Cursor */
/** @typedef {{ type: string, key: unknown, value?: unknown }} Operation */
/** A put, or a delete if `value` is absent. @typedef {{ key: Buffer, value?: Buffer }} Change */
/** @typedef {{ key: Buffer, value: Buffer }} Entry */
/**
 * The methods that a store implements. Their arguments arrive already encoded and checked.
 * @typedef {object} Down
 * @property {(key: Data, options: object, done: Done) => void} _get
 * @property {(key: Data, value: Data, options: object, done: Done) => void} _put
 * @property {(key: Data, options: object, done: Done) => void} _del
 * @property {(operations: Operation[], options: object, done: Done) => void} _batch
 * @property {(options: object) => Cursor} _iterator
 * @property {() => unknown} _chainedBatch
 * @property {(options: object, done: Done) => void} [_clear]
 * @property {(done: Done) => void} [_close]
 * @property {(key: Data) => Data} [_serializeKey]
 * @property {(value: Data) => Data} [_serializeValue]
 * @property {unknown} [location]
 */
/**
 * @typedef {object} Codec
 * @property {(options: object) => boolean} keyAsBuffer
 * @property {(options: object) => boolean} valueAsBuffer
 * @property {(key: Data, options: object) => unknown} decodeKey
 * @property {(value: Data, options: object) => unknown} decodeValue
 */

const EVERYTHING = { keys: true, values: true, keyAsBuffer: true, valueAsBuffer: true, limit: -1 };

class Store {
  /** The directory of a LevelDB on disk; set by `onOpen`. @type {string | undefined} */
  location;
  #down;
  #codec;
  #batch;

  /**
   * Must run before the store's methods are replaced.
   * @param {import('node:events').EventEmitter} db
   * @param {Down} down
   * @param {Codec | undefined} codec the database's default encodings
   */
  constructor(db, down, codec) {
    this.db = db;
    this.#down = down;
    this.#codec = codec;
    this.#batch = promisify(down._batch.bind(down));
    this.get = down._get.bind(down);
    this.iterator = down._iterator.bind(down);
  }

  /** @returns {void} */
  onOpen() {
    // memdown has a location too, but no files.
    const { location } = this.#down;
    const isOnDisk = typeof location === 'string' && fs.existsSync(path.join(location, 'CURRENT'));
    this.location = isOnDisk && location ? path.resolve(location) : undefined;
  }

  /**
   * Converts a key to the form in which the store holds it. Old in-memory stores cannot compare a
   * Buffer with a string, so the key is given the type that the database's key encoding produces.
   * @param {Buffer} key
   * @returns {Data}
   */
  keyOf(key) {
    if (this.location) return key;
    const data = this.#codec?.keyAsBuffer({}) ? key : textIfValid(key);
    return this.#down._serializeKey?.(data) ?? data;
  }

  /** Writes all changes atomically. @param {Change[]} changes @returns {Promise<void>} */
  async write(changes) {
    const operations = changes.map(({ key, value }) =>
      value
        ? { type: 'put', key: this.keyOf(key), value: this.#valueOf(value) }
        : { type: 'del', key: this.keyOf(key) },
    );
    if (operations.length > 0) await this.#batch(operations, {});
  }

  /** All entries of one snapshot, in the order of bytes. @returns {AsyncGenerator<Entry, void>} */
  async *entries() {
    const entries = read(this.iterator({ ...EVERYTHING }));
    if (this.location) return yield* entries;
    // A store in memory may order strings by UTF-16 code units.
    const all = [];
    for await (const entry of entries) all.push(entry);
    yield* all.sort((a, b) => a.key.compare(b.key));
  }

  /** @returns {Promise<boolean>} */
  async isEmpty() {
    const entries = read(this.iterator({ ...EVERYTHING }));
    const { done } = await entries.next();
    await entries.return();
    return done === true;
  }

  /** Emits `batch` for changes that another node made. @param {Change[]} changes */
  announce(changes) {
    if (changes.length === 0 || this.db.listenerCount('batch') === 0) return;
    const operations = changes.map(({ key, value }) =>
      value
        ? { type: 'put', key: this.#decode('key', key), value: this.#decode('value', value) }
        : { type: 'del', key: this.#decode('key', key) },
    );
    process.nextTick(() => this.db.emit('batch', operations));
  }

  /** @param {Buffer} value */
  #valueOf(value) {
    if (this.location) return value;
    const data = textIfValid(value);
    return this.#down._serializeValue?.(data) ?? data;
  }

  /** @param {'key' | 'value'} part @param {Buffer} bytes */
  #decode(part, bytes) {
    const codec = this.#codec;
    if (!codec) return bytes;
    try {
      if (part === 'key') return codec.decodeKey(codec.keyAsBuffer({}) ? bytes : `${bytes}`, {});
      return codec.decodeValue(codec.valueAsBuffer({}) ? bytes : `${bytes}`, {});
    } catch {
      // These bytes were written with an encoding other than the database's default.
      return bytes;
    }
  }
}

/**
 * Reads a cursor to its end, and ends it.
 * @param {Cursor} cursor
 * @returns {AsyncGenerator<Entry, void>}
 */
async function* read(cursor) {
  try {
    for (;;) {
      /** @type {Entry | undefined} */
      const entry = await new Promise((resolve, reject) =>
        cursor.next((error, key, value) => {
          if (error) reject(error);
          else if (key === undefined) resolve(undefined);
          else resolve({ key: bytesOf(key), value: bytesOf(value ?? '') });
        }),
      );
      if (!entry) return;
      yield entry;
    }
  } finally {
    await new Promise((resolve) => cursor.end(resolve));
  }
}

/**
 * Groups changes or entries. A group ends when it reaches either limit.
 * @template {Change} T
 * @param {AsyncIterable<T>} items
 * @param {number} countMax
 * @param {number} bytesMax
 * @returns {AsyncGenerator<T[]>}
 */
async function* chunks(items, countMax, bytesMax) {
  /** @type {T[]} */
  let chunk = [];
  let bytes = 0;
  for await (const item of items) {
    bytes += item.key.length + (item.value?.length ?? 0);
    if (chunk.push(item) < countMax && bytes < bytesMax) continue;
    yield chunk;
    [chunk, bytes] = [[], 0];
  }
  if (chunk.length > 0) yield chunk;
}

/** @param {Data} data */
function bytesOf(data) {
  return Buffer.isBuffer(data) ? data : Buffer.from(String(data));
}

/** @param {Buffer} bytes @returns {Data} */
function textIfValid(bytes) {
  return isUtf8(bytes) ? bytes.toString() : bytes;
}

exports.Store = Store;
exports.bytesOf = bytesOf;
exports.chunks = chunks;
exports.read = read;
