// @ts-check
'use strict';
// A server's connection to the topic, which all of its namespaces share.
//
// A client recovers from the offset of the last message that it has received. That skips or
// repeats messages, unless it received them in the order of the topic. So with state recovery,
// a server delivers even its own messages only when its tail reaches them.

const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { warn } = require('../../lib/warn.js');
const { decode, encode } = require('./codec.js');
const { Outbox, RETRY_DELAY } = require('./outbox.js');
const { Roster } = require('./roster.js');

/** The longest time that a server's own message waits for its offset. */
const OFFSET_TIMEOUT = 1000;
/** The longest time that closing waits for commits. */
const CLOSE_TIMEOUT = 5000;

/** @typedef {import('../socket.io.js').RingAdapterOptions} Options */
/** @typedef {{ [Name in keyof Options]-?: NonNullable<Options[Name]> }} Settings */
/**
 * The body of a record. One with neither `message` nor `gap` only marks a position.
 * @typedef {object} Envelope
 * @property {string} server the id of the sender
 * @property {number} [number] its key among the sender's waiting records
 * @property {any} [message] a message or a response of Socket.IO
 * @property {true} [gap] the sender has lost messages here
 */
/**
 * The adapter of a namespace.
 * @typedef {object} Receiver
 * @property {(message: any, offset: string) => void} onMessage
 * @property {(uid: string) => void} onEcho
 * @property {() => void} onGap
 */
/** @typedef {(message: any, offset: string | null) => void} Deliver */

class Channel {
  /** The `seq` of the last record that the tail has yielded. */
  position = -1;
  /**
   * The `seq` that the records have reached which this server delivered without their offsets.
   * Infinity until the tail has yielded them.
   */
  deliveredUpTo = -1;
  /** The `Date.now()` of the first and the last record since the tail was last silent. */
  reception = { first: 0, last: 0 };
  /** The start of each warning. */
  name;
  roster;
  #id = randomUUID();
  #source;
  #settings;
  #outbox;
  #stopped = new AbortController();
  /** @type {Map<string, Receiver>} */
  #receivers = new Map();
  /**
   * The records that wait for their offsets, with the numbers from `#first` on. The outbox bounds
   * how many of them are not committed.
   * @type {Map<number, { body: Buffer, deadline: number, deliver: Deliver }>}
   */
  #waiting = new Map();
  #first = 0;
  /** The number of the last record that was delivered without its offset. */
  #lastEarly = -1;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  /** The writes of sessions in flight, by key. @type {Map<string, Promise<void>>} */
  #writes = new Map();
  /** @type {Promise<void> | undefined} */
  #closed;

  /** @param {import('../source.js').Source} source @param {Settings} settings */
  constructor(source, settings) {
    this.name = `Socket.IO adapter "${settings.streamName}"`;
    this.roster = new Roster(settings.heartbeatTimeout);
    this.#source = source;
    this.#settings = settings;
    this.#outbox = new Outbox(() => this.#topic(), this.name, this.#id, this.#stopped.signal);
    this.#follow();
  }

  /** @param {string} namespace @param {Receiver} receiver */
  attach(namespace, receiver) {
    this.#receivers.set(namespace, receiver);
  }

  /** Closes the channel with its last namespace. @param {string} namespace */
  async detach(namespace) {
    this.#receivers.delete(namespace);
    if (this.#receivers.size === 0) await (this.#closed ??= this.#close());
  }

  /**
   * Sends a message to the other servers. Throws if it cannot be encoded.
   * @param {object} message
   * @param {boolean} isEssential whether its loss is a gap for clients
   */
  send(message, isEssential) {
    this.#add(encode({ server: this.#id, message }), isEssential);
  }

  /**
   * Sends a message, and calls `deliver` with a copy when the tail reaches it. After 1 s, the
   * offset is null instead. The calls of `deliver` are in the order of the messages.
   * @param {object | undefined} message
   * @param {Deliver} deliver
   */
  sendAndDeliver(message, deliver) {
    const number = this.#first + this.#waiting.size;
    const body = encode({ server: this.#id, number, message });
    this.#waiting.set(number, { body, deadline: performance.now() + OFFSET_TIMEOUT, deliver });
    if (!this.#add(body, message !== undefined)) this.#deliverBefore(number + 1);
    else this.#timer ??= setTimeout(() => this.#onOffsetTimeout(), OFFSET_TIMEOUT);
  }

  /**
   * Yields the records after `from`, up to and including `to`. Fails if there is a gap.
   * @param {number} from
   * @param {number} to
   * @returns {AsyncGenerator<{ message: any, offset: string, bytes: number }>}
   */
  async *replay(from, to) {
    const topic = await this.#topic();
    let last = from;
    const { signal } = this.#stopped;
    for await (const record of topic.range({ start: `:${from + 1}`, end: `:${to}`, signal })) {
      const { gap, message } = this.#envelopeOf(record) ?? {};
      if (gap || record.seq !== last + 1) break;
      last = record.seq;
      if (message) yield { message, offset: record.id, bytes: record.body.length };
    }
    if (last !== to) throw new GapError();
  }

  /** Returns the id of a record, unless the topic lacks that record. @param {number} seq */
  async idOf(seq) {
    const bounds = { start: `:${seq}`, end: `:${seq}`, signal: this.#stopped.signal };
    const [record] = await (await this.#topic()).range(bounds).toArray();
    return record?.id;
  }

  /** @param {string} key @param {object} session @param {number} ttl */
  saveSession(key, session, ttl) {
    const save = async () => {
      const value = encode(session);
      const partition = await this.#partition();
      await partition.put(this.#settings.sessionKeyPrefix + key, value, { ttl });
    };
    const write = save()
      .catch((error) => warn(`${this.name}: cannot save a session: ${error.message}`))
      .finally(() => this.#writes.get(key) === write && this.#writes.delete(key));
    this.#writes.set(key, write);
  }

  /** Removes a session, and returns it to only one caller. @param {string} key */
  async takeSession(key) {
    await this.#writes.get(key);
    const partition = await this.#partition();
    const found = await partition.get(this.#settings.sessionKeyPrefix + key);
    const isTaken = found && (await partition.delete(this.#settings.sessionKeyPrefix + key));
    return isTaken ? decode(found.value) : undefined;
  }

  /** @param {Buffer} body @param {boolean} isEssential */
  #add(body, isEssential) {
    return !this.#stopped.signal.aborted && this.#outbox.add({ body, isEssential });
  }

  /** Follows the topic until the channel or the node is closed. Never rejects. */
  async #follow() {
    const { signal } = this.#stopped;
    const created = performance.now();
    /** @type {string | undefined} */
    let offset;
    /** @type {import('../../index.js').RingNode | undefined} */
    let followed;
    let hasGap = false;
    let hasRoster = false;
    let isFailing = false;
    while (!signal.aborted) {
      try {
        const node = await this.#source.node();
        if (followed && node !== followed) {
          warn(`${this.name}: the cluster was recreated or restored, so clients reconnect`);
          hasGap = true;
          offset = undefined;
        }
        followed = node;
        const topic = node.topic(this.#settings.streamName);
        if (offset === undefined) {
          offset = await this.#prepare(topic, hasGap ? performance.now() : created);
          if (hasGap) this.#onGap();
        }
        if (!hasRoster) await this.#readPast(topic, offset);
        hasRoster = true;
        for await (const record of topic.tail({ offset, signal })) {
          isFailing = false;
          offset = record.id;
          this.#onRecord(record);
        }
        if (!this.#source.hasRetired(node)) return;
      } catch (thrown) {
        if (signal.aborted) return;
        const { code, message } = /** @type {Error & { code?: string }} */ (thrown);
        if (code === 'RING_COLLECTED' || code === 'RING_DELETED') {
          warn(`${this.name}: messages were missed, so clients reconnect: ${message}`);
          hasGap = true;
          offset = undefined;
          continue;
        }
        if (!isFailing) warn(`${this.name}: cannot receive, and will retry: ${message}`);
        isFailing = true;
        await sleep(RETRY_DELAY, undefined, { ref: false, signal }).catch(() => {});
      }
    }
  }

  /**
   * Creates the topic, sets its retention, and returns the offset for a past time. Clients connect
   * while the node opens, so the tail must start in the past. It may start late by the time that a
   * commit takes to reach the leader, but never early: an older `disconnectSockets` would
   * disconnect the new clients.
   * @param {import('../../index.js').Topic} topic
   * @param {number} since a value of `performance.now`
   */
  async #prepare(topic, since) {
    const { signal } = this.#stopped;
    const marker = encode({ server: this.#id });
    const first = await topic.commit(marker, { signal });
    await topic.retain({ count: this.#settings.maxLen, bytes: this.#settings.maxBytes, signal });
    // The first commit may have waited for a leader, so a second one reads the topic's clock.
    const elapsed = Math.floor(performance.now() - since);
    const start = Number.parseInt(await topic.commit(marker, { signal })) - elapsed;
    return start < Number.parseInt(first) ? String(start) : first;
  }

  /**
   * Fills the roster from the records before the tail, among which each running adapter has one.
   * @param {import('../../index.js').Topic} topic
   * @param {string} end the offset of the tail
   */
  async #readPast(topic, end) {
    const start = String(Math.max(0, Number.parseInt(end) - this.#settings.heartbeatTimeout));
    const own = [];
    try {
      for await (const record of topic.range({ start, end, signal: this.#stopped.signal })) {
        const { server, message } = this.#envelopeOf(record) ?? {};
        if (message && server === this.#id) own.push(message);
        else if (message) this.roster.note(message, true);
      }
    } catch (error) {
      // The loss of these records is no gap for the clients, and the tail reports any other.
      if (Object(error).code !== 'RING_COLLECTED') throw error;
    }
    for (const message of own) this.#onEcho(message);
  }

  /** @param {import('../../index.js').Log} record */
  #onRecord(record) {
    this.#noteReception();
    const { server, number, message, gap } = this.#envelopeOf(record) ?? {};
    if (server !== this.#id) {
      if (gap) {
        warn(`${this.name}: another server has lost messages, so this server's clients reconnect`);
        this.#onGap();
      }
      if (message) this.roster.note(message, false);
      const receiver = this.#receivers.get(message?.nsp);
      if (receiver) this.#guard(() => receiver.onMessage(message, record.id));
    } else if (number !== undefined) {
      this.#deliverBefore(number);
      if (this.deliveredUpTo === Infinity && number >= this.#lastEarly)
        this.deliveredUpTo = record.seq;
      if (number === this.#first) this.#deliverFirst(record.id, message);
    }
    if (server === this.#id && message) this.#onEcho(message);
    // Only now, because a session that a listener has saved meanwhile may lack this message.
    this.position = record.seq;
  }

  /** The server's own heartbeats pass through the topic, so a healthy tail is never silent. */
  #noteReception() {
    const { heartbeatInterval, heartbeatTimeout } = this.#settings;
    const now = Date.now();
    const wasSilent = now - this.reception.last > (heartbeatInterval + heartbeatTimeout) / 2;
    if (wasSilent) this.reception.first = now;
    this.reception.last = now;
    this.roster.prune(this.reception);
  }

  /** @param {{ nsp: string, uid: string }} message one of this server */
  #onEcho({ nsp, uid }) {
    this.#guard(() => this.#receivers.get(nsp)?.onEcho(uid));
  }

  #onGap() {
    for (const receiver of this.#receivers.values()) this.#guard(() => receiver.onGap());
  }

  #onOffsetTimeout() {
    const now = performance.now();
    let next;
    while ((next = this.#waiting.get(this.#first)) && next.deadline <= now)
      this.#deliverFirst(null);
    this.#timer = next && setTimeout(() => this.#onOffsetTimeout(), next.deadline - now);
  }

  /** Delivers the waiting records before a number, without offsets. @param {number} number */
  #deliverBefore(number) {
    while (this.#first < number && this.#waiting.size > 0) this.#deliverFirst(null);
  }

  /** @param {string | null} offset @param {any} [message] if it is decoded already */
  #deliverFirst(offset, message) {
    const entry = this.#waiting.get(this.#first);
    if (!entry) return;
    if (offset === null) {
      this.#lastEarly = this.#first;
      this.deliveredUpTo = Infinity;
    }
    this.#waiting.delete(this.#first++);
    this.#guard(() => entry.deliver(message ?? decode(entry.body).message, offset));
  }

  /** Keeps a listener that throws from stopping the delivery. @param {() => void} call */
  #guard(call) {
    try {
      call();
    } catch (error) {
      warn(`${this.name}: a listener has thrown: ${error instanceof Error ? error.stack : error}`);
    }
  }

  /** @param {import('../../index.js').Log} record @returns {Envelope | undefined} */
  #envelopeOf(record) {
    try {
      return decode(record.body);
    } catch {
      warn(`${this.name}: skipping the foreign record ${record.id}; set another \`streamName\``);
      return undefined;
    }
  }

  async #close() {
    /** @type {NodeJS.Timeout | undefined} */
    let timer;
    const expired = new Promise((resolve) => (timer = setTimeout(resolve, CLOSE_TIMEOUT)));
    await Promise.race([Promise.all([this.#outbox.flush(), ...this.#writes.values()]), expired]);
    clearTimeout(timer);
    this.#stopped.abort();
    this.#deliverBefore(Infinity);
    clearTimeout(this.#timer);
    await this.#source.close().catch((error) => warn(`${this.name}: ${error.message}`));
  }

  async #topic() {
    return (await this.#source.node()).topic(this.#settings.streamName);
  }

  async #partition() {
    return (await this.#source.node()).partition(this.#settings.streamName);
  }
}

/** Messages that a client needs are lost or too many, or one of them has ended its session. */
class GapError extends Error {}

exports.Channel = Channel;
exports.GapError = GapError;
