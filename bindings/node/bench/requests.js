// @ts-check
'use strict';
// Measures requests per second between two Node.js processes, compared with NATS and its official
// client. It needs `nats-server`, and a release build of the library.
//
//     npm ci --prefix bench/peers
//     node bench/requests.js [--rounds 7] [--seconds 2]
//
// This process sends requests of 64 bytes, and checks that each reply is the request's body. For
// libring, it is a client, and the responder is a member in memory. For NATS, a nats-server relays
// between this process and the responder. All have default options, and share the same cores. The
// systems alternate, and ratios are taken within a round.
//
// Not measured: a network, TLS, handlers that do work, several responders.

const assert = require('node:assert/strict');
const { fork, spawn } = require('node:child_process');
const { once } = require('node:events');
const { createRequire } = require('node:module');
const os = require('node:os');
const path = require('node:path');
const { parseArgs } = require('node:util');
const { open } = require('../index.js');
const { reservePort } = require('../test/reserve-port.js');

/** @typedef {import('node:child_process').ChildProcess} ChildProcess */
/** @typedef {(body: Buffer) => Promise<Uint8Array>} Echo */
/** @typedef {{ echo: Echo, close(): Promise<void> }} Requester */

const BYTES = 64;
const IN_FLIGHT = [1, 256];
/** The timeout of a request in milliseconds. NATS's default of 1 s would end a run at a stall. */
const TIMEOUT = 10_000;
/** @type {{ [system: string]: (address: string) => Promise<void> }} */
const RESPONDERS = { libring: respondWithLibring, nats: respondWithNats };

/**
 * Ends the benchmark if a server exits early, and kills the server when the benchmark ends.
 * @template {ChildProcess} T
 * @param {T} server
 * @returns {T}
 */
function supervise(server) {
  server.on('exit', () => assert.fail(`${server.spawnargs.join(' ')} has exited`));
  process.on('exit', () => server.kill('SIGKILL'));
  return server;
}

/**
 * Starts a responder in a process of its own, and waits until it accepts requests.
 * @param {string} system
 * @param {string} address
 */
async function startResponder(system, address) {
  await once(supervise(fork(__filename, ['--respond', system, '--address', address])), 'message');
}

/** @returns {Promise<Requester>} */
async function startLibring() {
  const address = `127.0.0.1:${await reservePort()}`;
  await startResponder('libring', address);
  const node = await open({ client: true, join: address });
  return {
    echo: async (body) => (await node.request('key', 'echo', body, { timeout: TIMEOUT })).body,
    close: () => node.close(),
  };
}

/** @param {string} address */
async function respondWithLibring(address) {
  const node = await open({ memory: true, listen: address });
  node.handle('echo', (request) => request.body);
}

/** @returns {Promise<Requester>} */
async function startNats() {
  const port = await reservePort();
  const flags = ['--addr', '127.0.0.1', '--port', String(port)];
  const server = supervise(spawn('nats-server', flags, { stdio: ['ignore', 'inherit', 'pipe'] }));
  let output = '';
  await new Promise((resolve) =>
    server.stderr.on('data', (text) => (output += text).includes('is ready') && resolve(undefined)),
  );
  const address = `127.0.0.1:${port}`;
  await startResponder('nats', address);
  const connection = await connectToNats(address);
  return {
    echo: async (body) => (await connection.request('echo', body, { timeout: TIMEOUT })).data,
    close: () => connection.close(),
  };
}

/** @param {string} address */
async function respondWithNats(address) {
  const connection = await connectToNats(address);
  // A callback avoids the promise that the subscription's iterator needs for each message.
  connection.subscribe('echo', {
    /**
     * @param {Error | null} error
     * @param {{ data: Uint8Array, respond(body: Uint8Array): boolean }} message
     */
    callback(error, message) {
      if (error) throw error;
      message.respond(message.data);
    },
  });
  await connection.flush();
}

/** @param {string} address */
function connectToNats(address) {
  const requirePeer = createRequire(path.join(__dirname, 'peers/package.json'));
  return requirePeer('@nats-io/transport-node').connect({ servers: address });
}

/**
 * @param {Echo} echo
 * @param {number} inFlight
 * @param {number} seconds
 * @returns {Promise<number>} requests per second
 */
async function rate(echo, inFlight, seconds) {
  const begin = performance.now();
  let sent = 0;
  const caller = async () => {
    const body = Buffer.alloc(BYTES, 'x');
    while (performance.now() - begin < seconds * 1000) {
      body.writeUInt32BE(sent++);
      assert.ok(body.equals(await echo(body)), 'the reply differs from the request');
    }
  };
  await Promise.all(Array.from({ length: inFlight }, caller));
  return (sent * 1000) / (performance.now() - begin);
}

/** @param {number[]} values @returns {number} */
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

/**
 * Prints the rows of one number of requests in flight.
 * @param {number} inFlight
 * @param {{ [title: string]: number[] }} rates each system's rate in each round
 */
function report(inFlight, rates) {
  for (const [title, ours] of Object.entries(rates)) {
    const speeds = [median(ours), Math.min(...ours), Math.max(...ours)];
    const cells = [
      inFlight,
      title,
      ...speeds.map((speed) => Math.round(speed).toLocaleString('en')),
      median(ours.map((it, round) => it / rates.NATS[round])).toFixed(2),
    ];
    console.log(`| ${cells.join(' | ')} |`);
  }
}

async function main() {
  const { values } = parseArgs({
    options: {
      rounds: { type: 'string', default: '7' },
      seconds: { type: 'string', default: '2' },
      respond: { type: 'string' },
      address: { type: 'string' },
    },
  });
  if (values.respond) {
    process.on('disconnect', () => process.exit());
    await RESPONDERS[values.respond](String(values.address));
    return void process.send?.('ready');
  }
  const [rounds, seconds] = [Number(values.rounds), Number(values.seconds)];
  assert.ok(rounds >= 1 && seconds > 0, '--rounds must be at least 1, and --seconds above 0');
  // By default, a signal ends the process without the event `exit`, which stops the servers.
  for (const signal of /** @type {const} */ (['SIGHUP', 'SIGINT', 'SIGTERM']))
    process.on(signal, () => process.exit(128 + os.constants.signals[signal]));
  const systems = Object.entries({ NATS: await startNats(), libring: await startLibring() });
  const [{ model }, cores] = [os.cpus()[0], os.cpus().length];
  console.log(`Node.js ${process.version}, ${cores} cores (${model}), medians of ${rounds}\n`);
  console.log('| in flight | system | requests/s | min | max | / NATS |');
  console.log('|---|---|---|---|---|---|');
  for (const inFlight of IN_FLIGHT) {
    for (const [, { echo }] of systems) await rate(echo, inFlight, seconds / 2); // Warms up.
    /** @type {{ [title: string]: number[] }} */
    const rates = Object.fromEntries(systems.map(([title]) => [title, []]));
    for (let round = 0; round < rounds; round++) {
      for (const turn of systems.keys()) {
        const [title, { echo }] = systems[(round + turn) % systems.length];
        rates[title].push(await rate(echo, inFlight, seconds));
      }
    }
    report(inFlight, rates);
  }
  for (const [, system] of systems) await system.close();
  process.exit();
}

main();
