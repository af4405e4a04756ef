// @ts-check
'use strict';
// The API of the package PipeProc, implemented on libring's topics. PipeProc calls a record of a
// topic a *log*, and a consumer a *proc*.

const { planConnect } = require('./connect.js');
const { invalid, noActiveNode, translate } = require('./errors.js');
const { Live } = require('./live.js');
const { encodeLogs, readRange, topicToRead } = require('./logs.js');
const { storedName } = require('./procs.js');
const { Session } = require('./session.js');
const { planSpawn } = require('./spawn.js');
const { register } = require('./system.js');
const { waitForActiveProcs } = require('./wait.js');

/** @typedef {import('./index.js').PipeProcClient} Client */
/** @typedef {import('./procs.js').Procs} Procs */
/** @typedef {() => Session} Current the client's session; throws if there is none */

/**
 * Creates a client. Its methods do not use `this`, so a program may detach them.
 * @returns {Client}
 */
function PipeProc() {
  /** @type {Session | undefined} */
  let session;
  /** @type {ReturnType<Client['shutdown']> | undefined} */
  let closing;

  /** @type {Current} */
  function current() {
    if (!session) throw noActiveNode();
    return session;
  }

  /**
   * @param {() => import('./session.js').Plan} plan
   * @returns {Promise<boolean>} false if the client already has a node
   */
  async function start(plan) {
    if (session) return session.started.then(() => false);
    const own = (session = new Session(plan()));
    try {
      await own.started;
    } catch (error) {
      if (session === own) session = undefined;
      throw error;
    }
    if (session === own) client.pipeProcNode = { address: own.opened.address };
    return true;
  }

  /** @type {Client} */
  const client = {
    pipeProcNode: undefined,
    async spawn(options) {
      const isNew = await start(() => planSpawn(options ?? {}));
      return isNew ? 'spawned_and_connected' : 'node_already_active';
    },
    async connect(options) {
      return (await start(() => planConnect(options ?? {}))) ? 'connected' : 'already_connected';
    },
    async shutdown() {
      if (!session && closing) return closing;
      const closed = (closing = current().close());
      session = client.pipeProcNode = undefined;
      return closed.finally(() => {
        if (closing === closed) closing = undefined;
      });
    },
    ...logCalls(current),
    ...procCalls(current),
    liveProc: (options) => new Live(options, current),
  };
  return client;
}

/**
 * Runs a call, and gives its errors the messages of PipeProc.
 * @template T
 * @param {Current} current
 * @param {(session: Session) => Promise<T>} work
 * @returns {Promise<T>}
 */
async function call(current, work) {
  try {
    return await work(current());
  } catch (error) {
    throw translate(error);
  }
}

/**
 * @param {Current} current
 * @returns {Pick<Client, 'commit' | 'range' | 'revrange' | 'length'>}
 */
function logCalls(current) {
  /** @type {<T>(work: (node: import('../../index.js').RingNode) => Promise<T>) => Promise<T>} */
  const read = (work) =>
    call(current, (session) => session.order.read(() => work(session.opened.node)));
  /**
   * @param {string} topic
   * @param {import('./index.js').RangeOptions} options
   * @param {boolean} isReverse
   */
  const range = (topic, options, isReverse) =>
    read((node) => readRange(node, topic, options, isReverse));
  /** @param {unknown} logs */
  const commit = (logs) =>
    call(current, (session) => {
      const encoded = encodeLogs(logs);
      if (encoded.length === 0) throw invalid('uncommited');
      return session.order.commit(() => session.opened.commits.commit(encoded));
    });
  return {
    commit: /** @type {Client['commit']} */ (commit),
    range: (topic, options) => range(topic, { ...options }, false),
    revrange: (topic, options) => range(topic, { ...options }, true),
    length: (topic) => read((node) => topicToRead(node, topic).length()),
  };
}

/** @param {Current} current */
function procCalls(current) {
  /** @type {<T>(name: string, work: (procs: Procs) => Promise<T>) => Promise<T>} */
  const onProc = (name, work) =>
    call(current, (session) => session.order.onProc(name, () => work(session.opened.procs)));
  /** @type {Client['reclaimProc']} */
  const reclaim = (name) => onProc(name, (procs) => procs.reclaim(name));
  /** @satisfies {Partial<Client>} */
  const calls = {
    proc: (topic, given) =>
      call(current, (session) => {
        const options = { ...given };
        const work = () => session.opened.procs.claim(topic, options);
        if (session.mayCreateAtEnd(options)) return session.order.exclusive(work);
        return session.order.onProc(options.name, work);
      }),
    availableProc: (given) =>
      call(current, (session) => {
        if (!Array.isArray(given)) throw invalid('availableProc needs an array of procs');
        const list = given.map((options) => ({ ...options }));
        return session.order.exclusive(() => session.opened.procs.available(list));
      }),
    ack: (name) => onProc(name, (procs) => procs.ack(name)),
    ackCommit: (name, logs) =>
      call(current, (session) => {
        const encoded = encodeLogs(logs);
        return session.order.exclusive(() => session.opened.procs.ackCommit(name, encoded));
      }),
    reclaimProc: reclaim,
    reclaim,
    inspectProc: (name) => onProc(name, (procs) => procs.inspect(name)),
    disableProc: (name) => onProc(name, (procs) => procs.setDisabled(name, true)),
    resumeProc: (name) => onProc(name, (procs) => procs.setDisabled(name, false)),
    destroyProc: (name) => onProc(name, (procs) => procs.destroy(name)),
    systemProc: /** @type {Client['systemProc']} */ (
      (/** @type {import('./index.js').SystemProcOptions} */ given) => {
        const options = { ...given };
        return call(current, (own) => own.order.exclusive(() => register(own.opened, options)));
      }
    ),
    waitForProcs: (names) =>
      call(current, (session) => {
        const { signal } = session;
        const stored = [names || []].flat().map(storedName);
        return session.order
          .read(() => waitForActiveProcs(session.opened.node, stored, signal))
          .catch((error) => Promise.reject(signal.aborted ? noActiveNode(error) : error));
      }),
  };
  return calls;
}

module.exports = { PipeProc };
