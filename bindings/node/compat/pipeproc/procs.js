// @ts-check
'use strict';
// One client's calls on procs.

const { failure } = require('../shared/callbacks.js');
const { INTEGER_MAX, codeOf, invalid, isClaimEnded, positive } = require('./errors.js');
const { BOUND, checkTopic, decodeLog, oneOrMany } = require('./logs.js');
const { acknowledge, forget, heldOf, readAcked } = require('./store.js');

/** @typedef {import('../../index.js').Claim} Claim */
/** @typedef {import('../../index.js').ProcInfo} ProcInfo */
/** @typedef {import('./index.js').Proc} ProcState */
/** @typedef {import('./index.js').ProcOptions} ProcOptions */
/** @typedef {import('./logs.js').EncodedLog} EncodedLog */
/** @typedef {import('./store.js').Held} Held */
/**
 * One client's state of a proc.
 *
 * `own` is the client's last claim, until the client ends it. `own` stays set after a timeout, so
 * that a late ack fails instead of ending another client's claim.
 *
 * `done` is the claim that the client acked last, and is cleared by the next claim. `done` keeps a
 * repeated ack from ending another client's claim.
 * @typedef {import('./store.js').Reader & { own?: Held, done?: Held, turn?: number }} Entry
 */

const RECLAIM_TIMEOUT_MIN = 100;

class Procs {
  #node;
  /** The procs that this client has created or claimed from. @type {Map<string, Entry>} */
  #entries = new Map();
  #turns = 0;

  /** @param {import('../../index.js').RingNode} node */
  constructor(node) {
    this.#node = node;
  }

  /** @param {string} name */
  knows(name) {
    return this.#entries.has(name);
  }

  /**
   * Registers a live proc (a subscription that ends with its client) under a name.
   * @param {string} name
   * @param {import('../../index.js').Proc} proc
   * @returns {Entry}
   */
  addLive(name, proc) {
    const entry = { proc, isLive: true };
    this.#entries.set(name, entry);
    return entry;
  }

  /**
   * @param {string} topic
   * @param {string} name
   * @returns {Promise<boolean>} whether the proc exists; rejects if it has another topic
   */
  async exists(topic, name) {
    const found = await this.#node.findProc(storedName(name)).catch((error) => {
      if (codeOf(error) !== 'RING_NO_PROC') throw error;
    });
    if (found && found.topic !== topic) throw failure('RING_NAME_TAKEN', 'proc_name_not_unique');
    return found !== undefined;
  }

  /**
   * Creates a proc. An existing proc keeps its options.
   * @param {string} topic
   * @param {ProcOptions} options
   * @returns {Promise<Entry>}
   */
  async ensure(topic, options) {
    const [source, name] = [this.#node.topic(checkTopic(topic)), storedName(options.name)];
    if (!(await this.exists(topic, options.name))) {
      const native = nativeOptions(options);
      await source.proc(name, native).create().catch((error) => {
        if (codeOf(error) !== 'RING_COLLECTED') throw error;
        // PipeProc skips the logs that were removed after the offset.
        return source.proc(name, { ...native, offset: '>' }).create();
      });
    }
    const known = this.#entries.get(options.name);
    const entry = known?.proc.topic === topic ? known : { proc: source.existingProc(name) };
    this.#entries.set(options.name, entry);
    return entry;
  }

  /**
   * @param {string} topic
   * @param {ProcOptions} options
   */
  async claim(topic, options) {
    const count = positive('count', options.count, 1);
    let entry = this.#entries.get(options.name);
    if (!entry || entry.proc.topic !== topic) entry = await this.ensure(topic, options);
    let claim;
    try {
      claim = await entry.proc.claim({ count });
    } catch (error) {
      if (codeOf(error) !== 'RING_NO_PROC') throw error;
      // Another client has destroyed the proc.
      entry = await this.ensure(topic, options);
      claim = await entry.proc.claim({ count });
    }
    return claim && this.take(entry, claim);
  }

  /**
   * Records a claim as this client's own, and returns its logs.
   * @param {Entry} entry
   * @param {Claim} claim
   */
  take(entry, claim) {
    entry.own = heldOf(claim.token, claim.logs);
    entry.done = undefined;
    entry.turn = ++this.#turns;
    return oneOrMany(claim.logs.map(decodeLog));
  }

  /**
   * Claims from the least recently used proc that has logs. `node.available` cannot be used,
   * because it does not support a separate `count` for each proc.
   * @param {(ProcOptions & { topic: string })[]} list
   */
  async available(list) {
    for (const options of list)
      if (!this.knows(options.name)) await this.ensure(options.topic, options);
    const turnOf = (/** @type {ProcOptions} */ { name }) => this.#entries.get(name)?.turn ?? 0;
    for (const options of list.toSorted((a, b) => turnOf(a) - turnOf(b))) {
      const log = await this.claim(options.topic, options).catch((error) => {
        if (codeOf(error) !== 'RING_DISABLED') throw error;
      });
      if (log) return { procName: options.name, log };
    }
    return undefined;
  }

  /** @param {string} name */
  async ack(name) {
    const entry = this.#owned(name) ?? (await this.#find(name));
    if (entry.done) return entry.done.range;
    const held = entry.own ?? (await this.#openClaim(await entry.proc.inspect()));
    if (!held) {
      const { lastAckedRange } = await this.#describe(name, entry);
      if (lastAckedRange) return lastAckedRange;
      throw failure('RING_NO_CLAIM', 'invalid_ack');
    }
    try {
      await acknowledge(this.#node, entry, held, []);
    } catch (error) {
      if (codeOf(error) !== 'RING_ACKED') throw explainEnded(error, 'invalid_ack');
    }
    if (release(entry, held)) entry.done = held;
    return held.range;
  }

  /**
   * @param {string} name
   * @param {EncodedLog[]} logs
   */
  async ackCommit(name, logs) {
    const entry = this.#owned(name) ?? (await this.#find(name));
    if (entry.done) throw failure('RING_ACKED', 'invalid_ack_or_commit');
    const held = entry.own ?? (await this.#openClaim(await entry.proc.inspect()));
    if (!held) throw failure('RING_NO_CLAIM', 'invalid_ack_or_commit');
    const ids = await acknowledge(this.#node, entry, held, logs).catch((error) => {
      throw explainEnded(error, 'invalid_ack_or_commit');
    });
    if (release(entry, held)) entry.done = held;
    return { ackedLogId: held.range, id: oneOrMany(ids) };
  }

  /** @param {string} name */
  async reclaim(name) {
    const entry = this.#owned(name) ?? (await this.#find(name));
    const { own } = entry;
    const info = await entry.proc.inspect();
    if (info.disabled) throw failure('RING_DISABLED', 'proc_is_disabled');
    const token = own?.token ?? info.token;
    if (token === undefined) throw failure('RING_NO_CLAIM', 'nothing_to_reclaim');
    const [last] = await this.#acked(entry, info);
    await this.#node.reclaim(token).catch((error) => {
      throw explainEnded(error, 'nothing_to_reclaim');
    });
    release(entry, own);
    return last;
  }

  /** @param {string} name */
  async inspect(name) {
    return this.#describe(name, await this.#find(name));
  }

  /**
   * @param {string} name
   * @param {boolean} disabled
   */
  async setDisabled(name, disabled) {
    const entry = await this.#find(name);
    if ((await entry.proc.inspect()).disabled === disabled)
      throw failure('RING_CONFLICT', disabled ? 'proc_already_disabled' : 'proc_already_active');
    await (disabled ? entry.proc.disable() : entry.proc.resume());
    return this.#describe(name, entry);
  }

  /** @param {string} name */
  async destroy(name) {
    const entry = await this.#find(name);
    const state = await this.#describe(name, entry);
    // Delete the stored state first. Otherwise a crash could leave a stored handler behind, and a
    // later proc of this name would inherit it.
    if (!entry.isLive) await forget(this.#node, entry.proc.name);
    await entry.proc.destroy();
    this.#entries.delete(name);
    return state;
  }

  /** @param {string} name */
  #owned(name) {
    const entry = this.#entries.get(name);
    return entry?.own && entry;
  }

  /**
   * @param {string} name
   * @returns {Promise<Entry>}
   */
  async #find(name) {
    const known = this.#entries.get(name);
    if (known?.isLive) return known;
    // Another client may have destroyed the proc, and created it on another topic.
    const proc = await this.#node.findProc(storedName(name));
    return known?.proc.topic === proc.topic ? known : { proc };
  }

  /**
   * @param {ProcInfo} info
   * @returns {Promise<Held | undefined>}
   */
  async #openClaim({ topic, token, next, claimed }) {
    if (token === undefined) return undefined;
    const read = (/** @type {number} */ seq) =>
      this.#node.topic(topic).range({ start: `:${seq}`, end: `:${seq}` }).toArray().catch((error) => {
        if (codeOf(error) !== 'RING_COLLECTED') throw error;
        return [];
      });
    const ends = (await Promise.all([read(next), read(next + claimed - 1)])).flat();
    // The logs can be missing only if the claim was acked and its logs were removed after the call
    // to `inspect`.
    return ends.length === 2 ? heldOf(token, ends) : undefined;
  }

  /**
   * @param {Entry} entry
   * @param {ProcInfo} info
   */
  async #acked(entry, info) {
    // If this proc has no ack yet, any stored ranges belong to a destroyed proc of the same name.
    return info.ackedAt === undefined ? ['', ''] : readAcked(this.#node, entry);
  }

  /**
   * @param {string} name
   * @param {Entry} entry
   * @returns {Promise<ProcState>}
   */
  async #describe(name, entry) {
    const info = await entry.proc.inspect();
    const { topic, offset, createdAt, claimedAt = 0, ackedAt = 0, reclaims } = info;
    const [[last, previous], open] = await Promise.all([
      this.#acked(entry, info),
      this.#openClaim(info),
    ]);
    const isLastClaimAcked = !open && reclaims === 0 && claimedAt <= ackedAt;
    return {
      name,
      topic,
      offset,
      status: info.disabled ? 'disabled' : 'active',
      createdAt,
      lastClaimedAt: claimedAt,
      lastAckedAt: ackedAt,
      lastClaimedRange: open?.range ?? last,
      previousClaimedRange: isLastClaimAcked ? previous : last,
      lastAckedRange: last,
      reclaims,
      maxReclaims: info.maxReclaims === INTEGER_MAX ? -1 : info.maxReclaims,
      reclaimTimeout: info.reclaimTimeout ?? -1,
      onMaxReclaimsReached: info.onMaxReclaims === 'continue' ? 'continue' : 'disable',
    };
  }
}

/**
 * The name of a proc in libring, which allows no `@`, no control character and no leading `~`.
 * @param {unknown} name
 * @returns {string}
 */
function storedName(name) {
  if (typeof name !== 'string' || name === '') throw failure('RING_NO_PROC', 'invalid_proc');
  return name
    .toWellFormed()
    .replace(/^~|[%@\p{Cc}]/gu, (sign) => `%${Buffer.from(sign).toString('hex')}`);
}

/**
 * @param {Omit<ProcOptions, 'name'>} options
 * @returns {import('../../index.js').ProcOptions}
 */
function nativeOptions({ offset, maxReclaims, reclaimTimeout, onMaxReclaimsReached }) {
  const start = String(offset || '>');
  if (start !== '>' && start !== '$>' && !BOUND.test(start)) throw invalid('invalid_range_offset');
  const timeout =
    reclaimTimeout === -1 ? Infinity : positive('reclaimTimeout', reclaimTimeout, 10_000);
  return {
    offset: start,
    maxReclaims: maxReclaims === -1 ? INTEGER_MAX : positive('maxReclaims', maxReclaims, 10),
    reclaimTimeout: Math.max(timeout, RECLAIM_TIMEOUT_MIN),
    onMaxReclaims: onMaxReclaimsReached === 'continue' ? 'continue' : 'disable',
  };
}

/**
 * Clears `entry.own` if it is still the ended claim. A live proc may receive its next claim before
 * the call that ended the previous claim has returned.
 * @param {Entry} entry
 * @param {Held | undefined} ended
 * @returns {boolean} whether it was this client's last claim
 */
function release(entry, ended) {
  if (entry.own !== ended) return false;
  entry.own = undefined;
  return true;
}

/**
 * @param {unknown} error
 * @param {string} message the message to use if the claim has ended
 */
function explainEnded(error, message) {
  return isClaimEnded(error) ? failure(codeOf(error), message, error) : error;
}

exports.Procs = Procs;
exports.storedName = storedName;
