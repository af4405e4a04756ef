// @ts-check
'use strict';
// Three machines in network namespaces, each with the Express service of the guides under PM2.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { randomBytes } = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs');
const http = require('node:http');
const os = require('node:os');
const path = require('node:path');
const readline = require('node:readline');
const { text } = require('node:stream/consumers');
const { setTimeout: sleep } = require('node:timers/promises');
const { ROOT } = require('../manual.js');
const { findBuilt } = require('../nodes.js');
const { prepare, programOf, until } = require('./daemon.js');

/** @typedef {import('node:test').TestContext} TestContext */

const GUIDE = fs.readFileSync(path.join(ROOT, 'docs/guide/growing.md'), 'utf8');
const [ALONE, FIRST] = [...GUIDE.matchAll(/^ *```text\n *(\{.*?)```/gms)].map(([, json]) =>
  JSON.parse(json),
);
/** The names and addresses of the further machines. */
const OTHERS = [...GUIDE.matchAll(/^ *\| \w+ \| `(\w+)` \| `([\d.:]+)` \|$/gm)].map(
  ([, name, listen]) => ({ name, listen }),
);
const SECRET = randomBytes(32).toString('hex');
const WORKERS = 2;
const PORT = 3000;
/** In milliseconds. A busy machine may take longer than the default `timeout` of a node. */
const TIMEOUT = 180_000;

/** The machine's reverse proxy, whose Unix socket leads out of the namespace. */
const PROXY = `
  const net = require('node:net');
  const server = net.createServer((visitor) => {
    const service = net.connect(${PORT}, '127.0.0.1');
    require('node:stream').pipeline(visitor, service, visitor, () => {});
  });
  server.listen(process.argv[1], () => console.log('listening'));`;

class Machine {
  #enter;
  #daemon;
  #place;
  #socket;
  #starts = 0;

  /**
   * @param {TestContext} t
   * @param {{ name: string, listen: string }} place
   * @param {string} holder a process in its namespaces
   */
  constructor(t, place, holder) {
    this.name = place.name;
    this.#place = place;
    const namespaces = ['--user', '--net', '--uts', '--preserve-credentials'];
    this.#enter = ['nsenter', `--target=${holder}`, ...namespaces];
    const [, head, opening] = /(.*)\n\n(.*)/.exec(programOf('growing.md', 'ring.json')) ?? [];
    const service = programOf('replacing-redis.md', '// server.mjs');
    const program = `${head}\n${service.replace(/const node = await open.*/, opening)}`;
    this.#daemon = prepare(t, program, PORT, this.#enter);
    this.directory = path.join(this.#daemon.cwd, 'ring');
    this.#socket = path.join(this.#daemon.cwd, 'http.sock');
  }

  /** @param {TestContext} t */
  async startProxy(t) {
    const proxy = this.#spawn(process.execPath, '-e', PROXY, this.#socket);
    t.after(() => proxy.kill());
    await once(proxy.stdout, 'data');
  }

  /** Writes `ring.json`. @param {'alone' | 'with peers'} kind */
  configure(kind) {
    const given = kind === 'alone' ? ALONE : { ...FIRST, ...this.#place, secret: SECRET };
    const options = { ...given, data: this.directory, timeout: TIMEOUT };
    fs.writeFileSync(path.join(this.#daemon.cwd, 'ring.json'), JSON.stringify(options));
  }

  async start() {
    await (this.#starts ? this.#daemon.pm2('start', 'quick') : this.#daemon.start(WORKERS));
    await this.#waitForWorkers(WORKERS);
  }

  /** Reloads all workers, or the one with an id. @param {number} [id] */
  async reload(id) {
    await this.#daemon.pm2('reload', String(id ?? 'quick'));
    await this.#waitForWorkers(id === undefined ? WORKERS : 1);
  }

  stop() {
    return this.#daemon.stop(this.#starts, { hasPeers: true });
  }

  /** Runs the command without a secret. @param {string[]} words */
  async ring(...words) {
    const child = this.#spawn(findBuilt('ring', 'ring-cli'), '--data', this.directory, ...words);
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr)]);
    return { stdout, stderr };
  }

  /**
   * Waits for exactly these notes, which the guide must quote. The cluster must be healthy, except
   * that two members are too few for three replicas.
   * @param {number} members
   * @param {string[]} notes
   * @returns {Promise<{ members: { name: string, address: string, boot: number }[] }>}
   */
  async waitForStatus(members, ...notes) {
    for (const note of notes) assert.ok(GUIDE.includes(`\`${note}\``), note);
    const state = members === 2 ? 'at risk' : 'healthy';
    const problems = members === 2 ? ['fewer replicas'] : [];
    const deadline = performance.now() + TIMEOUT;
    for (;;) {
      const status = JSON.parse((await this.ring('status', '--json')).stdout || '{}');
      const hasTexts = matches(status.problems, problems) && matches(status.notes, notes);
      if (status.state === state && status.members.length === members && hasTexts) return status;
      if (performance.now() > deadline)
        assert.fail(`expected ${members}, [${notes}]: ${Object.values(await this.ring('status'))}`);
      await sleep(200);
    }
  }

  /**
   * Sends a request on a new connection, and does not repeat it.
   * @param {string} method @param {string} path
   */
  async request(method, path, cookie = '') {
    const headers = { cookie, connection: 'close' };
    const request = http.request({ socketPath: this.#socket, method, path, headers }).end();
    /** @type {http.IncomingMessage} */
    const response = (await once(request, 'response'))[0];
    return {
      status: response.statusCode,
      cookie: response.headers['set-cookie']?.[0].split(';')[0],
      remaining: Number(response.headers['x-ratelimit-remaining']),
      text: await text(response),
    };
  }

  /** @param {number} count */
  async #waitForWorkers(count) {
    this.#starts += count;
    await until(() => this.#daemon.find('out.log', /^(http:.*)/gm).length === this.#starts);
  }

  /** @param {string[]} words */
  #spawn(...words) {
    const [command, ...rest] = [...this.#enter, ...words];
    return spawn(command, rest, { env: { PATH: process.env.PATH } });
  }
}

/** @param {string[] | undefined} texts @param {string[]} parts */
function matches(texts = [], parts) {
  return texts.length === parts.length && parts.every((part, at) => texts[at].includes(part));
}

/**
 * Returns no machines, and skips the test, where network namespaces are unavailable.
 * @param {TestContext} t
 */
async function threeMachines(t) {
  const network = spawn(path.join(ROOT, 'tests/network/machines'));
  const errors = text(network.stderr);
  const lines = readline.createInterface({ input: network.stdout });
  const { value: holders } = await lines[Symbol.asyncIterator]().next();
  if (!holders) {
    const cause = (await errors).trim().replaceAll('\n', ' ');
    const reason = `Express on three machines: no network namespaces: ${cause}`;
    fs.appendFileSync(process.env.RING_SKIPS ?? os.devNull, `${reason}\n`);
    assert.ok(!process.env.RING_NO_SKIPS, reason);
    t.skip(reason);
    return [];
  }
  const places = [{ name: FIRST.name, listen: FIRST.listen }, ...OTHERS];
  try {
    const machines = places.map((place, at) => new Machine(t, place, holders.split(' ')[at]));
    for (const machine of machines) await machine.startProxy(t);
    return machines;
  } finally {
    t.after(() => network.stdin.end()); // last, because PM2 is stopped inside the namespaces
  }
}

exports.Machine = Machine;
exports.threeMachines = threeMachines;
