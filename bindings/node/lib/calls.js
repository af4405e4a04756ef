// @ts-check
'use strict';
// Submits a node's operations, and completes them when their events arrive on its completion queue.

const abort = require('./abort.js');
const addon = require('./addon.js');
const check = require('./check.js');
const { flattenArgs } = require('./args.js');
const { describe, nameOf } = require('./describe.js');
const { RingError, cancelled } = require('./error.js');
const { addReader, drain, removeReader, TURN } = require('./dispatch.js');
const { BACKGROUND, attach, rejectAwaited, sample } = require('./origin.js');
const { Record, numbers, ASKED } = require('./record.js');

const { RING_OK, RING_CANCELLED, RING_OUTCOME_UNKNOWN, RING_HANDLER_ERROR } = addon.constants;
const { RING_EV_CONNECT, RING_EV_CONNECT_CANCELLED } = addon.constants;
const { RING_INTERRUPTED, RING_COMPACTED, RING_CLOSED, RING_CONFLICT } = addon.constants;
const {
  RING_EV_DONE,
  RING_EV_NEXT,
  RING_EV_REQUEST,
  RING_EV_GONE,
  RING_EV_BODY,
  RING_EV_WRITABLE,
} = addon.constants;
const { RING_EV_WORKING, RING_EV_RUN, RING_EV_RUN_CANCELLED } = addon.constants;
const { RING_EV_OPENED } = addon.constants;
const { words, floats, ids } = numbers;

/** The events that precede the completion of their call. */
const CALL_EVENTS = new Set([RING_EV_NEXT, RING_EV_WORKING, RING_EV_RUN, RING_EV_RUN_CANCELLED]);

const OPTIONS = ['timeout', 'signal'];
/** The operations that tolerate an unknown option, because they change nothing. */
const READS = new Set([
  addon.constants.RING_OP_GET,
  addon.constants.RING_OP_HOLDERS,
  addon.constants.RING_OP_INFO,
  addon.constants.RING_OP_METRICS,
  addon.constants.RING_OP_PROC_INSPECT,
  addon.constants.RING_OP_PROCS,
  addon.constants.RING_OP_REPLICATION,
  addon.constants.RING_OP_STATUS,
  addon.constants.RING_OP_TOPICS,
  addon.constants.RING_OP_VERDICT,
  addon.constants.RING_OP_WAIT_FOR_PROCS,
  addon.constants.RING_OP_WAIT_UNTIL_READY,
]);

/** @typedef {import('./addon.js').Handle} Handle */
/** @typedef {import('./stream.js').RingStream} RingStream */
/** @typedef {import('./handlers.js').Handlers} Handlers */
/** @typedef {import('./lease.js').Lease} Lease */
/**
 * Options that every call has.
 * @typedef {{ timeout?: number, signal?: AbortSignal }} CallOptions
 */
/**
 * Describes an operation and how to read its completion. The upper half of `flags` is `more_flags`
 * of ring.h. `answer` is a status that counts as success in addition to RING_OK.
 * @typedef {object} Operation
 * @property {number} op
 * @property {number} flags
 * @property {(record: Record) => any} read
 * @property {number} [answer]
 * @property {(error: RingError, record: Record) => void} [annotate] adds fields to its error
 * @property {string[]} [options] the names of its options, if it takes any besides `CallOptions`
 */
/**
 * Arguments that most operations do not have.
 * @typedef {object} More
 * @property {number} [limit]
 * @property {bigint} [target]
 * @property {number} [expect] a revision or a token
 * @property {number} [lease] milliseconds
 * @property {number} [code]
 * @property {string | Uint8Array} [compare]
 * @property {string} [route]
 * @property {(string | Uint8Array | undefined)[]} [changes] alternating keys and new values
 * @property {(string | Uint8Array)[]} [headers] alternating names and values
 * @property {string[]} [streams] alternating names and directions, each a digit
 * @property {(string | Uint8Array | undefined)[]} [steps] the steps of a transaction
 * @property {(string | Uint8Array)[]} [logs] alternating topics and bodies
 * @property {(string | Uint8Array)[]} [procs]
 * @property {number} [wait] milliseconds
 * @property {number} [age] milliseconds
 * @property {number} [bytes]
 * @property {(string | Uint8Array)[]} [writes] the options of each change, step or record
 * @property {(string | Uint8Array)[]} [keys]
 * @property {string | Uint8Array} [dedupe]
 * @property {number} [window] milliseconds for which `dedupe` is remembered
 * @property {number} [ahead]
 * @property {bigint} [amount]
 * @property {import('./args.js').Arg[]} [args]
 */

/** An operation in flight. */
class Call {
  /**
   * @param {(value: any) => void} resolve
   * @param {(error: Error) => void} reject
   * @param {Operation} operation
   * @param {boolean} [isAwaited] whether `resolve` and `reject` are those of a promise
   */
  constructor(resolve, reject, operation, isAwaited = true) {
    this.isAwaited = isAwaited;
    this.resolve = resolve;
    this.reject = reject;
    this.operation = operation;
    /** @type {AbortSignal | undefined} */
    this.signal = undefined;
    /** @type {(() => void) | undefined} */
    this.onAbort = undefined;
    /** The reason why this node cancelled the call. @type {Error | undefined} */
    this.cause = undefined;
    /** Receives events before the completion. @type {((record: Record) => void) | undefined} */
    this.onEvent = undefined;
    /** @type {import('./origin.js').Origin | undefined} */
    this.origin = undefined;
  }

  /** @param {Record} record */
  end(record) {
    if (this.signal && this.onAbort) abort.forget(this.signal, this.onAbort);
    const status = record.status;
    if (status === RING_OK || status === this.operation.answer) {
      this.resolve(this.operation.read(record));
      return;
    }
    const error = errorOf(record);
    this.operation.annotate?.(error, record);
    if (this.cause) error.cause = this.cause;
    const isAborted = status === RING_CANCELLED || status === RING_OUTCOME_UNKNOWN;
    if (isAborted && this.signal?.aborted) error.causedBy(this.signal);
    if (this.isAwaited && !this.origin) this.resolve(rejectAwaited(error));
    else this.reject(attach(error, this.origin));
  }
}

/**
 * Returns the error of a failed operation.
 * @param {Record} record
 * @param {string} [call] the call and its subject, for an event that carries no message
 * @returns {RingError}
 */
function errorOf(record, call) {
  const status = record.status;
  if (status === RING_INTERRUPTED)
    return Object.assign(new RingError(status, undefined, call), { resume: record.bytes() });
  const error = new RingError(status, record.text());
  if (status === RING_HANDLER_ERROR) {
    Object.assign(error, { handlerCode: record.a });
    if (record.b !== 0) Object.assign(error, { handlerKind: addon.statusName(-record.b) });
  }
  if (status === RING_COMPACTED) Object.assign(error, { first: record.b });
  if (status === RING_CONFLICT && record.a !== 0) Object.assign(error, { permits: record.a });
  return error;
}

/**
 * Submits an operation. The addon stores the operation's id in the shared memory `numbers`
 * (`record.js`).
 * @param {Handle} queue
 * @param {Operation} operation
 * @param {number} tag
 * @param {number | undefined} timeout
 * @param {string | undefined} partition
 * @param {string | Uint8Array | undefined} key
 * @param {string | Uint8Array | undefined} value
 * @param {More | undefined} more
 * @returns {RingError | undefined} the error, if it was rejected
 */
function submit(queue, operation, tag, timeout, partition, key, value, more) {
  words[0] = operation.op;
  words[1] = operation.flags;
  words[2] = tag;
  floats[2] = timeout ?? 0;
  let status;
  if (more === undefined) {
    words[3] = 0;
    floats[3] = 0;
    ids[4] = 0n;
    floats[5] = 0;
    floats[8] = floats[9] = floats[10] = floats[11] = floats[12] = floats[13] = 0;
    ids[14] = 0n;
    status = addon.submit(queue, partition, key, value);
  } else {
    const { compare, route, changes, headers, streams, steps, logs, procs } = more;
    words[3] = more.code ?? 0;
    floats[3] = more.limit ?? 0;
    ids[4] = more.target ?? 0n;
    floats[5] = more.expect ?? 0;
    floats[8] = more.lease ?? 0;
    floats[9] = more.wait ?? 0;
    floats[10] = more.age ?? 0;
    floats[11] = more.bytes ?? 0;
    floats[12] = more.window ?? 0;
    floats[13] = more.ahead ?? 0;
    ids[14] = more.amount ?? 0n;
    status = addon.submit(
      queue,
      partition,
      key,
      value,
      compare,
      route,
      changes,
      headers,
      streams,
      steps,
      logs,
      procs,
      more.writes,
      more.keys,
      more.dedupe,
      more.args && flattenArgs(more.args),
    );
  }
  if (status === RING_OK) return undefined;
  const call = describe(operation.op, partition, key, more);
  if (typeof status === 'number') return new RingError(status, undefined, call);
  const [code, text, isNamed] = status;
  return new RingError(code, text, isNamed ? undefined : call);
}

/**
 * @param {Operation} operation
 * @param {CallOptions} options
 */
function checkNames(operation, options) {
  const checkOptions = READS.has(operation.op) ? check.readOptions : check.writeOptions;
  checkOptions(nameOf(operation.op), options, operation.options ?? OPTIONS);
}

/**
 * Checks the signal and the timeout of a call, and throws if the signal has aborted.
 * @param {Operation} operation
 * @param {CallOptions | undefined} options
 * @param {string} [partition]
 * @param {string | Uint8Array} [key]
 * @param {More} [more]
 */
function checkStart(operation, options, partition, key, more) {
  const signal = options?.signal;
  if (signal !== undefined && check.signal('signal', signal).aborted) {
    throw cancelled(describe(operation.op, partition, key, more), signal);
  }
  if (options?.timeout !== undefined) check.milliseconds('timeout', options.timeout);
}

class Calls {
  /**
   * The calls in flight, by tag. Tag 0 is reserved for the node's own events.
   * @type {(Call | undefined)[]}
   */
  #calls = [undefined];
  /** Tags that are free. @type {number[]} */
  #free = [];
  /** This node's ends of the open streams, by stream id. @type {Map<bigint, RingStream>} */
  #streams = new Map();
  /** This node's leases, by holder. @type {Map<string, Lease>} */
  leases = new Map();
  /**
   * Functions that stop each subscription when the node closes. Each takes a timeout in
   * milliseconds.
   * @type {Set<(timeout: number) => void>}
   */
  consumers = new Set();
  #goesOn = false;
  /** The number of event records read since this object last yielded to the event loop. */
  #records = 0;
  isClosing = false;
  /** @type {[status: number, text: string, cause?: number] | undefined} */
  openFailure = undefined;
  /** Receives the node's own events. @type {(record: Record) => void} */
  onEvent = () => {};
  /** @type {Handlers | undefined} */
  handlers = undefined;
  /**
   * Set if the node has a custom transport.
   * @type {import('./transport.js').Connections | undefined}
   */
  connections = undefined;

  /**
   * @param {string} [name] the node's name
   * @param {number} [timeout] the node's default timeout, in milliseconds
   */
  constructor(name = 'one', timeout = 10_000) {
    this.timeout = timeout;
    this.name = name;
    /** @type {import('./dispatch.js').Reader} */
    this.reader = { onWake: () => this.#drain() };
    this.number = addReader(this.reader);
    /** Set once the node begins to open. @type {Handle} */
    this.queue = /** @type {any} */ (undefined);
  }

  /** Called when the node has ended and no more events will arrive. */
  forget() {
    removeReader(this.number);
    this.connections?.close();
    for (const stream of this.#streams.values()) stream.fail(RING_CLOSED);
  }

  /** Marks all leases as lost: the node is closing or has halted, and no longer renews them. */
  loseLeases() {
    for (const lease of this.leases.values()) lease.lose();
  }

  #drain() {
    if (this.#goesOn) return;
    // Node.js delivers up to 1,000 wake-ups in one event loop iteration, so `#records` is not reset
    // between wake-ups.
    if (this.#records < TURN && !drain(this.queue, this.#onRecord)) return;
    // Yield to the event loop before dispatching the remaining events.
    this.#goesOn = true;
    setImmediate(() => {
      this.#goesOn = false;
      this.#records = 0;
      this.#drain();
    });
  }

  #onRecord = (/** @type {Record} */ record) => {
    this.#records++;
    const kind = record.kind;
    if (kind === RING_EV_DONE) {
      const tag = record.tag;
      const call = this.#calls[tag];
      this.#calls[tag] = undefined;
      this.#free.push(tag);
      call?.end(record);
    } else if (kind === RING_EV_BODY) {
      this.#streams.get(record.id)?.onBody(record);
    } else if (kind === RING_EV_WRITABLE) {
      this.#streams.get(record.id)?.onWritable(record);
    } else if (kind === RING_EV_REQUEST) {
      this.handlers?.onRequest(record);
    } else if (kind === RING_EV_CONNECT) {
      this.connections?.onConnect(Number(record.id), record.text());
    } else if (kind === RING_EV_CONNECT_CANCELLED) {
      this.connections?.onCancelled(Number(record.id));
    } else if (kind === RING_EV_GONE) {
      this.handlers?.onGone(record.id, record.a === 1);
    } else if (kind === RING_EV_OPENED) {
      if (record.status !== RING_OK) this.openFailure = [record.status, record.text(), record.b];
    } else if (CALL_EVENTS.has(kind)) {
      this.#calls[record.tag]?.onEvent?.(record);
    } else {
      this.onEvent(record);
    }
  };

  /**
   * Submits an operation whose completion goes to `call`.
   * @param {Call} call
   * @param {CallOptions | undefined} options
   * @param {string} [partition]
   * @param {string | Uint8Array} [key]
   * @param {string | Uint8Array} [value]
   * @param {More} [more]
   * @returns {bigint} its id
   */
  begin(call, options, partition, key, value, more) {
    checkStart(call.operation, options, partition, key, more);
    return this.#start(call, options, partition, key, value, more);
  }

  /**
   * Like `begin`, for options that have been checked.
   * @type {Calls['begin']}
   */
  #start(call, options, partition, key, value, more) {
    const signal = options?.signal;
    const timeout = options?.timeout;
    const tag = this.#free.pop() ?? this.#calls.length;
    this.#calls[tag] = call;
    const error = submit(this.queue, call.operation, tag, timeout, partition, key, value, more);
    if (error) {
      this.#calls[tag] = undefined;
      this.#free.push(tag);
      throw error;
    }
    const id = ids[6];
    const isBackground = typeof options === 'object' && options !== null && BACKGROUND in options;
    if (call.isAwaited && !isBackground) call.origin ??= sample(this.#start);
    if (signal !== undefined) {
      call.signal = signal;
      call.onAbort = () => void addon.cancel(this.queue, id);
      abort.listen(signal, call.onAbort);
    }
    return id;
  }

  /**
   * Performs an operation that completes with a single event.
   * @param {Operation} operation
   * @param {CallOptions | undefined} options
   * @param {string} [partition]
   * @param {string | Uint8Array} [key]
   * @param {string | Uint8Array} [value]
   * @param {More} [more]
   * @returns {Promise<any>}
   */
  run(operation, options, partition, key, value, more) {
    return new Promise((resolve, reject) => {
      if (options !== undefined) checkNames(operation, options);
      checkStart(operation, options, partition, key, more);
      this.#start(new Call(resolve, reject, operation), options, partition, key, value, more);
    });
  }

  /**
   * Performs a read of one key. The result of a hit in the read cache is returned at once, and any
   * other in a promise.
   * @param {Operation} operation
   * @param {CallOptions | undefined} options
   * @param {string} partition
   * @param {string | Uint8Array} key
   */
  read(operation, options, partition, key) {
    if (options !== undefined) checkNames(operation, options);
    checkStart(operation, options, partition, key);
    const record = new Record();
    words[0] = operation.op;
    if (addon.cached(this.queue, partition, key, record.bodies)) {
      record.at = ASKED;
      return operation.read(record);
    }
    return new Promise((resolve, reject) => {
      this.#start(new Call(resolve, reject, operation), options, partition, key);
    });
  }

  /**
   * Like `read`, for a get of many keys. The caller has checked the names of the options.
   * @param {Operation} operation
   * @param {CallOptions | undefined} options
   * @param {string} partition
   * @param {(string | Uint8Array)[]} keys
   * @param {(data: Buffer) => any} decode converts the data of a hit
   */
  readMany(operation, options, partition, keys, decode) {
    const more = { keys };
    checkStart(operation, options, partition, undefined, more);
    const hit = addon.cachedMany(this.queue, partition, keys);
    if (hit) return decode(hit);
    return new Promise((resolve, reject) => {
      const call = new Call(resolve, reject, operation);
      this.#start(call, options, partition, undefined, undefined, more);
    });
  }

  /**
   * Performs a synchronous query of the node's local state.
   * @template T
   * @param {{ op: number, flags: number, read: (record: Record) => T }} operation
   * @param {string | Uint8Array} [key]
   * @param {number} [limit]
   * @param {bigint} [target]
   * @returns {T}
   */
  ask(operation, key, limit = 0, target = undefined) {
    words[0] = operation.op;
    words[1] = operation.flags;
    words[3] = 0;
    floats.fill(0, 2);
    floats[3] = limit;
    if (target !== undefined) ids[4] = target;
    const record = new Record();
    const status = addon.ask(this.queue, key, record.bodies);
    if (status !== RING_OK) throw new RingError(status, undefined, nameOf(operation.op));
    record.at = ASKED;
    return operation.read(record);
  }

  /**
   * @param {bigint} id
   * @param {RingStream} stream
   */
  addStream(id, stream) {
    this.#streams.set(id, stream);
    addon.hold(1);
  }

  /** @param {bigint} id */
  removeStream(id) {
    if (this.#streams.delete(id)) addon.hold(-1);
  }
}

exports.Call = Call;
exports.Calls = Calls;
exports.errorOf = errorOf;
exports.submit = submit;
