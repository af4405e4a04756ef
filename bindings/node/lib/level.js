// @ts-check
'use strict';
// A partition as an abstract-level database.
//
// abstract-level is not a dependency: few users need it, and a database must use the same copy of
// that package as the modules that wrap it. The application's copy is therefore loaded.

const { RingError } = require('./error.js');
const { requirePeer } = require('./peer.js');

/** @typedef {import('./partition.js').Partition} Partition */
/** @typedef {import('./pages.js').Item} Item */
/** @typedef {string | Uint8Array} Bytes */
/**
 * A range of keys. `from` is inclusive and `to` exclusive. Without `to` there is no upper bound.
 * @typedef {{ from: Buffer, to?: Buffer }} Range
 */

/** The number of entries that an iterator keeps for seeking. */
const KEPT = 1000;
const FIRST = Buffer.alloc(1);
/** The number of keys that `clear` deletes per batch. */
const CLEARED = 1000;

/** Maps libring's error codes to those of abstract-level. @type {{ [code: string]: string }} */
const CODES = {
  RING_CLOSED: 'LEVEL_DATABASE_NOT_OPEN',
  RING_CANCELLED: 'LEVEL_ABORTED',
  RING_INTERRUPTED: 'LEVEL_CONNECTION_LOST',
  RING_TIMEOUT: 'LEVEL_CONNECTION_LOST',
  RING_OUTCOME_UNKNOWN: 'LEVEL_CONNECTION_LOST',
};

/**
 * Converts an error to abstract-level's form, with the library's error as its cause.
 * @param {unknown} error
 * @returns {unknown}
 */
function toLevel(error) {
  const code = error instanceof RingError ? CODES[error.code] : undefined;
  if (!code) return error;
  const { message, name } = /** @type {RingError} */ (error);
  return Object.assign(new Error(message, { cause: error }), {
    code,
    name: name === 'AbortError' ? name : 'Error',
  });
}

/**
 * Returns the smallest key greater than this one.
 * @param {Bytes} key
 * @returns {Buffer}
 */
function behind(key) {
  return Buffer.concat([Buffer.from(key), Buffer.alloc(1)]);
}

/**
 * Converts the range options of abstract-level.
 * @param {{ lt?: Bytes, lte?: Bytes, gt?: Bytes, gte?: Bytes }} options
 * @returns {Range}
 */
function rangeOf({ gte, gt, lte, lt }) {
  const from =
    gte !== undefined ? Buffer.from(gte) : gt !== undefined ? behind(gt) : Buffer.alloc(0);
  const to = lte !== undefined ? behind(lte) : lt !== undefined ? Buffer.from(lt) : undefined;
  return { from, to };
}

/**
 * Converts a range to scan options. A scan rejects a limit of 0, and takes an empty end as the end
 * of the partition.
 * @param {Range} range
 * @param {number | undefined} limit
 */
function toScan({ from, to }, limit) {
  const isEmpty = limit === 0 || (to !== undefined && Buffer.compare(from, to) >= 0);
  return isEmpty ? { from: FIRST, to: FIRST } : { from, to, limit };
}

/**
 * @param {Range} range
 * @param {Buffer} key
 * @returns {boolean}
 */
function holds({ from, to }, key) {
  return Buffer.compare(key, from) >= 0 && (to === undefined || Buffer.compare(key, to) < 0);
}

/**
 * Converts a key or a value to the format that abstract-level requested.
 * @param {Buffer} bytes
 * @param {string} format
 */
function toFormat(bytes, format) {
  return format === 'utf8' ? bytes.toString() : bytes;
}

/** Defines the classes, which extend the application's copy of abstract-level. */
function define() {
  const { AbstractLevel, AbstractIterator } = requirePeer('abstract-level', 'partition.level()');

  /** Reads a snapshot of the partition as of the iterator's creation. */
  class Iterator extends AbstractIterator {
    #partition;
    #options;
    /** The range that the options allow, and the range being scanned, which a seek narrows. */
    #range;
    #scanned;
    /** @type {import('./pages.js').Scan | undefined} */
    #scan = undefined;
    /** The most recent entries of the scan. `#at` is the index of the next one. @type {Item[]} */
    #kept = [];
    #at = 0;
    /** Whether `#kept` still starts with the scan's first entry. */
    #isWhole = true;

    /**
     * @param {Database} db
     * @param {Partition} partition
     * @param {any} options
     */
    constructor(db, partition, options) {
      super(db, options);
      this.#partition = partition;
      this.#options = options;
      this.#range = this.#scanned = rangeOf(options);
      // The scan starts in a microtask, so an immediate seek only changes its range. Writes wait
      // until the snapshot is fixed.
      db.holdWrites(Promise.resolve().then(() => this.#begin().begun()));
    }

    /** Starts the scan if needed, and returns it. */
    #begin() {
      if (!this.#scan) {
        const { reverse, limit, signal } = this.#options;
        const left = limit < 0 ? undefined : limit - this.count;
        this.#scan = this.#partition.scan({ ...toScan(this.#scanned, left), reverse, signal });
        this.#scan.begin();
      }
      return this.#scan;
    }

    /** Takes the entries that the scan has buffered. */
    #take() {
      if (this.#scan) this.#kept.push(...this.#scan.take());
      if (this.#at <= KEPT) return;
      this.#kept = this.#kept.slice(this.#at);
      this.#at = 0;
      this.#isWhole = false;
    }

    /** @param {Item} item @returns {[any, any]} */
    #entry({ key, value }) {
      const { keys, values, keyEncoding, valueEncoding } = this.#options;
      return [
        keys ? toFormat(key, keyEncoding) : undefined,
        values ? toFormat(value, valueEncoding) : undefined,
      ];
    }

    /** @returns {Promise<any>} */
    async _next() {
      return (await this._nextv(1))[0];
    }

    /** @param {number} size @returns {Promise<any[]>} */
    async _nextv(size) {
      const scan = this.#begin();
      this.#take();
      if (this.#at === this.#kept.length) {
        try {
          const { value } = await scan.next();
          if (!value) return [];
          this.#kept.push(value);
        } catch (error) {
          throw toLevel(error);
        }
        this.#take();
      }
      const items = this.#kept.slice(this.#at, this.#at + size);
      this.#at += items.length;
      return items.map((item) => this.#entry(item));
    }

    /**
     * Seeks within the snapshot if the target is among the entries already read. Otherwise starts a
     * new scan of the partition's current state.
     * @param {Bytes} target
     */
    _seek(target) {
      const key = Buffer.from(target);
      const reverse = this.#options.reverse;
      this.#take();
      const place = this.#kept.findIndex(
        (item) => Buffer.compare(item.key, key) * (reverse ? -1 : 1) >= 0,
      );
      // If the target lies beyond all buffered entries, the result is known only if the scan ran to
      // its end.
      const isRead = place >= 0 || (this.#options.limit < 0 && this.#scan?.isOver);
      if (this.#scan && isRead && (place > 0 || this.#isWhole) && holds(this.#scanned, key)) {
        this.#at = place < 0 ? this.#kept.length : place;
        return;
      }
      this.#scan?.return();
      this.#scan = undefined;
      this.#kept = [];
      this.#at = 0;
      this.#isWhole = true;
      const { from, to } = this.#range;
      if (!holds(this.#range, key)) this.#scanned = { from, to: from };
      else this.#scanned = reverse ? { from, to: behind(key) } : { from: key, to };
    }

    async _close() {
      this.#scan?.return();
    }
  }

  class Database extends AbstractLevel {
    #partition;
    /** The number of iterators that have no snapshot yet. Until it is 0, writes wait in `#held`. */
    #young = 0;
    /** @type {(() => void)[]} */
    #held = [];
    /** Operations in flight. @type {Set<Promise<unknown>>} */
    #pending = new Set();

    /**
     * @param {Partition} partition
     * @param {any} options
     */
    constructor(partition, options) {
      const encodings = { buffer: true, utf8: true };
      super(
        { encodings, has: true, implicitSnapshots: true, signals: { iterators: true } },
        options,
      );
      this.#partition = partition;
    }

    get type() {
      return 'libring';
    }

    /** @param {Promise<unknown>} begun */
    holdWrites(begun) {
      this.#young++;
      const release = () => {
        if (--this.#young === 0) for (const write of this.#held.splice(0)) write();
      };
      begun.then(release, release);
    }

    /**
     * @template T
     * @param {() => Promise<T>} run
     * @returns {Promise<T>}
     */
    async #run(run) {
      const running = run();
      this.#pending.add(running);
      try {
        return await running;
      } catch (error) {
        throw toLevel(error);
      } finally {
        this.#pending.delete(running);
      }
    }

    /**
     * @param {() => Promise<unknown>} write
     * @returns {Promise<void>}
     */
    async #write(write) {
      const held = () => new Promise((resolve) => this.#held.push(() => resolve(write())));
      await this.#run(this.#young === 0 ? write : held);
    }

    /** @param {Bytes} key @param {{ valueEncoding: string }} options */
    async _get(key, { valueEncoding }) {
      const found = await this.#run(() => this.#partition.get(key));
      return found && toFormat(found.value, valueEncoding);
    }

    /** @param {Bytes[]} keys @param {{ valueEncoding: string }} options */
    _getMany(keys, options) {
      return Promise.all(keys.map((key) => this._get(key, options)));
    }

    /** @param {Bytes} key */
    async _has(key) {
      return (await this.#run(() => this.#partition.get(key))) !== undefined;
    }

    /** @param {Bytes[]} keys */
    _hasMany(keys) {
      return Promise.all(keys.map((key) => this._has(key)));
    }

    /** @param {Bytes} key @param {Bytes} value */
    _put(key, value) {
      return this.#write(() => this.#partition.put(key, value));
    }

    /** @param {Bytes} key */
    _del(key) {
      return this.#write(() => this.#partition.delete(key));
    }

    /** Applies the operations atomically. @param {any[]} operations */
    _batch(operations) {
      const changes = operations.map(({ type, key, value }) => ({
        type: type === 'del' ? 'delete' : type,
        key,
        value,
      }));
      return this.#write(() => this.#partition.batch(changes));
    }

    /** @param {any} options */
    _clear(options) {
      const { reverse, limit } = options;
      return this.#write(async () => {
        const range = toScan(rangeOf(options), limit < 0 ? undefined : limit);
        const scan = this.#partition.scan({ ...range, reverse });
        /** @type {import('./partition.js').Change[]} */
        let changes = [];
        for await (const { key } of scan) {
          changes.push({ type: 'delete', key });
          if (changes.length === CLEARED) await this.#partition.batch(changes.splice(0));
        }
        if (changes.length > 0) await this.#partition.batch(changes);
      });
    }

    /** @param {any} options @returns {any} */
    _iterator(options) {
      return new Iterator(this, this.#partition, options);
    }

    /** Waits only for this database's operations. Other users of the partition are unaffected. */
    async _close() {
      await Promise.allSettled(this.#pending);
    }
  }
  return Database;
}

/** @type {ReturnType<typeof define> | undefined} */
let Database;

/**
 * @param {Partition} partition
 * @param {object} [options]
 */
function open(partition, options) {
  Database ??= define();
  return new Database(partition, options);
}

exports.open = open;
