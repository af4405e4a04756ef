// @ts-check
'use strict';
// Carries progress and results from a handler's thread to the thread of its worker.
//
// Progress overwrites shared memory, which the receiver polls, so a busy loop queues no messages. A
// result waits for the receiver's reply, so the library has it before any commit acks the job.

const { receiveMessageOnPort } = require('node:worker_threads');

/** @typedef {import('./active.js').Kind} Kind */
/** @typedef {import('./active.js').Reporter} Reporter */
/** @typedef {{ kind: Kind, json: string, needsReply: boolean }} Report */
/** @typedef {{ code: string, message: string }} Refusal */
/**
 * The words below, and the latest progress.
 * @typedef {{ words: Int32Array, bytes: Uint8Array }} Memory
 */

/** Odd while the sender writes the progress. */
const VERSION = 0;
const LENGTH = 1;
const HAS_REPLY = 2;
const WORDS = 3;
/** In milliseconds. */
const POLL_INTERVAL = 100;

const encoder = new TextEncoder();

/** The handler's end, for one run. */
class Sender {
  #port;
  #memory;
  #run;
  #hasProgress = false;

  /**
   * @param {import('node:worker_threads').MessagePort} port
   * @param {Memory} memory
   * @param {{ hasEnded: boolean }} run
   */
  constructor(port, memory, run) {
    this.#port = port;
    this.#memory = memory;
    this.#run = run;
  }

  /** @type {Reporter['report']} */
  report(kind, json) {
    if (this.#run.hasEnded) {
      if (kind === 'progress') return;
      throw toError({ code: 'RING_FENCED', message: 'result: set it before the handler ends' });
    }
    const isProgress = kind === 'progress' && Buffer.byteLength(json) <= this.#memory.bytes.length;
    if (isProgress) this.#setProgress(json);
    else this.#request(kind, json);
  }

  /** @param {string} json */
  #setProgress(json) {
    const { words, bytes } = this.#memory;
    Atomics.add(words, VERSION, 1);
    Atomics.store(words, LENGTH, encoder.encodeInto(json, bytes).written);
    Atomics.add(words, VERSION, 1);
    if (this.#hasProgress) return;
    this.#hasProgress = true;
    this.#port.postMessage({ report: { kind: 'progress', json, needsReply: false } });
  }

  /**
   * During a run, the port receives nothing but replies.
   * @param {Kind} kind
   * @param {string} json
   */
  #request(kind, json) {
    const { words } = this.#memory;
    Atomics.store(words, HAS_REPLY, 0);
    this.#port.postMessage({ report: { kind, json, needsReply: true } });
    // The notification of the previous reply may still arrive.
    while (Atomics.load(words, HAS_REPLY) === 0) Atomics.wait(words, HAS_REPLY, 0);
    const refusal = receiveMessageOnPort(this.#port)?.message;
    if (refusal) throw toError(refusal);
  }
}

/** The worker's end, for one thread. */
class Receiver {
  /** @type {Reporter | undefined} */
  #run = undefined;
  /** @type {NodeJS.Timeout | undefined} */
  #timer = undefined;
  #progress = '';

  /** @param {number} progressBytesMax */
  constructor(progressBytesMax) {
    /** @type {Memory} */
    this.memory = {
      words: new Int32Array(new SharedArrayBuffer(WORDS * Int32Array.BYTES_PER_ELEMENT)),
      bytes: new Uint8Array(new SharedArrayBuffer(progressBytesMax)),
    };
  }

  /** @param {Reporter | undefined} run the thread's current run */
  setRun(run) {
    clearInterval(this.#timer);
    this.#run = run;
  }

  /**
   * @param {Report} report
   * @param {import('node:worker_threads').Worker} worker
   */
  onReport({ kind, json, needsReply }, worker) {
    if (needsReply) {
      worker.postMessage(this.#forward(kind, json));
      Atomics.store(this.memory.words, HAS_REPLY, 1);
      Atomics.notify(this.memory.words, HAS_REPLY);
    } else {
      this.#onProgress(json);
      this.#timer = setInterval(() => this.#poll(), POLL_INTERVAL).unref();
    }
  }

  #poll() {
    const { words, bytes } = this.memory;
    const version = Atomics.load(words, VERSION);
    const json = Buffer.from(bytes.subarray(0, Atomics.load(words, LENGTH))).toString();
    // Unlike a load, an addition cannot be reordered with the reads before it.
    const isWhole = version % 2 === 0 && version === Atomics.add(words, VERSION, 0);
    if (isWhole && json !== this.#progress) this.#onProgress(json);
  }

  /** @param {string} json */
  #onProgress(json) {
    this.#progress = json;
    this.#forward('progress', json);
  }

  /**
   * @param {Kind} kind
   * @param {string} json
   * @returns {Refusal | undefined}
   */
  #forward(kind, json) {
    try {
      this.#run?.report(kind, json);
      return undefined;
    } catch (error) {
      const { code, message } = /** @type {Refusal} */ (error);
      return { code, message };
    }
  }
}

/** A handler's thread loads the addon only for this error. @param {Refusal} refusal */
function toError({ code, message }) {
  const { constants } = require('../addon.js');
  const { RingError } = require('../error.js');
  return new RingError(constants[code], message);
}

exports.Receiver = Receiver;
exports.Sender = Sender;
