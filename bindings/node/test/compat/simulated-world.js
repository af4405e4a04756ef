// @ts-check
'use strict';
// Nodes of a drop-in module on simulated hosts. They start, meet, stop and restart at random under
// chaos, and nodes that name each other must end in one cluster or report an error.

require('../../simulation.js');

const assert = require('node:assert/strict');
const { AsyncResource } = require('node:async_hooks');
const path = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const libring = require('../../index.js');

/** @typedef {import('../../simulation.js').Sim} Sim */
/**
 * A node of the module under test.
 * @typedef {object} Driver
 * @property {() => Promise<unknown>} start
 * @property {(host: string) => Promise<unknown>} meet
 * @property {() => Promise<unknown>} work one step of the workload
 * @property {() => Promise<unknown>} stop
 * @property {() => Promise<unknown>} [check] runs at the end, once the clusters have settled
 */

const COMPAT = path.resolve(__dirname, '../../compat');
const PORT = 7000;
const below = (/** @type {number} */ limit) => Math.floor(Math.random() * limit);
const pick = /** @type {<T>(items: T[]) => T} */ (items) => items[below(items.length)];
const addressOf = (/** @type {string} */ host) => `${host}:${PORT}`;

/** The current life of each host, by its address. @type {Map<string, Life>} */
const lives = new Map();

// The checks need to know each node's cluster, which the modules do not reveal.
const { open } = libring;
libring.open = async (options) => {
  const life = lives.get(String(options?.listen));
  const node = await (life && options?.join ? life.world.join(life, options) : open(options));
  life?.onOpen(node);
  return node;
};

/** A node of the module, from its start to its stop. */
class Life {
  /** @type {'starting' | 'up' | 'ended'} */
  stage = 'starting';
  /** The ids of the clusters that it has been in, the current one first. @type {string[]} */
  clusters = [];
  hasHadPeers = false;
  /** The nodes that it has met on request. @type {Set<Life>} */
  met = new Set();
  /** Its warnings. @type {string[]} */
  reports = [];
  /** @type {Driver | undefined} */
  driver;
  /** @type {import('../../index.js').RingNode | undefined} */
  node;

  /**
   * @param {World} world
   * @param {string} host
   */
  constructor(world, host) {
    this.world = world;
    this.host = host;
    this.id = `${host}.${world.nextNumber()}`;
    this.base = world.baseOf(host).map(addressOf);
  }

  /** @param {import('../../index.js').RingNode} node */
  onOpen(node) {
    this.node = node;
    this.world.opened.add(node.whoami());
    this.clusters.unshift(node.clusterId());
    this.note(`is in cluster ${node.clusterId()}`);
    this.hasHadPeers ||= node.members().length > 1;
    const self = node.whoami();
    node.on('member', ({ member }) => (this.hasHadPeers ||= member !== self));
  }

  /** @param {string} text */
  report(text) {
    this.reports.push(text);
    this.note(text);
  }

  /** @param {string} text */
  note(text) {
    this.world.sim.note(`${this.id} ${text}`);
    if (process.env.RING_SEED) console.log(this.world.sim.now(), this.id, text);
  }
}

class World {
  isCalm = false;
  /** Whether a node has been killed, or has reported that it took data with it. */
  hasDeath = false;
  /** The ids of the members whose open has succeeded. @type {Set<bigint>} */
  opened = new Set();
  #lastNumber = 0;
  #layout = pick(['all', 'first', 'none']);
  /** Until this time, the even hosts and the odd hosts form two large clusters. */
  #unitesAt = pick([0, 0, 0, 40_000]);
  #create;
  /** The context of the scenario, whose timers also run while a host is blocked. */
  #scenario = new AsyncResource('scenario');

  /**
   * @param {Sim} sim
   * @param {(life: Life) => Driver} create
   * @param {boolean} hasBase whether the module has the option `base`
   */
  constructor(sim, create, hasBase) {
    this.sim = sim;
    this.hosts = Array.from({ length: this.#unitesAt ? 6 : 3 + below(3) }, (_, at) => `n${at}`);
    this.#create = create;
    if (!hasBase) this.#layout = 'none';
  }

  nextNumber() {
    return ++this.#lastNumber;
  }

  /** @param {string} host */
  baseOf(host) {
    if (this.#layout === 'all') return this.hosts;
    return this.#layout === 'first' && host !== 'n0' ? ['n0'] : [];
  }

  /** @returns {Life[]} */
  get running() {
    return [...lives.values()].filter(({ stage }) => stage === 'up');
  }

  async run() {
    lives.clear();
    for (const host of this.hosts) this.sim.host(host, () => this.#main(host));
    const quiet = this.#unitesAt;
    const chaos = sleep(quiet).then(() => this.sim.chaos(120_000 - quiet));
    await Promise.all([chaos, below(4) === 0 && this.#kill()]);
    this.isCalm = true;
    for (let seconds = 0, problem; (problem = this.#problem()); seconds++) {
      assert.ok(seconds < 120, problem);
      await sleep(1000);
    }
    for (const { host, driver } of this.running) await this.sim.on(host, () => driver?.check?.());
  }

  /**
   * Often abandons a join at a random step, as its timers may. The program is blocked until then,
   * so its node may already be a voter. The destination may fall silent at that moment.
   * @param {Life} life
   * @param {import('../../index.js').OpenOptions} options
   */
  join(life, options) {
    if (this.isCalm || below(3) > 0) return open(options);
    const abandoned = new AbortController();
    const time = 1 + below(pick([20, 400, 4000, 4000]));
    const [destination] = String(options.join).split(':');
    this.sim.stall(life.host, time + 1);
    const abandon = () => {
      life.note('abandons its join');
      if (!this.isCalm && below(3) === 0) this.sim.pause(destination, pick([3000, 15_000]));
      abandoned.abort();
    };
    let isVoter = false;
    const inspect = async () => (isVoter = await this.#hasOpeningVoter(destination, life));
    this.#scenario.runInAsyncScope(() => {
      setTimeout(inspect, time - Math.min(time, 50));
      setTimeout(abandon, time);
    });
    if (options.signal?.aborted) abandoned.abort();
    options.signal?.addEventListener('abort', () => abandoned.abort());
    return open({ ...options, signal: abandoned.signal }).catch((error) => {
      // The module would catch an error that is thrown here.
      if (isVoter) setImmediate(() => assert.fail(`${life.id} has abandoned a voter`));
      throw error;
    });
  }

  /**
   * Whether the cluster of `host` counts on the vote of a node that `life` is still opening.
   * @type {(host: string, life: Life) => Promise<boolean>}
   */
  async #hasOpeningVoter(host, life) {
    const { node, stage } = lives.get(addressOf(host)) ?? {};
    // A killed host may have left such a voter behind.
    if (!node || stage === 'ended' || this.hasDeath) return false;
    const check = async () => {
      const { voters } = await node.partition('p').info();
      const own = node.members().filter(({ address }) => address === addressOf(life.host));
      return own.some(({ id }) => voters.includes(id) && !this.opened.has(id));
    };
    return this.sim.on(host, check).catch(() => false); // the node may be closed or cut off
  }

  async #kill() {
    await sleep(60_000 + below(50_000));
    const host = pick(this.hosts);
    this.#noteDeath(host);
    this.sim[below(2) ? 'crash' : 'powerCut'](host);
    await sleep(below(9000));
    this.sim.restart(host);
  }

  /** @param {string} host */
  #noteDeath(host) {
    const life = lives.get(addressOf(host));
    if (!life || life.stage === 'ended') return;
    life.stage = 'ended';
    life.note('is killed');
    this.hasDeath = true;
  }

  /** Often holds up a host during the next moments, which random faults would rarely hit. */
  #disturb() {
    if (below(4) > 0 || this.sim.now() < this.#unitesAt) return;
    const [fault, host] = [pick(/** @type {const} */ (['pause', 'stall'])), pick(this.hosts)];
    const time = pick([100, 3000, 6000, 9000, 15_000]);
    setTimeout(() => this.isCalm || this.sim[fault](host, time), below(pick([10, 100, 400])));
  }

  /** The large clusters meet, while most other programs are blocked. @param {Life[]} pair */
  #unite(...pair) {
    this.#unitesAt = 0;
    for (const life of this.running)
      if (!pair.includes(life) && below(5) > 0) this.sim.stall(life.host, pick([4000, 8000]));
  }

  /** @param {string} host */
  async #main(host) {
    this.#noteDeath(host);
    // Each process has its own module variables.
    for (const file of Object.keys(require.cache))
      if (file.startsWith(COMPAT)) delete require.cache[file];
    for (;;) {
      await sleep(below(pick([10, 10_000])));
      const life = new Life(this, host);
      lives.set(addressOf(host), life);
      await this.#live(life);
    }
  }

  /** @param {Life} life */
  async #live(life) {
    const driver = (life.driver = this.#create(life));
    const succeeds = (/** @type {string} */ what, /** @type {Promise<unknown>} */ call) =>
      call.then(
        () => (life.note(`${what} has succeeded`), true),
        (error) => {
          assert.match(String(error.code), /^RING_/, error);
          life.report(`${what} has failed: ${error.message}`);
          return false;
        },
      );
    this.#disturb();
    if (await succeeds('start', driver.start())) {
      life.stage = 'up';
      const hasWarned = life.reports.some((text) => /starts alone/.test(text));
      assert.ok(life.hasHadPeers || hasWarned || !life.base.length, `${life.id} starts alone`);
      const meet = async () => {
        const side = (/** @type {Life} */ { host }) => this.hosts.indexOf(host) % 2;
        const isOpen = this.sim.now() >= this.#unitesAt;
        const other = pick(this.running.filter((it) => isOpen || side(it) === side(life)));
        life.note(`meets ${other.id}`);
        if (this.#unitesAt && side(other) !== side(life)) this.#unite(life, other);
        else this.#disturb();
        if (await succeeds('meet', driver.meet(other.host))) life.met.add(other);
      };
      void this.#repeat(life, 1500, driver.work);
      void this.#repeat(life, life.base.length ? 120_000 : 25_000, meet);
      await sleep(this.#unitesAt + below(pick([60_000, 400_000])));
      while (this.isCalm) await sleep(1000);
    }
    life.stage = 'starting';
    life.note('stops');
    this.#disturb();
    if (!(await succeeds('stop', driver.stop()))) this.hasDeath = true;
    life.stage = 'ended';
  }

  /** @type {(life: Life, pause: number, step: () => Promise<unknown>) => Promise<void>} */
  async #repeat(life, pause, step) {
    for (;;) {
      await sleep(below(pause));
      if (life.stage !== 'up' || this.isCalm) return;
      await step();
    }
  }

  /** @returns {string | undefined} why the clusters have not settled */
  #problem() {
    const { running } = this;
    const hasReported = (/** @type {Life} */ life) =>
      running.some(
        ({ clusters, reports }) =>
          clusters[0] === life.clusters[0] && reports.some((text) => /cannot form/.test(text)),
      );
    for (const life of lives.values()) {
      const hasFailed = life.reports.some((text) => text.startsWith('start has failed'));
      if (life.stage !== 'up' && !hasFailed && !this.hasDeath) return `${life.id} is not up`;
      for (const other of life.stage === 'up' ? running : []) {
        const isNamed = life.met.has(other) || life.base.includes(addressOf(other.host));
        if (isNamed && life.clusters[0] !== other.clusters[0] && ![life, other].some(hasReported))
          return `${life.id} names ${other.id}, but they stay apart and report nothing`;
      }
    }
    return undefined;
  }
}

module.exports = { Life, PORT, World, addressOf, below, pick };
