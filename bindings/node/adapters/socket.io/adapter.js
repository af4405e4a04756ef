// @ts-check
'use strict';
// The adapter of one namespace. Its base class, from the user's Socket.IO, has the heartbeats and
// the requests between servers. That class would deliver to the server's own clients whenever a
// commit returns, so this one replaces the methods that do so.

const { randomUUID } = require('node:crypto');
const { createRequire } = require('node:module');
const check = require('../../lib/check.js');
const { warn } = require('../../lib/warn.js');
const { Peers } = require('./peers.js');
const { Recovery } = require('./recovery.js');
const { EMITTER } = require('./roster.js');

/** @typedef {import('socket.io').Namespace} Namespace */
/** @typedef {typeof import('socket.io-adapter')} Base */
/** @typedef {import('socket.io-adapter').BroadcastOptions} BroadcastOptions */
/** @typedef {import('./channel.js').Channel} Channel */
/** @typedef {(data: any, opts: BroadcastOptions, offset: string | null) => void} Apply */

/** Socket.IO's default timeout of `fetchSockets`. */
const REQUEST_TIMEOUT = 5000;

/** By the class `Namespace` of each copy of Socket.IO. @type {WeakMap<Function, any>} */
const classes = new WeakMap();

/** @param {Namespace} namespace @returns {ReturnType<typeof extend>} */
function adapterClassOf({ constructor }) {
  if (!classes.has(constructor)) classes.set(constructor, extend(baseOf(constructor)));
  return classes.get(constructor);
}

/**
 * Loads `socket.io-adapter` as the user's Socket.IO does. With pnpm, or if this package is a link,
 * it cannot be resolved from here. A bundled Socket.IO is not in the cache.
 * @param {Function} namespaceClass
 * @returns {Base}
 */
function baseOf(namespaceClass) {
  const owner = Object.keys(require.cache).find(
    (file) =>
      /socket\.io.dist.namespace\.js$/.test(file) &&
      require.cache[file]?.exports.Namespace === namespaceClass,
  );
  let base;
  try {
    base = createRequire(owner ?? __filename)('socket.io-adapter');
  } catch (cause) {
    const text = 'adapter: cannot load `socket.io-adapter`; do not bundle `socket.io`';
    throw Object.assign(check.invalid(text), { cause });
  }
  if (!base.MessageType) throw check.invalid('adapter: Socket.IO is too old; install 4.8 or later');
  return base;
}

/** @param {Base} base */
function extend({ Adapter, ClusterAdapterWithHeartbeat, MessageType }) {
  /** The methods that affect only this server's sockets. */
  const local = Adapter.prototype;

  return class RingAdapter extends ClusterAdapterWithHeartbeat {
    #channel;
    #peers;
    /** @type {Recovery | undefined} */
    #recovery;
    #isAnnounced = false;
    /** @type {Promise<void> | undefined} */
    #closed;

    /**
     * @param {Namespace} namespace
     * @param {Channel} channel
     * @param {import('./channel.js').Settings} settings
     */
    constructor(namespace, channel, settings) {
      const { heartbeatInterval, heartbeatTimeout } = settings;
      super(namespace, { heartbeatInterval, heartbeatTimeout });
      this.#channel = channel;
      this.#peers = new Peers(Object(this), channel, settings);
      const ttl = namespace.server._opts.connectionStateRecovery?.maxDisconnectionDuration;
      if (ttl !== undefined) this.#recovery = new Recovery(namespace, channel, ttl);
      channel.attach(namespace.name, this);
      // Only the latest releases of Socket.IO call `init`.
      queueMicrotask(() => this.#isAnnounced || this.#closed || this.init());
    }

    init() {
      this.#isAnnounced = true;
      super.init();
    }

    close() {
      if (!this.#closed) super.close();
      this.#peers.close();
      return (this.#closed ??= this.#channel.detach(this.nsp.name));
    }

    serverCount() {
      return this.#peers.count();
    }

    /** @param {BroadcastOptions} opts */
    async fetchSockets(opts) {
      if (opts.flags?.local) return local.fetchSockets.call(this, opts);
      const timeout = await this.#peers.complete(opts.flags?.timeout || REQUEST_TIMEOUT);
      return super.fetchSockets({ ...opts, flags: { ...opts.flags, timeout } });
    }

    /** @param {any} packet @param {BroadcastOptions} opts */
    broadcast(packet, opts) {
      if (opts.flags?.local) local.broadcast.call(this, packet, opts);
      else this.#everywhere(MessageType.BROADCAST, { packet }, opts, this.#deliver);
      return Promise.resolve();
    }

    /**
     * @param {any} packet
     * @param {BroadcastOptions} opts
     * @param {(count: number) => void} clientCountCallback
     * @param {(...args: any[]) => void} ack
     */
    broadcastWithAck(packet, opts, clientCountCallback, ack) {
      const requestId = randomUUID();
      this.#everywhere(MessageType.BROADCAST, { packet, requestId }, opts, (data, opts) =>
        local.broadcastWithAck.call(this, data.packet, opts, clientCountCallback, ack),
      );
      if (opts.flags?.local) return;
      const requests = this['ackRequests'];
      requests.set(requestId, { clientCountCallback, ack });
      setTimeout(() => requests.delete(requestId), opts.flags?.timeout).unref();
    }

    /** @param {BroadcastOptions} opts @param {string[]} rooms */
    async addSockets(opts, rooms) {
      this.#everywhere(MessageType.SOCKETS_JOIN, { rooms }, opts, (data, opts) =>
        local.addSockets.call(this, opts, data.rooms),
      );
    }

    /** @param {BroadcastOptions} opts @param {string[]} rooms */
    async delSockets(opts, rooms) {
      this.#everywhere(MessageType.SOCKETS_LEAVE, { rooms }, opts, (data, opts) =>
        local.delSockets.call(this, opts, data.rooms),
      );
    }

    /** @param {BroadcastOptions} opts @param {boolean} close */
    async disconnectSockets(opts, close) {
      this.#everywhere(MessageType.DISCONNECT_SOCKETS, { close }, opts, (_, opts) =>
        local.disconnectSockets.call(this, opts, close),
      );
    }

    /** @param {string} id @param {Set<string>} rooms */
    addAll(id, rooms) {
      this.#recovery?.onJoin(id, rooms);
      super.addAll(id, rooms);
      // Socket.IO has no hook for a connection, but a socket then joins the room of its id.
      const socket = this.nsp.sockets.get(id);
      if (socket) this.#recovery?.onConnect(socket, (packet) => socket.packet(packet));
    }

    /** @param {string} id @param {string} room */
    del(id, room) {
      this.#recovery?.onLeave(id, room);
      super.del(id, room);
    }

    /** @param {string} id */
    delAll(id) {
      super.delAll(id);
      this.#recovery?.onDisconnect(id);
    }

    /** @param {import('./recovery.js').SavedSession} session */
    persistSession(session) {
      this.#recovery?.save(session);
    }

    /** @param {string} pid @param {string} offset @returns {Promise<any>} */
    async restoreSession(pid, offset) {
      return this.#recovery?.restore(pid, offset);
    }

    /** @param {any} message @param {string} offset */
    onMessage(message, offset) {
      if (message.type !== MessageType.ADAPTER_CLOSE) this.#peers.confirm(message.uid);
      if (message.type !== MessageType.BROADCAST || message.data.requestId !== undefined) {
        this.#recovery?.onOperation(message);
        super.onMessage(message, offset);
        return;
      }
      // A broadcast shows that its sender is alive, as a heartbeat does.
      super.onMessage({ uid: message.uid, nsp: message.nsp, type: MessageType.HEARTBEAT });
      this.#deliver(message.data, optionsOf(message.data.opts), offset);
    }

    /** @param {string} uid the sender of a record of this server, possibly an earlier adapter */
    onEcho(uid) {
      if (uid === this.uid) this.#peers.onEcho();
    }

    /** Makes the clients reconnect, from which they learn that they may have missed messages. */
    onGap() {
      this.#recovery?.onGap();
      for (const socket of this.nsp.sockets.values()) socket.conn.close();
      this.init();
    }

    /** Sends what the base class publishes. @param {any} message */
    async doPublish(message) {
      try {
        const isEssential = message.type === MessageType.SERVER_SIDE_EMIT;
        this.#channel.send({ ...message, uid: this.#sender }, isEssential);
      } catch (error) {
        warn(`${this.#channel.name}: cannot encode a message for other servers: ${error}`);
      }
      return '';
    }

    /** @param {string} _requester @param {any} response */
    async doPublishResponse(_requester, response) {
      await this.doPublish(response);
    }

    /** A closed adapter may still emit, but no request of another server must wait for it. */
    get #sender() {
      return this.#closed ? EMITTER : this.uid;
    }

    /**
     * Sends an operation to the other servers, and applies it here.
     * @param {number} type
     * @param {object} fields
     * @param {BroadcastOptions} opts
     * @param {Apply} apply
     */
    #everywhere(type, fields, opts, apply) {
      const { rooms, except = [], flags } = opts;
      const data = { ...fields, opts: { rooms: [...rooms], except: [...except], flags } };
      const message = { uid: this.#sender, nsp: this.nsp.name, type, data };
      if (flags?.local) {
        this.#recovery?.onOperation(message);
        apply(data, opts, null);
      } else if (this.#recovery) {
        this.#channel.sendAndDeliver(message, (copy, offset) => {
          this.#recovery?.onOperation(copy);
          apply(copy.data, optionsOf(copy.data.opts), offset);
        });
      } else {
        this.#channel.send(message, true);
        apply(data, opts, null);
      }
    }

    /** @type {Apply} */
    #deliver = (data, opts, offset) => {
      const packet = this.#recovery?.stamp(data, offset, (visit) => this['apply'](opts, visit));
      local.broadcast.call(this, packet ?? data.packet, opts);
    };
  };
}

/** @param {import('./rooms.js').Target} target @returns {BroadcastOptions} */
function optionsOf({ rooms, except, flags }) {
  return { rooms: new Set(rooms), except: new Set(except), flags };
}

exports.adapterClassOf = adapterClassOf;
