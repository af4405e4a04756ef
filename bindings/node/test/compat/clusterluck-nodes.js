// @ts-check
'use strict';
// Starts libring/clusterluck nodes in the test's process, and wraps their callback API in promises.

const { once } = require('node:events');
const cl = require('../../compat/clusterluck/index.js');

/** @typedef {import('node:test').TestContext} TestContext */
/** @typedef {import('../../index.js').OpenOptions} OpenOptions */
/** @typedef {Awaited<ReturnType<typeof start>>} Started */

delete process.env.RING_SECRET;
delete process.env.RING_INSECURE;

/** A lease duration that outlasts any test. */
const HOUR = 3_600_000;
/** Members of these tests never die, and must not be declared dead on a loaded machine. */
const STEADY = { shards: 1, suspicionMin: 100, replaceAfter: HOUR, timeout: 30_000 };

/**
 * @param {(callback: (error: Error | null, result?: any) => void) => unknown} begin
 * @returns {Promise<any>}
 */
function outcome(begin) {
  return new Promise((resolve, reject) => {
    begin((error, result) => (error ? reject(error) : resolve(result)));
  });
}

/**
 * @param {cl.DSMServer} dsm
 * @param {cl.DLMServer} dlm
 */
function promised(dsm, dlm) {
  /** @typedef {(id: string, holder: string, retries?: number, ms?: number) => Promise<any>} Take */
  /** @typedef {(id: string, holder: string) => Promise<void>} Release */
  /** @type {(take: cl.DSMServer['post'] | cl.DLMServer['rlock']) => Take} */
  const taking = (take) => (id, holder, retries, time) =>
    outcome((done) => take(id, holder, time ?? HOUR, done, undefined, retries));
  /** @type {(release: cl.DSMServer['close'] | cl.DLMServer['runlock']) => Release} */
  const releasing = (release) => (id, holder) => outcome((done) => release(id, holder, done));
  return {
    /** @type {(id: string, n: number) => Promise<void>} */
    create: (id, n) => outcome((done) => dsm.create(id, n, done)),
    /** @type {(id: string) => Promise<{ n: number, active: number }>} */
    read: (id) => outcome((done) => dsm.read(id, done)),
    /** @type {(id: string) => Promise<void>} */
    destroy: (id) => outcome((done) => dsm.destroy(id, done)),
    post: taking(dsm.post.bind(dsm)),
    close: releasing(dsm.close.bind(dsm)),
    rlock: taking(dlm.rlock.bind(dlm)),
    wlock: taking(dlm.wlock.bind(dlm)),
    runlock: releasing(dlm.runlock.bind(dlm)),
    wunlock: releasing(dlm.wunlock.bind(dlm)),
  };
}

/**
 * Starts a one-node ring with the servers `dsm`, `dlm` and `server`. It is stopped when the test
 * ends.
 * @param {TestContext} t
 * @param {string} id
 * @param {{ cookie?: string, ringID?: string, port?: number, ring?: OpenOptions,
 *   dsm?: cl.ServerOptions }} [options]
 */
async function start(t, id, { cookie, ringID = 'ring', port = 0, ...options } = {}) {
  /** @type {string[]} */
  const warnings = [];
  /** @type {OpenOptions['log']} */
  const log = (_level, line) => void (line.startsWith('clusterluck') && warnings.push(line));
  const ring = { ...STEADY, log, logLevel: /** @type {const} */ ('error'), ...options.ring };
  const node = cl.createCluster(id, '127.0.0.1', port, { ring });
  const stop = () => once(node.stop(), 'stop');
  stopAtEnd(t, stop);
  await once(node.start(cookie, ringID), 'ready');
  const dsm = cl.createDSM(node, options.dsm).start('dsm');
  const dlm = cl.createDLM(node).start('dlm');
  const server = cl.createGenServer(node).start('server');
  await outcome((done) => dsm.load(done));
  const [kernel, gossip] = [node.kernel(), node.gossip()];
  const self = kernel.self();
  return { node, kernel, gossip, self, dsm, dlm, server, warnings, stop, ...promised(dsm, dlm) };
}

/** @type {WeakMap<TestContext, (() => Promise<unknown>)[]>} */
const stops = new WeakMap();

/**
 * Stops the nodes of a test simultaneously, which is faster.
 * @param {TestContext} t
 * @param {() => Promise<unknown>} stop
 */
function stopAtEnd(t, stop) {
  const all = stops.get(t) ?? [];
  if (all.push(stop) === 1) t.after(() => Promise.all(all.map((each) => each())));
  stops.set(t, all);
}

/**
 * Resolves when each node's view of the ring contains exactly these nodes.
 * @param {{ gossip: cl.GossipRing }[]} nodes
 */
async function formed(...nodes) {
  const ids = (/** @type {{ id(): string }[]} */ all) => String(all.map((n) => n.id()).sort());
  const expected = ids(nodes.map(({ gossip }) => gossip.kernel()));
  for (const { gossip } of nodes)
    while (ids(gossip.ring().nodes()) !== expected) await once(gossip, 'process');
}

/**
 * Joins the nodes into one ring: the first node calls `meet` for all others in one tick.
 * @param {Started[]} nodes
 */
async function meet(...nodes) {
  for (const { self } of nodes.slice(1)) nodes[0].gossip.meet(self);
  await formed(...nodes);
}

/**
 * @param {TestContext} t
 * @param {string} ids one letter for each node
 * @param {Parameters<typeof start>[2]} [options]
 */
async function startRing(t, ids, options) {
  const nodes = await Promise.all([...ids].map((id) => start(t, id, options)));
  await meet(...nodes);
  return nodes;
}

module.exports = { HOUR, formed, meet, outcome, promised, start, startRing, stopAtEnd };
