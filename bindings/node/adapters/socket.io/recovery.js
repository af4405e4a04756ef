// @ts-check
'use strict';
// Connection state recovery for one namespace. A client gets its missed messages in two parts:
// from the topic, up to a marker that this server commits, and from a backlog of those that the
// server delivers between the marker and the end of the client's middlewares.
//
// The client gets what it would have received while connected. So its rooms follow their saved
// changes, and then each `socketsJoin`, `socketsLeave` and `disconnectSockets` that it has missed.

const { warn } = require('../../lib/warn.js');
const { numberOf, ttlOf } = require('../lifetime.js');
const { GapError } = require('./channel.js');
const { encode } = require('./codec.js');
const { Rooms, reaches } = require('./rooms.js');

/** The bound on each of the two parts. */
const MISSED_BYTES_MAX = 16 << 20;
/** Each attempt to commit a marker takes at most 1 s. */
const MARKER_ATTEMPTS = 5;
/** A replay that changes the rooms needs another marker. */
const REPLAYS_MAX = 5;
const OFFSET = /^\d{1,15}-\d{1,15}$/;
/** Socket.IO's `PacketType.EVENT`, and its values of `MessageType`. */
const EVENT = 2;
const BROADCAST = 3;
const SOCKETS_JOIN = 4;
const SOCKETS_LEAVE = 5;
const DISCONNECT_SOCKETS = 6;

/** @typedef {import('socket.io').Socket} Socket */
/** @typedef {import('socket.io-adapter').Session} Session */
/** @typedef {Omit<Session, 'missedPackets'>} SavedSession */
/** @typedef {import('./rooms.js').Target} Target */
/** @typedef {{ packet: any, opts: Target, requestId?: string }} Broadcast */
/**
 * A stored session. 0.8.0 neither writes nor reads `history`.
 * @typedef {object} Saved
 * @property {SavedSession} session
 * @property {unknown} sent the offset of the last message that was sent to the client
 * @property {number} position the `seq` of the last record that its server had applied
 * @property {number} earliest the lowest `seq` from which the last rooms give a correct replay
 * @property {{ since: number, changes: import('./rooms.js').Change[] }} [history] permits a replay
 *   from `since`
 */
/**
 * `sent` is the offset of the client's last message before the backlog. `bytes` is Infinity if the
 * session must end.
 * @typedef {object} Backlog
 * @property {Rooms} rooms
 * @property {unknown[][]} packets
 * @property {number} bytes
 * @property {unknown} [sent]
 */

class Recovery {
  #namespace;
  #channel;
  #ttl;
  /** The offset of the last message that was sent to a socket. @type {WeakMap<Socket, unknown>} */
  #sent = new WeakMap();
  /** The sockets that have had an offset. @type {WeakSet<Socket>} */
  #started = new WeakSet();
  /** The sockets that have missed messages. @type {WeakSet<Socket>} */
  #incomplete = new WeakSet();
  /** The sockets that have received a message without its offset. @type {WeakSet<Socket>} */
  #ahead = new WeakSet();
  /** By the ids of the sockets that are recovering. @type {Map<string, Backlog>} */
  #backlogs = new Map();
  /** By the ids of all other sockets. @type {Map<string, Rooms>} */
  #rooms = new Map();
  /** The `seq` of the last broadcast. The channel's position rises only after the delivery. */
  #stamped = -1;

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
    if (offset !== null) this.#stamped = seqOf(offset);
    forEachRecipient((socket) => {
      this.#sent.set(socket, offset);
      if (offset === null) this.#ahead.add(socket);
      else if (!this.#started.has(socket)) this.#start(socket);
    });
    let bytes;
    for (const backlog of this.#backlogs.values()) {
      if (!reaches(broadcast.opts, backlog.rooms.current)) continue;
      backlog.bytes += bytes ??= encode(data).length;
      if (backlog.bytes <= MISSED_BYTES_MAX) backlog.packets.push(data);
    }
    return { ...broadcast.packet, data };
  }

  /** @param {SavedSession} session */
  save(session) {
    const socket = this.#namespace.sockets.get(session.sid);
    if (!socket || !this.#started.has(socket) || this.#incomplete.has(socket)) return;
    const rooms = this.#roomsOf(session.sid);
    const { position, deliveredUpTo } = this.#channel;
    // A recovery from before `since` could replay messages from before the session, or one that
    // this server has delivered without an offset, by the rooms of that time.
    const isAhead = rooms.isAhead || this.#ahead.has(socket);
    const since = isAhead ? Math.max(rooms.since, deliveredUpTo) : rooms.since;
    if (since === Infinity) return;
    const earliest = Math.max(since, rooms.lastChange);
    const history = { since, changes: rooms.changes };
    /** @type {Saved} */
    const saved = { session, sent: this.#sent.get(socket), position, earliest, history };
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
    /** @type {Saved | undefined} */
    let saved;
    try {
      saved = await this.#channel.takeSession(this.#keyOf(pid));
      if (!saved) return null;
      // A client that has all that was sent to it needs no older record, however long it was idle.
      const from = offset === saved.sent ? Math.max(saved.position, seq) : seq;
      if (from < (saved.history?.since ?? saved.earliest)) return null;
      // A later offset was never sent to this client, and would skip an operation that revokes it.
      if (offset !== saved.sent && seq > saved.position) return null;
      // A client takes the last text of any event for its offset, also of one that has none.
      if (offset !== saved.sent && offset !== (await this.#channel.idOf(seq))) return null;
      const { backlog, missedPackets } = await this.#catchUp(saved, from);
      backlog.sent = missedPackets.at(-1)?.at(-1) ?? offset;
      return {
        ...saved.session,
        missedPackets,
        // The rooms may change before Socket.IO creates the socket.
        get rooms() {
          return [...backlog.rooms.current];
        },
      };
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
    this.#rooms.set(socket.id, backlog.rooms);
    const { current } = backlog.rooms;
    for (const room of socket.rooms.difference(current)) socket.leave(room);
    socket.join([...current]);
    if (backlog.bytes > MISSED_BYTES_MAX) {
      this.#incomplete.add(socket);
      setImmediate(() => socket.conn.close());
      return;
    }
    this.#started.add(socket);
    this.#sent.set(socket, (backlog.packets.at(-1) ?? [backlog.sent]).at(-1));
    if (backlog.packets.some((data) => data.at(-1) === null)) this.#ahead.add(socket);
    for (const data of backlog.packets) send({ type: EVENT, data });
  }

  /** @param {string} id @param {Iterable<string>} rooms */
  onJoin(id, rooms) {
    this.#change(this.#roomsOf(id), rooms, true);
  }

  /** @param {string} id @param {string} room */
  onLeave(id, room) {
    const rooms = this.#backlogs.get(id)?.rooms ?? this.#rooms.get(id);
    if (rooms) this.#change(rooms, [room], false);
  }

  /**
   * Applies `socketsJoin`, `socketsLeave` and `disconnectSockets` to the sockets that are
   * recovering, which Socket.IO omits. Ignores other messages.
   * @param {{ type: number, data?: any }} message
   */
  onOperation({ type, data }) {
    if (!isOperation(type)) return;
    for (const backlog of this.#backlogs.values()) {
      if (!reaches(data.opts, backlog.rooms.current)) continue;
      if (type === DISCONNECT_SOCKETS) backlog.bytes = Infinity;
      else this.#change(backlog.rooms, data.rooms, type === SOCKETS_JOIN);
    }
  }

  /** @param {string} id */
  onDisconnect(id) {
    this.#backlogs.delete(id);
    this.#rooms.delete(id);
  }

  /** Prevents the recovery of all current sessions. */
  onGap() {
    for (const socket of this.#namespace.sockets.values()) this.#incomplete.add(socket);
    for (const backlog of this.#backlogs.values()) backlog.bytes = Infinity;
    this.#stamped = -1; // a new topic counts from the start
  }

  /** Begins a session at the broadcast that is being delivered. @param {Socket} socket */
  #start(socket) {
    this.#started.add(socket);
    this.#roomsOf(socket.id).startAt(this.#stamped);
  }

  /** @param {string} id */
  #roomsOf(id) {
    const known = this.#backlogs.get(id)?.rooms ?? this.#rooms.get(id);
    if (known) return known;
    const rooms = new Rooms(this.#channel.position);
    this.#rooms.set(id, rooms);
    return rooms;
  }

  /** @param {Rooms} rooms @param {Iterable<string>} names @param {boolean} isJoined */
  #change(rooms, names, isJoined) {
    const { position, deliveredUpTo } = this.#channel;
    const isChanged = rooms.change(names, isJoined, Math.max(position, this.#stamped));
    if (isChanged && deliveredUpTo === Infinity) rooms.isAhead = true;
  }

  /**
   * Reads the missed messages, and leaves a backlog open for those that follow.
   * @param {Saved} saved
   * @param {number} from
   */
  async #catchUp({ session, position, history }, from) {
    const rooms = new Rooms(history?.since ?? from, session.rooms, history?.changes);
    const missed = { rooms, position, packets: /** @type {unknown[][]} */ ([]), bytes: 0 };
    for (let replay = 0; replay < REPLAYS_MAX; replay++) {
      /** @type {Backlog} */
      const backlog = { rooms: rooms.copy(), packets: [], bytes: 0 };
      const marker = await this.#openBacklog(session.sid, backlog);
      const hasChangedRooms = await this.#replay(missed, from, marker);
      if (backlog.bytes > MISSED_BYTES_MAX) break;
      if (!hasChangedRooms) return { backlog, missedPackets: missed.packets };
      // This backlog has selected its messages by outdated rooms.
      from = marker;
    }
    throw new GapError();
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

  /**
   * Adds the records of a range to `missed`, and returns whether they have changed its rooms. The
   * session's server has applied the operations up to `missed.position`.
   * @param {{ rooms: Rooms, position: number, packets: unknown[][], bytes: number }} missed
   * @param {number} from
   * @param {number} to
   */
  async #replay(missed, from, to) {
    if (from >= to) throw new GapError();
    const roomsAt = missed.rooms.rewind();
    let hasChangedRooms = false;
    for await (const { message, offset, bytes } of this.#channel.replay(from, to)) {
      const { nsp, type, data } = message;
      const seq = seqOf(offset);
      const isMissed =
        type === BROADCAST ? isRecoverable(data) : isOperation(type) && seq > missed.position;
      if (nsp !== this.#namespace.name || !isMissed || !reaches(data.opts, roomsAt(seq))) continue;
      if (type === DISCONNECT_SOCKETS) throw new GapError();
      if (type === BROADCAST) {
        missed.bytes += bytes;
        if (missed.bytes > MISSED_BYTES_MAX) throw new GapError();
        missed.packets.push([...data.packet.data, offset]);
      } else if (missed.rooms.change(data.rooms, type === SOCKETS_JOIN, seq)) {
        hasChangedRooms = true;
      }
    }
    return hasChangedRooms;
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

/** Whether a message changes the sockets that it reaches. @param {number} type */
function isOperation(type) {
  return type === SOCKETS_JOIN || type === SOCKETS_LEAVE || type === DISCONNECT_SOCKETS;
}

exports.Recovery = Recovery;
