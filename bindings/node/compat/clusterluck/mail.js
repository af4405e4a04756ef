// @ts-check
'use strict';
// Messages between `GenServer`s. All messages use one request route, and the receiving node looks
// up the server by name.

const { HandlerError } = require('../../index.js');
const { failure } = require('../shared/callbacks.js');
const { QUEUED_MAX, codeOf, overloaded, timedOut } = require('./limits.js');
const { Node } = require('./node.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {import('./host.js').Host} Host */
/** @typedef {import('./peers.js').Peer} Peer */
/** @typedef {string | { id: string, node: Node }} Address */
/** @typedef {{ tag: string | null, node: Node }} From */
/**
 * @typedef {object} Receiver
 * @property {(event: string) => boolean} accepts
 * @property {(event: string, data: unknown, from: From) => void} receive
 */
/**
 * An outgoing message. A cast has no `resolve`.
 * @typedef {object} Letter
 * @property {Node} node
 * @property {string} body
 * @property {number} deadline
 * @property {'queued' | 'parked' | 'sent' | 'expired'} stage
 * @property {((reply: string) => void) | undefined} resolve
 * @property {(error: unknown) => void} reject
 */
/** @typedef {{ end(body: string): void, fail(error: Error): void }} Response */

const ROUTE = 'clusterluck/message';
/** The handler error code for a message that no server accepts. */
const NO_SERVER = 1;
/**
 * Milliseconds for which a message waits for its destination to appear in the ring. Members' views
 * of the ring can differ briefly.
 */
const GRACE = 1000;
/**
 * In a long message, the field that holds a Buffer's bytes as base64. A JSON array of numbers would
 * take up to four characters per byte.
 */
const BASE64 = 'libring.base64';
/** A sender's own field of that name gets one more tilde, so that it is not taken for bytes. */
const RESERVED = /^libring\.base64~*$/;
const SHORT_MAX = 4096;

/**
 * @param {unknown} value
 * @returns {string} an empty string for `undefined`
 */
function encode(value) {
  const text = JSON.stringify(value) ?? '';
  const isShort = text.length <= SHORT_MAX && !text.includes(BASE64);
  if (isShort || !text.includes('"Buffer"')) return text;
  return JSON.stringify(value, (_key, part) => {
    if (!hasBufferShape(part)) return part;
    if (!Array.isArray(part.data)) return renameReserved(part, (field) => `${field}~`);
    return { type: 'Buffer', [BASE64]: Buffer.from(part.data).toString('base64') };
  });
}

/**
 * @param {string} text JSON, or an empty string for `undefined`
 * @returns {any} with Buffers in place of their JSON form
 */
function decode(text) {
  if (text === '') return undefined;
  return text.includes('"Buffer"') ? JSON.parse(text, reviveBuffer) : JSON.parse(text);
}

/**
 * @param {string} _key
 * @param {any} value
 */
function reviveBuffer(_key, value) {
  if (!hasBufferShape(value)) return value;
  const { data, [BASE64]: text } = value;
  if (typeof text === 'string') return Buffer.from(text, 'base64');
  if (Array.isArray(data)) return Buffer.from(data);
  return renameReserved(value, (field) => field.replace(/~$/, ''));
}

/** @param {any} value */
function hasBufferShape(value) {
  return value?.type === 'Buffer' && Object.keys(value).length === 2;
}

/**
 * @param {object} value
 * @param {(field: string) => string} rename
 */
function renameReserved(value, rename) {
  return Object.fromEntries(
    Object.entries(value).map(([name, part]) => [RESERVED.test(name) ? rename(name) : name, part]),
  );
}

/**
 * @param {Node} node
 * @param {unknown} [cause]
 */
function lost(node, cause) {
  const code = Object(cause).outcomeUnknown ? 'RING_OUTCOME_UNKNOWN' : 'RING_TIMEOUT';
  return failure(code, `Node ${node.id()} has left the ring or does not answer.`, cause);
}

/** Whether clusterluck would have received no reply in this case. @param {unknown} error */
function isSilence(error) {
  const code = codeOf(error);
  const isLost = code === 'RING_TIMEOUT' || code === 'RING_OUTCOME_UNKNOWN';
  return isLost || Object(error).handlerCode === NO_SERVER;
}

/**
 * @param {Error} error the error of a call to a server on this node
 * @returns {Error} the error that a caller on another node gets
 */
function asIfRemote(error) {
  if (!(error instanceof HandlerError)) return error;
  return Object.assign(failure('RING_HANDLER_ERROR', error.message), { handlerCode: error.code });
}

class Mail {
  #host;
  /** @type {Map<string, Receiver>} */
  #servers = new Map();
  /** The calls that have no reply yet, by tag. @type {Map<string, Response>} */
  #unanswered = new Map();
  #tags = 0;
  /** Messages for nodes that are not in the ring yet, by node id. @type {Map<string, Parked>} */
  #parked = new Map();
  #parkedCount = 0;

  /** @param {Host} host */
  constructor(host) {
    this.#host = host;
  }

  /**
   * @param {string} name
   * @param {Receiver} server
   */
  add(name, server) {
    if (typeof name !== 'string') throw failure('RING_INVALID', "a server's name must be a string");
    if (this.#servers.has(name))
      throw failure('RING_NAME_TAKEN', `Kernel already has listener at id '${name}'`);
    this.#servers.set(name, server);
  }

  /** @param {string} name */
  remove(name) {
    this.#servers.delete(name);
  }

  /** @param {RingNode} node a newly opened node */
  setUp(node) {
    node.handle(ROUTE, (request, response) => {
      if (request.oneWay) response.end();
      // Deliver in the next tick, or libring would catch an exception that a listener throws.
      process.nextTick(() => this.#deliver(request.body.toString(), response, request.oneWay));
    });
  }

  /**
   * @param {Address} to
   * @param {string} event
   * @param {unknown} data
   * @param {number} timeout
   * @returns {Promise<unknown>}
   */
  async call(to, event, data, timeout) {
    const letter = this.#write(to, event, data);
    /** @type {NodeJS.Timeout | undefined} */
    let timer;
    const replied = new Promise((resolve, reject) => {
      letter.resolve = resolve;
      letter.reject = reject;
      if (timeout === Infinity) return;
      letter.deadline = performance.now() + timeout;
      /** @type {unknown} */
      let cause;
      // With a timeout, a missing server or a lost node is reported only when the timeout expires,
      // as in clusterluck.
      letter.reject = (error) => (isSilence(error) ? (cause = error) : reject(error));
      timer = setTimeout(() => {
        const { stage, node } = letter;
        const maybe = stage === 'sent' && (cause === undefined || Object(cause).outcomeUnknown);
        if (stage === 'parked') letter.reject(this.#absent(node));
        reject(timedOut(maybe === true, cause));
        letter.stage = 'expired';
      }, timeout);
    });
    this.#post(letter);
    try {
      return decode(await replied);
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * @param {Address} to
   * @param {string} event
   * @param {unknown} data
   */
  cast(to, event, data) {
    this.#post(this.#write(to, event, data));
  }

  /**
   * @param {From} from
   * @param {unknown} data
   */
  reply(from, data) {
    if (!from?.tag) throw failure('RING_MISUSE', 'Cannot reply to message with no callback tag.');
    const body = encode(data);
    this.#unanswered.get(from.tag)?.end(body);
    this.#unanswered.delete(from.tag);
  }

  /** Sends the waiting messages whose destination node is now in the ring. */
  flush() {
    const { node, peers } = this.#host;
    for (const id of this.#parked.keys()) {
      const peer = peers.find(id);
      if (node && peer) for (const letter of this.#unpark(id)) this.#send(node, peer, letter);
    }
  }

  /**
   * Fails the calls that libring does not track: messages that wait for their destination
   * to appear (`#parked`), and unanswered calls.
   * @param {Error} error
   */
  close(error) {
    for (const id of this.#parked.keys())
      for (const letter of this.#unpark(id)) letter.reject(error);
    for (const response of this.#unanswered.values()) response.fail(error);
    this.#unanswered.clear();
  }

  /**
   * @param {Address} to
   * @param {string} event
   * @param {unknown} data
   * @returns {Letter}
   */
  #write(to, event, data) {
    const from = this.#host.self;
    const { id, node } = typeof to === 'string' ? { id: to, node: from } : Object(to);
    if (typeof id !== 'string' || typeof event !== 'string')
      throw failure('RING_INVALID', 'a message needs a name or { id, node }, and a string event');
    return {
      node: node instanceof Node ? node : Node.from(node),
      body: encode({ id, event, data, from: [from.id(), from.host(), from.port()] }),
      deadline: Infinity,
      stage: 'queued',
      resolve: undefined,
      reject: (error) => this.#host.warn(`cast of '${event}' to '${id}' failed`, error),
    };
  }

  /** @param {Letter} letter */
  #post(letter) {
    const [host, id] = [this.#host, letter.node.id()];
    if (id === host.self.id()) {
      const { body, resolve, reject } = letter;
      letter.stage = 'sent';
      const fail = (/** @type {Error} */ error) => reject(asIfRemote(error));
      const response = { end: resolve ?? (() => {}), fail };
      setImmediate(() => this.#deliver(body, response, !resolve));
      return;
    }
    const posted = host.use((node) => {
      const peer = this.#parked.has(id) ? undefined : host.peers.find(id);
      if (peer) this.#send(node, peer, letter);
      else this.#park(id, letter);
    });
    posted.catch(letter.reject);
  }

  /**
   * @param {RingNode} node
   * @param {Peer} peer
   * @param {Letter} letter
   */
  #send(node, { member, gone }, letter) {
    if (letter.stage === 'expired') return;
    letter.stage = 'sent';
    const { body, resolve, reject } = letter;
    if (!resolve) return void node.fireTo(member, ROUTE, body).catch(reject);
    const timeout = Math.max(letter.deadline - performance.now(), 1);
    const replied = node.requestTo(member, ROUTE, body, { once: true, timeout, signal: gone });
    replied.then(
      (response) => resolve(response.body.toString()),
      (error) => reject(gone.aborted ? lost(letter.node, error) : error),
    );
  }

  /**
   * @param {string} id
   * @param {Letter} letter
   */
  #park(id, letter) {
    if (letter.stage === 'expired') return;
    if (this.#parkedCount >= QUEUED_MAX) throw overloaded();
    const expire = () => {
      if (this.#host.isSettling) return;
      for (const late of this.#unpark(id)) late.reject(this.#absent(late.node));
    };
    const parked = this.#parked.get(id) ?? { letters: [], timer: setInterval(expire, GRACE) };
    this.#parked.set(id, parked);
    parked.letters.push(letter);
    letter.stage = 'parked';
    this.#parkedCount++;
  }

  /** @param {Node} node a node that is not in the ring */
  #absent(node) {
    if (this.#host.peers.isKnown(node.id())) return lost(node);
    return failure('RING_NOT_FOUND', `Unknown node ${node.id()}`);
  }

  /** @param {string} id */
  #unpark(id) {
    const { letters = [], timer } = this.#parked.get(id) ?? {};
    clearInterval(timer);
    this.#parked.delete(id);
    this.#parkedCount -= letters.length;
    return letters;
  }

  /**
   * @param {string} body
   * @param {Response} response
   * @param {boolean} isCast
   */
  #deliver(body, response, isCast) {
    const message = parse(body);
    const server = message && this.#servers.get(message.id);
    if (!message || !server?.accepts(message.event)) {
      const text = message
        ? `No running server '${message.id}' listens to '${message.event}'.`
        : 'Malformed message.';
      if (isCast) this.#host.warn(`a cast is dropped: ${text}`);
      else response.fail(new HandlerError(NO_SERVER, text));
      return;
    }
    const tag = isCast ? null : this.#remember(response);
    server.receive(message.event, message.data, { tag, node: message.node });
  }

  /**
   * @param {Response} response
   * @returns {string} the tag of the unanswered call
   */
  #remember(response) {
    if (this.#unanswered.size >= QUEUED_MAX) {
      const [[oldest, evicted]] = this.#unanswered;
      evicted.fail(new Error(`no reply; dropped for ${QUEUED_MAX} newer unanswered calls`));
      this.#unanswered.delete(oldest);
    }
    const tag = String(++this.#tags);
    this.#unanswered.set(tag, response);
    return tag;
  }
}

/** @typedef {{ letters: Letter[], timer: NodeJS.Timeout }} Parked */

/**
 * @param {string} body
 * @returns {{ id: string, event: string, data: unknown, node: Node } | undefined}
 */
function parse(body) {
  try {
    const { id, event, data, from } = decode(body);
    if (typeof id !== 'string' || typeof event !== 'string') return undefined;
    return { id, event, data, node: new Node(from[0], from[1], from[2]) };
  } catch {
    return undefined;
  }
}

exports.Mail = Mail;
exports.decode = decode;
