// @ts-check
'use strict';
// A store for express-session, with the options of connect-redis. A session is a key that expires.
//
// An extension should change only the key's expiry. The date in the stored cookie would then be
// stale, and a request that saved it would end its session. So the first extension stores a
// *relative* cookie, which has `maxAge` in place of `expires`. A read takes the date from the key.

const check = require('../lib/check.js');
const { requirePeer } = require('../lib/peer.js');
const { clamp, expiriesOf, numberOf, renew } = require('./lifetime.js');
const { Source } = require('./source.js');
const { decodeText, encodeText } = require('./text.js');
const { Unnamed } = require('./unnamed.js');

/** @type {typeof import('express-session')} */
const { Session, Store } = requirePeer('express-session', 'libring/express-session');

/** @typedef {import('express-session').SessionData} SessionData */
/** @typedef {import('../index.js').Partition} Partition */
/** @typedef {import('./express-session.js').RingStoreOptions} Options */
/** @typedef {(error: any, result?: any) => void} Callback */
/** The settings of a cookie, apart from its expiry. @typedef {[number, string]} Settings */
/**
 * A session as it was last read or written.
 * @typedef {object} Known
 * @property {string} id
 * @property {string} [text] its serialized form, unless the write has not succeeded
 * @property {SessionData['cookie']} cookie the cookie in `text`
 * @property {Settings} settings
 * @property {number} [end] the `performance.now()` at which its key expires, if that was read
 */

const OPTIONS = ['prefix', 'ttl', 'disableTouch', 'disableTTL', 'serializer'];
const DEFAULT_TTL_SECONDS = 86_400;
/** A partition is stored in one shard, so the sessions are spread over one for each character. */
const SUFFIXES = [...'0123456789abcdef'];
/** An extension is a write, so a touch waits for this share of the lifetime. */
const TOUCH_SHARE = 0.1;
const DRIFT_MAX = 1000;
/** The number of sessions that `all` reads at once. */
const READS_MAX = 256;
const SECOND_UNNAMED =
  'prefix: two stores without one would share their sessions, and `clear` would empty both; ' +
  "give each its own `prefix`, or to share the sessions, give each the `prefix` 'sess:'";

/** @type {Unnamed<RingStore>} */
const unnamed = new Unnamed();

class RingStore extends Store {
  #source;
  #prefix;
  #ttl;
  #disableTTL;
  #disableTouch;
  #serializer;
  /** The partitions of each node. @type {WeakMap<object, Partition[]>} */
  #handles = new WeakMap();
  /** @type {WeakMap<object, Known>} */
  #known = new WeakMap();

  /**
   * @param {import('./types.js').NodeSource} source
   * @param {Options} [options]
   */
  constructor(source, options) {
    super();
    this.#source = new Source(source);
    const given = check.options(options, OPTIONS);
    const { prefix = 'sess:', ttl = DEFAULT_TTL_SECONDS, serializer = JSON } = given;
    this.#prefix = check.name('prefix', prefix, 254);
    this.#ttl = typeof ttl === 'function' ? ttl : numberOf(ttl);
    if (typeof this.#ttl !== 'function' && !(this.#ttl > 0))
      throw check.wrong('ttl', 'a number of seconds above 0, or a function', ttl);
    this.#disableTTL = check.flag('disableTTL', given.disableTTL ?? false);
    this.#disableTouch = check.flag('disableTouch', given.disableTouch ?? false);
    check.callable('serializer.parse', serializer?.parse);
    check.callable('serializer.stringify', serializer?.stringify);
    this.#serializer = /** @type {NonNullable<Options['serializer']>} */ (serializer);
    if (given.prefix === undefined && unnamed.add(source, this).length > 1)
      throw check.invalid(SECOND_UNNAMED);
  }

  /** @param {string} id @param {Callback} [callback] */
  get(id, callback) {
    return respond(callback, async () => {
      const partition = await this.#partitionOf(id);
      const found = await partition.get(encodeText(id));
      return found ? this.#read(partition, id, found.value) : null;
    });
  }

  /**
   * express-session calls this to copy the result of `get` into a request.
   * @param {import('express').Request} request
   * @param {SessionData} stored
   */
  createSession(request, stored) {
    const known = this.#known.get(stored);
    const session = super.createSession(request, stored);
    if (known) this.#known.set(session, { ...known });
    return session;
  }

  /** @param {string} id @param {SessionData} session @param {Callback} [callback] */
  set(id, session, callback) {
    return respond(callback, async () => {
      const lifetime = this.#lifetimeOf(session);
      // With `resave`, a request that has changed nothing would write its stale copy.
      if (this.#isUnchanged(id, session)) {
        if (lifetime > 0) return this.#extend(id, session);
        // Only this copy's date has passed. Another request may have extended the session.
        if (typeof this.#ttl !== 'function' && !this.#disableTTL) return;
      }

      const key = encodeText(id);
      const text = this.#serializer.stringify(session);
      const known = knownOf(id, session);
      this.#known.set(session, known);
      const partition = await this.#partitionOf(id);
      if (lifetime <= 0) return void (await partition.delete(key));
      await partition.put(key, encodeText(text), await this.#expiry(partition, lifetime));
      known.text = text;
    });
  }

  /** @param {string} id @param {SessionData} session @param {Callback} [callback] */
  touch(id, session, callback) {
    return respond(callback, async () => {
      if (this.#disableTouch || this.#disableTTL) return;
      const lifetime = Math.max(this.#lifetimeOf(session), 0);
      const end = this.#known.get(session)?.end;
      if (end !== undefined && isNear(end - performance.now(), lifetime)) return;
      const stored = await (await this.#partitionOf(id)).ttl(encodeText(id));
      if (stored && !isNear(stored.left, lifetime)) await this.#extend(id, session);
    });
  }

  /** @param {string} id @param {Callback} [callback] */
  destroy(id, callback) {
    const done = respond(callback, async () => {
      await (await this.#partitionOf(id)).delete(encodeText(id));
    });
    // `request.session.destroy()` drops the promise, and a failed logout must be visible.
    if (!callback) done.catch((error) => warnOfFailedDestroy(error));
    return done;
  }

  /** @param {Callback} [callback] */
  clear(callback) {
    return respond(callback, async () => {
      await Promise.all((await this.#partitions()).map((partition) => partition.clear()));
    });
  }

  /** @param {Callback} [callback] */
  length(callback) {
    return respond(callback, async () => {
      const infos = await Promise.all((await this.#partitions()).map((it) => it.info()));
      return infos.reduce((sum, { keys }) => sum + keys, 0);
    });
  }

  /** @param {Callback} [callback] */
  ids(callback) {
    return respond(callback, async () => {
      const ids = [];
      for (const partition of await this.#partitions())
        for await (const { key } of partition.scan()) ids.push(decodeText(key));
      return ids;
    });
  }

  /** @param {Callback} [callback] */
  all(callback) {
    return respond(callback, async () => {
      const sessions = [];
      for (const partition of await this.#partitions()) {
        const items = await partition.scan().toArray();
        for (let at = 0; at < items.length; at += READS_MAX) {
          const reads = items.slice(at, at + READS_MAX).map(async ({ key, value }) => {
            const id = decodeText(key);
            return { ...(await this.#read(partition, id, value)), id };
          });
          sessions.push(...(await Promise.all(reads)));
        }
      }
      return sessions;
    });
  }

  close() {
    return this.#source.close();
  }

  /**
   * Parses a stored session, and gives a relative cookie its date.
   * @param {Partition} partition
   * @param {string} id
   * @param {Buffer} value
   */
  async #read(partition, id, value) {
    const text = decodeText(value);
    const session = await this.#serializer.parse(text);
    if (!session?.cookie) return session;
    /** @type {Known} */
    const known = { ...knownOf(id, session), text };
    this.#known.set(session, known);
    if (!isRelative(session)) return session;

    const { maxAge = 0, ...cookie } = session.cookie;
    const stored = await partition.ttl(encodeText(id));
    if (stored) known.end = performance.now() + stored.left;
    // The key may already have the lifetime of a later write, or be deleted.
    const expires = new Date(Date.now() + Math.min(stored?.left ?? maxAge, maxAge));
    return Object.assign(session, { cookie: { ...cookie, expires: expires.toISOString() } });
  }

  /**
   * Returns a session in the form that an extension stores. The cookie keeps its date if the key
   * has another one, or if a serializer may depend on it.
   * @param {SessionData} session
   * @returns {SessionData}
   */
  #toRelative(session) {
    if (typeof this.#ttl === 'function' || this.#disableTTL || this.#serializer !== JSON)
      return session;
    const { expires, ...cookie } = cookieOf(session);
    if (!expires || !(Number(cookie.originalMaxAge) > 0)) return session;
    return { ...session, cookie: { ...cookie, maxAge: Number(cookie.originalMaxAge) } };
  }

  /**
   * Whether a request's session differs from what it has read or written only by its cookie's date.
   * @param {string} id
   * @param {SessionData} session
   */
  #isUnchanged(id, session) {
    const known = this.#known.get(session);
    if (!(session instanceof Session) || known?.id !== id) return false;
    if (!isSame(known.settings, settingsOf(session))) return false;
    return this.#serializer.stringify({ ...session, cookie: known.cookie }) === known.text;
  }

  /**
   * Gives the stored session the cookie and the lifetime of a request's, and keeps its data.
   * @param {string} id
   * @param {SessionData} session
   */
  async #extend(id, session) {
    const partition = await this.#partitionOf(id);
    const key = encodeText(id);
    const found = await partition.get(key);
    if (!found) return;
    const current = await this.#serializer.parse(decodeText(found.value));
    const known = this.#known.get(session);
    // If another request has changed the cookie, this one has a stale lifetime.
    if (!isSame(settingsOf(current), known?.settings ?? settingsOf(session))) return;
    const extended = { ...current, cookie: session.cookie };
    const next = this.#toRelative(extended);
    const value = encodeText(this.#serializer.stringify(next));
    const settings = settingsOf(next);
    const isSameCookie = hasSameCookie(current, next);
    const expiry = await this.#expiry(partition, this.#lifetimeOf(extended));
    // The revision protects a logout, or another change, that has happened since the get.
    const { revision } = found;
    const { swapped } =
      expiry && isSameCookie
        ? await renew(await this.#source.node(), partition, { key, revision, value }, expiry)
        : await partition.compareAndSet(key, { revision }, value, expiry);
    if (swapped && known) Object.assign(known, { settings, end: undefined });
  }

  /**
   * express-session computes a cookie's date from `maxAge`, so this clock's error cancels out.
   * @param {SessionData} session
   * @returns {number} milliseconds
   */
  #lifetimeOf(session) {
    const expires = session.cookie?.expires;
    if (typeof this.#ttl !== 'function')
      return clamp(expires ? new Date(expires).getTime() - Date.now() : this.#ttl * 1000);
    const seconds = this.#ttl(session);
    if (!Number.isNaN(numberOf(seconds))) return clamp(numberOf(seconds) * 1000);
    throw check.wrong('ttl', 'a function that returns a number of seconds', seconds);
  }

  /** @param {Partition} partition @param {number} lifetime */
  async #expiry(partition, lifetime) {
    if (this.#disableTTL) return undefined;
    const expiryAfter = await expiriesOf(await this.#source.node(), partition);
    return expiryAfter(lifetime);
  }

  /** @param {string} id */
  async #partitionOf(id) {
    const node = await this.#source.node();
    return this.#partitionsOn(node)[node.slot(encodeText(id)) % SUFFIXES.length];
  }

  async #partitions() {
    return this.#partitionsOn(await this.#source.node());
  }

  /** @param {import('../index.js').RingNode} node */
  #partitionsOn(node) {
    let handles = this.#handles.get(node);
    if (!handles) {
      handles = SUFFIXES.map((suffix) => node.partition(this.#prefix + suffix));
      this.#handles.set(node, handles);
    }
    return handles;
  }
}

/** @param {string} id @param {SessionData} session @returns {Known} */
function knownOf(id, session) {
  return { id, cookie: cookieOf(session), settings: settingsOf(session) };
}

/**
 * Returns a plain copy of a cookie, which express-session changes in place.
 * @param {SessionData} session
 * @returns {SessionData['cookie']}
 */
function cookieOf({ cookie }) {
  return Object(cookie).toJSON?.() ?? { ...cookie };
}

/** @param {SessionData} session */
function isRelative({ cookie }) {
  return !cookie?.expires && Number(cookie?.maxAge) > 0 && cookie.maxAge === cookie.originalMaxAge;
}

/** Whether two cookies are the same, and undated. @param {SessionData} a @param {SessionData} b */
function hasSameCookie(a, b) {
  if (a.cookie?.expires || b.cookie?.expires) return false;
  return isRelative(a) === isRelative(b) && isSame(settingsOf(a), settingsOf(b));
}

/** Whether a touch can wait. @param {number} left @param {number} lifetime the new one */
function isNear(left, lifetime) {
  return Math.abs(lifetime - left) < lifetime * TOUCH_SHARE;
}

/** @param {SessionData} session @returns {Settings} */
function settingsOf({ cookie }) {
  const { originalMaxAge, domain, path, secure, httpOnly, sameSite } = cookie ?? {};
  const { partitioned, priority } = Object(cookie);
  const attributes = [domain, path, secure, httpOnly, sameSite, partitioned, priority];
  return [originalMaxAge ?? 0, JSON.stringify(attributes)];
}

/**
 * express-session derives `originalMaxAge` from the clock at each request, so it can drift.
 * @param {Settings} a
 * @param {Settings} b
 */
function isSame([maxAge, attributes], [otherMaxAge, otherAttributes]) {
  const drift = Math.min(DRIFT_MAX, Math.abs(maxAge) * TOUCH_SHARE);
  return Math.abs(maxAge - otherMaxAge) <= drift && attributes === otherAttributes;
}

/**
 * Runs a call, and passes its result to the callback, if there is one. The returned promise never
 * causes an unhandled rejection.
 * @template T
 * @param {Callback | undefined} callback
 * @param {() => Promise<T>} call
 * @returns {Promise<T>}
 */
function respond(callback, call) {
  const result = call().catch((cause) => {
    // To express-session this code means that the session does not exist, which is a logout.
    throw cause?.code === 'ENOENT' ? new Error(cause.message, { cause }) : cause;
  });
  result.then(
    (value) => callback && process.nextTick(callback, null, value),
    (error) => callback && process.nextTick(callback, error),
  );
  return result;
}

/** @param {Error} error */
function warnOfFailedDestroy({ message }) {
  process.emitWarning(`a session may remain after \`destroy\`: ${message}`, 'RingWarning');
}

exports.RingStore = RingStore;
