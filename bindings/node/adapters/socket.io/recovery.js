// @ts-check
'use strict';
// Connection state recovery for one namespace. A client gets its missed messages in two parts:
// from the topic, up to a marker that this server commits, and from a backlog of those that the
// server delivers between the marker and the end of the client's middlewares.

const { warn } = require('../../lib/warn.js');
const { numberOf, ttlOf } = require('../lifetime.js');
const { GapError } = require('./channel.js');
const { encode } = require('./codec.js');

/** The bound on each of the two parts. */
const MISSED_BYTES_MAX = 16 << 20;
/** Each attempt to commit a marker takes at most 1 s. */
const MARKER_ATTEMPTS = 5;
const OFFSET = /^\d{1,15}-\d{1,15}$/;
/** Socket.IO's `PacketType.EVENT` and `MessageType.BROADCAST`. */
const EVENT = 2;
const BROADCAST = 3;

/** @typedef {import('socket.io').Socket} Socket */
/** @typedef {import('socket.io-adapter').Session} Session */
/** @typedef {Omit<Session, 'missedPackets'>} SavedSession */
/** @typedef {{ rooms: string[], except: string[], flags?: { volatile?: boolean } }} Target */
/** @typedef {{ packet: any, opts: Target, requestId?: string }} Broadcast */
/**
 * `sent` is the offset of the client's last message before the backlog, and `first` is the `seq` of
 * the offset from which it recovers.
 * @typedef {object} Backlog
 * @property {string[]} rooms
 * @property {unknown[][]} packets
 * @property {number} bytes
 * @property {number} first
 * @property {unknown} [sent]
 */

class Recovery {
  #namespace;
  #channel;
  #ttl;
  /** The offset of the last message that was sent to a socket. @type {WeakMap<Socket, unknown>} */
  #sent = new WeakMap();
  /** The `seq` of the first offset that a socket has had. @type {WeakMap<Socket, number>} */
  #first = new WeakMap();
  /** The sockets that have missed messages. @type {WeakSet<Socket>} */
  #incomplete = new WeakSet();
  /** The sockets that have received a message without its offset. @type {WeakSet<Socket>} */
  #ahead = new WeakSet();
  /** By the ids of the sockets that are recovering. @type {Map<string, Backlog>} */
  #backlogs = new Map();

  /**
   * @param {import('socket.io').Namespace} namespace
   * @param {import('./channel.js').Channel} channel
   * @param {number} ttl the lifetime of a session
   */
  constructor(namespace, channel, ttl) {
    this.#namespace = namespace;
    this.#channel = channel;
    this.#ttl = ttlOf(numberOf(ttl));
  }

  /**
   * Returns the packet to deliver, and records that it is delivered.
   * @param {Broadcast} broadcast
   * @param {string | null} offset
   * @param {(visit: (socket: Socket) => void) => void} forEachRecipient
   */
  stamp(broadcast, offset, forEachRecipient) {
    if (!isRecoverable(broadcast)) return broadcast.packet;
    // A client takes a final string for the offset. After a null it keeps the previous one.
    const data = [...broadcast.packet.data, offset];
    forEachRecipient((socket) => {
      this.#sent.set(socket, offset);
      if (offset === null) this.#ahead.add(socket);
      else if (!this.#first.has(socket)) this.#first.set(socket, seqOf(offset));
    });
    let bytes;
    for (const backlog of this.#backlogs.values()) {
      if (!reaches(broadcast.opts, backlog.rooms)) continue;
      backlog.bytes += bytes ??= encode(data).length;
      if (backlog.bytes <= MISSED_BYTES_MAX) backlog.packets.push(data);
    }
    return { ...broadcast.packet, data };
  }

  /** @param {SavedSession} session */
  save(session) {
    const socket = this.#namespace.sockets.get(session.sid);
    if (!socket || this.#incomplete.has(socket)) return;
    const { position, deliveredUpTo } = this.#channel;
    // A recovery from before `earliest` could replay messages from before the session, or repeat
    // one that had no offset.
    const first = this.#first.get(socket) ?? Infinity;
    const earliest = this.#ahead.has(socket) ? Math.max(first, deliveredUpTo) : first;
    if (earliest === Infinity) return;
    const saved = { session, sent: this.#sent.get(socket), position, earliest };
    this.#channel.saveSession(this.#keyOf(session.pid), saved, this.#ttl);
  }

  /**
   * Returns null if the client must start a new session.
   * @param {string} pid
   * @param {string} offset
   * @returns {Promise<Session | null>}
   */
  async restore(pid, offset) {
    if (!OFFSET.test(offset) || !/^[\w-]{1,64}$/.test(pid)) return null;
    const seq = seqOf(offset);
    let saved;
    try {
      saved = await this.#channel.takeSession(this.#keyOf(pid));
      if (!saved) return null;
      // A client that has all that was sent to it needs no older record, however long it was idle.
      const from = offset === saved.sent ? Math.max(saved.position, seq) : seq;
      if (from < (saved.earliest ?? 0)) return null;
      // A client takes the last text of any event for its offset, also of one that has none.
      if (offset !== saved.sent && offset !== (await this.#channel.idOf(seq))) return null;
      const { sid, rooms } = saved.session;
      /** @type {Backlog} */
      const backlog = { rooms, packets: [], bytes: 0, first: seq };
      const missedPackets = await this.#missed(rooms, from, await this.#openBacklog(sid, backlog));
      backlog.sent = missedPackets.at(-1)?.at(-1) ?? offset;
      return { ...saved.session, missedPackets };
    } catch (error) {
      if (saved) this.#backlogs.delete(saved.session.sid);
      if (!(error instanceof GapError) && Object(error).code !== 'RING_COLLECTED')
        warn(`${this.#channel.name}: cannot recover a session: ${error}`);
      return null;
    }
  }

  /**
   * Sends its backlog to a socket that has just connected.
   * @param {Socket} socket
   * @param {(packet: object) => void} send
   */
  onConnect(socket, send) {
    const backlog = this.#backlogs.get(socket.id);
    if (!backlog) return;
    this.#backlogs.delete(socket.id);
    if (backlog.bytes > MISSED_BYTES_MAX) {
      this.#incomplete.add(socket);
      setImmediate(() => socket.conn.close());
      return;
    }
    this.#first.set(socket, backlog.first);
    this.#sent.set(socket, (backlog.packets.at(-1) ?? [backlog.sent]).at(-1));
    if (backlog.packets.some((data) => data.at(-1) === null)) this.#ahead.add(socket);
    for (const data of backlog.packets) send({ type: EVENT, data });
  }

  /** @param {string} id */
  onDisconnect(id) {
    this.#backlogs.delete(id);
  }

  /** Prevents the recovery of all current sessions. */
  onGap() {
    for (const socket of this.#namespace.sockets.values()) this.#incomplete.add(socket);
    for (const backlog of this.#backlogs.values()) backlog.bytes = Infinity;
  }

  /**
   * Commits a marker, and opens the backlog when the tail reaches it. By then this server has
   * passed all that the client has received, and all that it has delivered without an offset.
   * @param {string} sid
   * @param {Backlog} backlog
   * @returns {Promise<number>} the marker's `seq`
   */
  async #openBacklog(sid, backlog) {
    for (let attempt = 0; attempt < MARKER_ATTEMPTS; attempt++) {
      /** @type {string | null} */
      const marker = await new Promise((resolve) => {
        this.#channel.sendAndDeliver(undefined, (_, offset) => {
          if (offset !== null) this.#backlogs.set(sid, backlog);
          resolve(offset);
        });
      });
      if (marker !== null) return seqOf(marker);
    }
    throw new Error('the topic is unavailable');
  }

  /** @param {string[]} rooms @param {number} from @param {number} to */
  async #missed(rooms, from, to) {
    if (from >= to) throw new GapError();
    const packets = [];
    let total = 0;
    for await (const { message, offset, bytes } of this.#channel.replay(from, to)) {
      if (message.nsp !== this.#namespace.name || message.type !== BROADCAST) continue;
      if (!isRecoverable(message.data) || !reaches(message.data.opts, rooms)) continue;
      total += bytes;
      if (total > MISSED_BYTES_MAX) throw new GapError();
      packets.push([...message.data.packet.data, offset]);
    }
    return packets;
  }

  /** @param {string} pid */
  #keyOf(pid) {
    return `${this.#namespace.name}#${pid}`;
  }
}

/** @param {string} offset */
function seqOf(offset) {
  return Number(offset.split('-')[1]);
}

/**
 * Socket.IO recovers no volatile event, and none with an acknowledgement.
 * @param {Broadcast} broadcast
 */
function isRecoverable({ packet, opts, requestId }) {
  const hasAck = packet.id !== undefined || requestId !== undefined;
  return packet.type === EVENT && !hasAck && !opts.flags?.volatile;
}

/** @param {Target} target @param {string[]} rooms those of a socket */
function reaches(target, rooms) {
  const isJoined = (/** @type {string} */ room) => rooms.includes(room);
  if (target.except.some(isJoined)) return false;
  return target.rooms.length === 0 || target.rooms.some(isJoined);
}

exports.Recovery = Recovery;
