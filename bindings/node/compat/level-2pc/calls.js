// @ts-check
'use strict';
// The program's reads and writes: their order, their grouping and their timeout.
//
// Waiting writes are grouped into a batch. Only one batch is committed at a time, so writes keep
// their order. Likewise, reads share one lookup of the *head key*, which every batch updates
// (`partition.js`). A lookup serves all reads that began before it.

const { failure, toError } = require('../shared/callbacks.js');

/** @typedef {import('./session.js').Session} Session */
/** @typedef {import('./store.js').Change} Change */
/** @typedef {import('./store.js').Done} Done */
/**
 * @typedef {object} Call
 * @property {Done} done
 * @property {number} deadline
 * @property {Change[]} [changes] undefined for a read
 * @property {number} bytes
 * @property {boolean} [isSent] the write may have happened
 * @property {boolean} [isAlone] the call's group was refused, so it is resent alone
 */
/**
 * @typedef {object} Gate
 * @property {() => Session | undefined} forWrites the session, if writes may begin
 * @property {() => Session | undefined} forReads
 * @property {(isWaiting: boolean) => void} onBacklog
 * @property {() => string} obstacle why calls cannot begin or end
 */

const CALLS_MAX = 1 << 20;
const BYTES_MAX = 256 << 20;
const GROUP_CHANGES = 2048;
const GROUP_BYTES = 512 << 10;

class Calls {
  /** Every call that has not ended, oldest first. @type {Set<Call>} */
  #open = new Set();
  /** Writes that are not sent yet. @type {Set<Call>} */
  #writes = new Set();
  /** Reads that wait for the head key (`partition.js`) to be read. @type {Set<Call>} */
  #reads = new Set();
  /**
   * The latest write that was made while the cluster could not accept writes.
   * @type {Call | undefined}
   */
  #backlog;
  #bytes = 0;
  #isCommitting = false;
  #isReading = false;
  #isScheduled = false;
  #gate;
  #timeout;

  /** @param {Gate} gate @param {number} timeout */
  constructor(gate, timeout) {
    this.#gate = gate;
    this.#timeout = timeout;
  }

  get isIdle() {
    return this.#open.size === 0;
  }

  /** @param {Change[]} changes @param {Done} done @returns {void} */
  write(changes, done) {
    let bytes = 0;
    for (const { key, value } of changes) bytes += key.length + (value?.length ?? 0);
    const call = { done, deadline: performance.now() + this.#timeout, changes, bytes };
    if (!this.#admit(call, this.#writes) || this.#gate.forWrites()) return;
    const isFirst = !this.#backlog;
    this.#backlog = call;
    if (isFirst) this.#gate.onBacklog(true);
  }

  /** @param {Done} done @returns {void} */
  read(done) {
    this.#admit({ done, deadline: performance.now() + this.#timeout, bytes: 0 }, this.#reads);
  }

  /**
   * Schedules a task that fails overdue calls and starts those that can run.
   * @returns {void}
   */
  drive() {
    if (this.#isScheduled || this.isIdle) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#expire();
      if (!this.#isCommitting && this.#writes.size > 0) void this.#commit();
      if (!this.#isReading && this.#reads.size > 0) void this.#catchUp();
    });
  }

  /**
   * Ends all calls. Writes fail. Reads fail if `failReads` is set, and otherwise use the current
   * state of the local database.
   * @param {Error} error
   * @param {boolean} failReads
   * @returns {void}
   */
  endAll(error, failReads) {
    for (const call of this.#open) this.#end(call, call.changes || failReads ? error : undefined);
  }

  /** @param {Call} call @param {Set<Call>} queue */
  #admit(call, queue) {
    if (this.#open.size >= CALLS_MAX || (this.#bytes > BYTES_MAX && call.changes)) {
      const text = 'too many calls are waiting: wait for their callbacks before you make more';
      process.nextTick(call.done, failure('RING_AGAIN', text));
      return false;
    }
    this.#bytes += call.bytes;
    this.#open.add(call);
    queue.add(call);
    this.drive();
    return true;
  }

  #expire() {
    const now = performance.now();
    let error;
    for (const call of this.#open) {
      if (call.deadline > now) break;
      error ??= failure(
        'RING_TIMEOUT',
        `no result in ${this.#timeout} ms: ${this.#gate.obstacle()}`,
      );
      this.#end(call, error);
    }
  }

  async #commit() {
    const session = this.#gate.forWrites();
    if (!session) return;
    const group = this.#takeGroup();
    const { deadline } = group[group.length - 1];
    this.#isCommitting = true;
    session.busy++;
    let revision;
    try {
      const changes = group.flatMap((call) => call.changes ?? []);
      revision = await session.commit(changes, deadline);
    } catch (error) {
      this.#onRefused(group, toError(error));
    }
    if (group.some((call) => call === this.#backlog && call.isSent)) this.#endBacklog();
    // Each batch costs every node several messages. So while few writes are queued, the next batch
    // waits until the current batch is confirmed, and collects more writes meanwhile.
    const next = () => {
      this.#isCommitting = false;
      this.drive();
    };
    const isPipelined = this.#writes.size >= GROUP_CHANGES || this.#backlog !== undefined;
    if (isPipelined) next();
    if (revision !== undefined) await this.#finish(group, session.confirm(revision, deadline));
    if (!isPipelined) next();
    session.busy--;
  }

  #takeGroup() {
    const group = [];
    let [changes, bytes] = [0, 0];
    for (const call of this.#writes) {
      changes += call.changes?.length ?? 0;
      bytes += call.bytes;
      if (group.length > 0 && (changes > GROUP_CHANGES || bytes > GROUP_BYTES)) break;
      this.#writes.delete(call);
      call.isSent = true;
      group.push(call);
      if (call.isAlone) break;
    }
    return group;
  }

  /** @param {Call[]} group @param {Error} error */
  #onRefused(group, error) {
    const { code, outcomeUnknown } = Object(error);
    for (const call of group) call.isSent = outcomeUnknown === true;
    if (group.length > 1 && !outcomeUnknown && code !== 'RING_TIMEOUT') {
      // One write that breaks a limit must not fail the others.
      const again = group.filter((call) => this.#open.has(call));
      for (const call of again) call.isAlone = true;
      this.#writes = new Set([...again, ...this.#writes]);
    } else for (const call of group) this.#end(call, error);
  }

  async #catchUp() {
    const session = this.#gate.forReads();
    if (!session) return;
    const group = [...this.#reads];
    this.#reads.clear();
    this.#isReading = true;
    session.busy++;
    await this.#finish(group, session.catchUp(group[group.length - 1].deadline));
    session.busy--;
    this.#isReading = false;
    this.drive();
  }

  /** @param {Call[]} group @param {Promise<void>} outcome */
  async #finish(group, outcome) {
    const error = await outcome.then(() => undefined, toError);
    for (const call of group) this.#end(call, error);
  }

  /** @param {Call} call @param {Error | undefined} error */
  #end(call, error) {
    if (!this.#open.delete(call)) return;
    (call.changes ? this.#writes : this.#reads).delete(call);
    this.#bytes -= call.bytes;
    if (call === this.#backlog) this.#endBacklog();
    if (!error) return process.nextTick(call.done);
    const outcomeUnknown = call.isSent === true;
    let { code = 'RING_INVALID' } = Object(error);
    if (outcomeUnknown && code === 'RING_TIMEOUT') code = 'RING_OUTCOME_UNKNOWN';
    const own = Object.assign(failure(code, error.message, error), { outcomeUnknown });
    process.nextTick(call.done, own);
  }

  #endBacklog() {
    this.#backlog = undefined;
    this.#gate.onBacklog(false);
  }
}

exports.Calls = Calls;
