// @ts-check
'use strict';
// libring/borough on processes that are killed, paused and cut off.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { Program, ROUNDS, seeded, split, until } = require('./processes.js');

/** @typedef {InstanceType<typeof Program> & { address: string, writes: number }} Node */

const PARTITIONS = ['put', 'batch', 'request'];

/** Three nodes that write continuously, and their acknowledged writes. */
class Cluster {
  /** @type {Node[]} */
  nodes = [];
  /** @type {{ name: string, key: string }[]} */
  written = [];

  /**
   * @param {import('node:test').TestContext} t
   * @param {string} [location] shared by the nodes
   */
  constructor(t, location) {
    this.t = t;
    this.options = { subnode: { skiff: { location } }, ring: { shards: 2 } };
  }

  /** Starts a new node, or restarts a killed one. @param {Node[]} base */
  async start(base) {
    const program = new Program(this.t, path.join(__dirname, 'borough-program.js'));
    const node = Object.assign(program, { address: '', writes: 0 });
    node.on('written', (write) => (node.writes++, this.written.push(write)));
    node.address = await node.call('start', { ...this.options, base: base.map((n) => n.address) });
    node.port = Number(node.address.split(':')[1]);
    this.nodes.push(node);
  }

  /** @param {Node[]} victims */
  async kill(victims) {
    await Promise.all(victims.map((node) => node.kill()));
    this.nodes = this.nodes.filter((node) => node.isAlive);
  }

  /** Waits until each node has acknowledged further writes. @param {Node[]} nodes */
  async progress(nodes) {
    const before = nodes.map(({ writes }) => writes);
    await until('writes continue', () => nodes.every((node, i) => node.writes >= before[i] + 6));
  }

  /** Waits until the cluster can lose a node again. */
  async whole() {
    const ports = this.nodes.map(({ port }) => port).sort();
    for (const name of PARTITIONS) {
      let last = '';
      await until(`${name} has a replica on each of ${ports}`, async () => {
        /** @type {{ id: string, connected: boolean }[]} */
        const peers = await this.nodes[0].call('replicas', name).catch((e) => [{ id: `${e}` }]);
        last = JSON.stringify(peers);
        const held = peers.map(({ id, connected }) => (connected ? Number(id.split('/')[4]) : 0));
        return held.sort().join() === ports.join();
      }).catch((error) => assert.fail(`${error.message}; the last answer was ${last}`));
    }
    await this.progress(this.nodes);
  }

  /** @param {'kill' | 'pause' | 'cut'} fault @param {Node} victim */
  async inflict(fault, victim) {
    this.t.diagnostic(`${fault} ${victim.address}`);
    const others = this.nodes.filter((node) => node !== victim);
    if (fault === 'kill') await this.kill([victim]);
    else if (fault === 'pause') victim.pause();
    else split([victim], others);
    await this.progress(others);
    if (fault === 'kill') await this.start(others);
    else if (fault === 'pause') victim.resume();
    else split(this.nodes);
    await this.whole();
  }

  async check() {
    const written = [...this.written];
    for (const [place, name] of PARTITIONS.entries()) {
      const stored = new Set(await this.nodes[place].call('read', name));
      const keys = written.flatMap((write) => (write.name === name ? write.key : []));
      assert.ok(keys.length > 0);
      assert.deepEqual(
        keys.filter((key) => !stored.has(key)),
        [],
        `lost in ${name}`,
      );
    }
    this.t.diagnostic(`${written.length} acknowledged writes were found`);
  }
}

/** @param {import('node:test').TestContext} t */
async function writesStayInMemory(t) {
  const { below, pick } = seeded(t, 1);
  const cluster = new Cluster(t);
  while (cluster.nodes.length < 3) await cluster.start(cluster.nodes.slice(0, 1));
  // Kill the first node, which until a moment ago held the only copy of the data.
  await cluster.inflict('kill', cluster.nodes[0]);
  for (let round = 0; round < ROUNDS; round++) {
    /** @type {('kill' | 'pause' | 'cut')[]} */
    const faults = round === 0 ? ['pause', 'cut'] : ['kill', 'pause', 'cut'];
    while (faults.length > 0)
      await cluster.inflict(faults.splice(below(faults.length), 1)[0], pick(cluster.nodes));
  }
  await cluster.check();
}

/** @param {import('node:test').TestContext} t */
async function writesStayOnDisk(t) {
  const { pick } = seeded(t, 2);
  const location = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  process.on('exit', () => fs.rmSync(location, { recursive: true }));
  const cluster = new Cluster(t, location);
  while (cluster.nodes.length < 3) await cluster.start(cluster.nodes.slice(0, 1));
  for (let round = 0; round < ROUNDS; round++) {
    await cluster.inflict(pick(['kill', 'pause', 'cut']), pick(cluster.nodes));
    await cluster.kill(cluster.nodes);
    // As in the first start, each node is up before the next one starts.
    while (cluster.nodes.length < 3) await cluster.start(cluster.nodes.slice(0, 1));
    await cluster.whole();
    await cluster.check();
  }
}

module.exports = { writesStayInMemory, writesStayOnDisk };
