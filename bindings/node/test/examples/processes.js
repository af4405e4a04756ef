// @ts-check
'use strict';
// Three members, each in a process that a test can kill and start again.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const readline = require('node:readline');
const { open } = require('../../index.js');

const NAMES = ['a', 'b', 'c'];

/** A program that opens a member as NAME, LISTEN and PEERS say, and then prints a line. */
class Processes {
  #folder = fs.mkdtempSync(path.join(os.tmpdir(), 'libring-'));
  #addresses = NAMES.map((name) => `unix:${this.#folder}/${name}.sock`);
  #args;
  #env;
  /** @type {Map<string, import('node:child_process').ChildProcess>} */
  #children = new Map();
  /** @type {import('../../index.js').RingNode | undefined} */
  #client = undefined;

  /**
   * @param {import('node:test').TestContext} t
   * @param {string[]} args those of `node`
   */
  constructor(t, args) {
    this.#args = args;
    this.#env = { ...process.env, PEERS: this.#addresses.join() };
    t.after(async () => {
      await this.#client?.close();
      await Promise.all(NAMES.map((name) => this.end(name, 'SIGKILL')));
      fs.rmSync(this.#folder, { recursive: true });
    });
  }

  /**
   * @param {string} name
   * @returns {Promise<string>} the line
   */
  async start(name) {
    const child = spawn(process.execPath, this.#args, {
      cwd: this.#folder,
      env: { ...this.#env, NAME: name, LISTEN: this.#addresses[NAMES.indexOf(name)] },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    this.#children.set(name, child);
    for await (const line of readline.createInterface({ input: child.stdout })) return line;
    return assert.fail(`${name} has exited`);
  }

  /**
   * @param {string} name
   * @param {NodeJS.Signals} signal
   * @returns {Promise<number | null | undefined>} the exit code
   */
  async end(name, signal) {
    const child = this.#children.get(name);
    if (child?.kill(signal)) await once(child, 'exit');
    return child?.exitCode;
  }

  /** Opens a client, which closes with the test. */
  async connect() {
    this.#client = await open({ client: true, join: this.#addresses, timeout: 60_000 });
    return this.#client;
  }
}

exports.NAMES = NAMES;
exports.Processes = Processes;
