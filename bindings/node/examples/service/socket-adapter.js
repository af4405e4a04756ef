'use strict';
// An adapter for Socket.IO. Each process commits its broadcasts to a topic, and tails that topic.
// As with Socket.IO's Redis adapter, a message is delivered at most once.

const { setTimeout: sleep } = require('node:timers/promises');
const v8 = require('node:v8');
const { ClusterAdapterWithHeartbeat } = require('socket.io-adapter');

/** @typedef {import('libring').Topic} Topic */
/** @typedef {import('socket.io-adapter').ClusterMessage} Message */
/** @typedef {import('socket.io-adapter').ClusterResponse} Response */
/**
 * The body of a record: a message for all processes, or a response for one.
 * @typedef {{ nsp?: string, message?: Message, response?: Response, to?: string }} Envelope
 */

/** Without retention, the topic would fill the disks. */
const RETENTION = { age: 60_000 };
const RETRY_DELAY = 1000;

/** Socket.IO creates one adapter for each namespace. */
class TopicAdapter extends ClusterAdapterWithHeartbeat {
  #topic;

  /**
   * @param {import('socket.io').Namespace} namespace
   * @param {Topic} topic
   */
  constructor(namespace, topic) {
    super(namespace, {});
    this.#topic = topic;
  }

  /** @param {Message} message */
  async doPublish(message) {
    this.#send({ nsp: this.nsp.name, message });
    return ''; // an offset, which only Socket.IO's connection state recovery needs
  }

  /**
   * @param {string} to
   * @param {Response} response
   */
  async doPublishResponse(to, response) {
    this.#send({ nsp: this.nsp.name, response, to });
  }

  /** @param {Envelope} envelope */
  receive({ message, response, to }) {
    if (message) this.onMessage(message);
    if (response && to === this.uid) this.onResponse(response);
  }

  /** Makes this process's clients reconnect, from which they learn that they may have a gap. */
  dropConnections() {
    for (const socket of this.nsp.sockets.values()) socket.conn.close();
  }

  /**
   * Socket.IO delivers to this process's own clients only after `doPublish`. If that awaited the
   * commit, even they would wait during an outage. A node's commits to a topic keep their order.
   * @param {Envelope} envelope
   */
  #send(envelope) {
    this.#topic.commit(v8.serialize(envelope)).catch((error) => {
      console.error(`other processes may miss a message: ${error.message}`);
    });
  }
}

/**
 * Returns the value for the option `adapter` of a Socket.IO server.
 * @param {Topic} topic
 * @param {AbortSignal} signal ends the delivery of messages from other processes
 */
async function openAdapter(topic, signal) {
  await topic.commit(v8.serialize({})); // creates the topic
  await topic.retain(RETENTION);

  /** @type {Map<string | undefined, TopicAdapter>} */
  const adapters = new Map();

  async function openTail() {
    const tail = topic.tail({ offset: '$>', signal });
    await tail.ready();
    return tail;
  }

  /** @param {import('libring').Tail | undefined} tail */
  async function deliver(tail) {
    while (!signal.aborted) {
      try {
        if (!tail) {
          tail = await openTail();
          for (const adapter of adapters.values()) adapter.dropConnections();
        }
        for await (const record of tail) {
          const envelope = v8.deserialize(record.body);
          adapters.get(envelope.nsp)?.receive(envelope);
        }
        return; // the node is closed
      } catch (error) {
        if (signal.aborted) return;
        // A tail outlasts an outage, but fails if retention has removed records that it needs.
        console.error(`this process has missed messages: ${error}`);
        tail = undefined;
        await sleep(RETRY_DELAY);
      }
    }
  }

  deliver(await openTail());

  return class extends TopicAdapter {
    /** @param {import('socket.io').Namespace} namespace */
    constructor(namespace) {
      super(namespace, topic);
      adapters.set(namespace.name, this);
    }
  };
}

module.exports = { openAdapter };
