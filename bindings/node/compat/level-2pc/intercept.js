// @ts-check
'use strict';
// Routes the calls of a levelup database through a replicator.
//
// The methods are replaced on the store, below levelup. So every version of levelup keeps its own
// signatures, encodings, promises and events, and no wrapper or sublevel can bypass replication.

const { promisify } = require('node:util');
const { failure, settle, toError } = require('../shared/callbacks.js');
const { keepCodes, passCodes } = require('./codes.js');
const { Store, bytesOf, chunks, read } = require('./store.js');

/** @typedef {import('./store.js').Change} Change */
/** @typedef {import('./store.js').Codec} Codec */
/** @typedef {import('./store.js').Cursor} Cursor */
/** @typedef {import('./store.js').Done} Done */
/** @typedef {import('./store.js').Down} Down */
/**
 * @typedef {object} Owner
 * @property {(changes: Change[], done: Done) => void} write
 * @property {(done: Done) => void} read calls back when the store has every acknowledged write
 * @property {(store: Store) => void} onOpen
 * @property {(closeStore: () => Promise<void>) => Promise<void>} onClose
 * @property {() => Promise<unknown>} close
 * @property {boolean} isClosed
 */
/**
 * levelup 1 keeps the store in `db` and the encodings in `_codec`. Later versions keep the store in
 * `_db`, usually wrapped in encoding-down.
 * @typedef {import('node:events').EventEmitter & {
 *   db: Down & { setDb?(down: Down): void }, _codec?: Codec, isOpen(): boolean,
 *   _db?: Down & { codec?: Codec, db: Down },
 * }} LevelUp
 */
/** @typedef {{ owner: Owner, store?: Store }} Binding */

/** Keys in one batch of `clear`. */
const CLEAR_KEYS = 1000;

/** @type {WeakMap<object, Binding>} */
const bindings = new WeakMap();

/**
 * @param {unknown} database
 * @returns {Owner | undefined} the database's previous replicator, which is closed
 */
function checkDatabase(database) {
  const db = /** @type {LevelUp} */ (Object(database));
  if (typeof db.isOpen !== 'function' || typeof (db._db ?? db.db)?._batch !== 'function') {
    const text = 'db must be a levelup database (level 1 to 6); with a sublevel, pass its parent';
    throw failure('RING_INVALID', text);
  }
  const owner = bindings.get(db)?.owner;
  if (owner && !owner.isClosed)
    throw failure('RING_MISUSE', 'this database already has a replicator: close it first');
  return owner;
}

/**
 * @param {object} database has passed `checkDatabase`
 * @param {Owner} owner
 * @returns {void}
 */
function intercept(database, owner) {
  const db = /** @type {LevelUp} */ (database);
  const binding = bindings.get(db) ?? bind(db, owner);
  binding.owner = owner;
  if (db.isOpen()) onOpen(binding);
}

/** @param {LevelUp} db @param {Owner} owner @returns {Binding} */
function bind(db, owner) {
  /** @type {Binding} */
  const binding = { owner };
  bindings.set(db, binding);
  /** @param {Down} down @param {Codec | undefined} codec */
  const take = (down, codec) =>
    replaceMethods(down, (binding.store = new Store(db, down, codec)), binding);
  if (db._db) take(db._db.codec ? db._db.db : db._db, db._db.codec);
  else followStores(db, (down) => take(down, db._codec));
  db.on('open', () => db.isOpen() && onOpen(binding));
  for (const method of ['get', 'put', 'del', 'batch', 'clear']) keepCodes(db, method, !!db._db);
  return binding;
}

/** @param {Binding} binding */
function onOpen({ owner, store }) {
  if (!store) return;
  store.onOpen();
  owner.onOpen(store);
}

/**
 * Intercepts each new store of levelup 1. That version creates a store at each `open`, and replays
 * the waiting calls before it emits `open`.
 * @param {LevelUp} db
 * @param {(down: Down) => void} take
 */
function followStores(db, take) {
  let current = db.db;
  /** @param {LevelUp['db']} next */
  const set = (next) => {
    current = next;
    const setDb = next.setDb?.bind(next);
    if (setDb) next.setDb = (down) => (take(down), setDb(down));
  };
  if (!current.setDb) take(current);
  set(current);
  Object.defineProperty(db, 'db', { get: () => current, set, enumerable: true });
}

/** @param {Down} down @param {Store} store @param {Binding} binding */
function replaceMethods(down, store, binding) {
  const close = promisify(down._close?.bind(down) ?? process.nextTick);
  down._close = (done) => settle(binding.owner.onClose(close), done);
  down._batch = (operations, _, done) => {
    let changes;
    try {
      changes = operations.map(changeOf);
    } catch (error) {
      return process.nextTick(passCodes(done), error);
    }
    binding.owner.write(changes, passCodes(done));
  };
  down._put = (key, value, options, done) =>
    down._batch([{ type: 'put', key, value }], options, done);
  down._del = (key, options, done) => down._batch([{ type: 'del', key }], options, done);
  down._get = (key, options, done) => {
    const bytes = Buffer.from(bytesOf(key));
    // Copy the key and the options, because the caller may reuse them meanwhile.
    const own = { ...options };
    binding.owner.read((error) =>
      error ? passCodes(done)(error) : store.get(store.keyOf(bytes), own, done),
    );
  };
  down._iterator = (options) => deferredCursor(down, store, { ...options }, binding.owner);
  down._chainedBatch = genericChainedBatch(down);
  if (down._clear) down._clear = (options, done) => settle(clear(down, options), passCodes(done));
}

/** @param {import('./store.js').Operation} operation @returns {Change} */
function changeOf(operation) {
  const { type, key, value } = operation ?? {};
  if (type !== 'put' && type !== 'del')
    throw failure('RING_INVALID', "the type of an operation must be 'put' or 'del'");
  const bytes = copyOf(key);
  if (bytes.length === 0) throw failure('RING_INVALID', 'a key must not be empty');
  return { key: bytes, value: type === 'put' ? copyOf(value) : undefined };
}

/** A copy, because the caller may reuse its buffer. @param {unknown} data */
function copyOf(data) {
  if (data instanceof Uint8Array) return Buffer.from(data);
  if (typeof data === 'object' && data !== null)
    throw failure('RING_INVALID', 'an object cannot be replicated: set an encoding such as json');
  return Buffer.from(String(data ?? ''));
}

/**
 * Returns the `_chainedBatch` of the store's base class, which writes through `_batch`. leveldown's
 * own version would bypass replication.
 * @param {Down} down
 */
function genericChainedBatch(down) {
  let method = down._chainedBatch;
  for (let base = down; base?._chainedBatch; base = Object.getPrototypeOf(base))
    method = base._chainedBatch;
  return method;
}

/** @param {Down} down @param {object} range */
async function clear(down, range) {
  const options = { ...range, keys: true, values: false, keyAsBuffer: true };
  for await (const chunk of chunks(read(down._iterator(options)), CLEAR_KEYS, Infinity)) {
    const deletes = chunk.map(({ key }) => ({ type: 'del', key }));
    await promisify(down._batch)(deletes, {});
  }
}

/**
 * A cursor that takes its snapshot only once the store has every acknowledged write.
 * @param {Down} down
 * @param {Store} store
 * @param {object} options
 * @param {Owner} owner
 * @returns {Cursor & { db: Down }}
 */
function deferredCursor(down, store, options, owner) {
  /** @type {Cursor | undefined} */
  let cursor;
  /** @type {Error | undefined} */
  let error;
  /** @type {(() => void)[]} */
  const waiting = [];
  /** @param {() => void} step */
  const later = (step) => void (cursor || error ? step() : waiting.push(step));
  /** @param {() => void} step a step whose error the next read reports */
  const guarded = (step) => {
    try {
      if (!error) step();
    } catch (thrown) {
      error = toError(thrown);
    }
  };
  owner.read((failed) => {
    error = failed ?? undefined;
    guarded(() => (cursor = store.iterator(options)));
    for (const step of waiting.splice(0)) step();
  });
  return {
    db: down,
    next: (done) => later(() => (error ? process.nextTick(done, error) : cursor?.next(done))),
    end: (done) => later(() => (cursor ? cursor.end(done) : process.nextTick(done))),
    seek(target) {
      const seek = () => /** @type {Required<Cursor>} */ (cursor).seek(target);
      if (cursor) seek();
      else later(() => guarded(seek));
    },
  };
}

module.exports = { checkDatabase, intercept };
