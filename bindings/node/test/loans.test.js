// @ts-check
'use strict';
// A client's event loop borrows the node's sockets when it begins a call, and further calls are
// held until its next iteration. These tests disturb a process while the loan is out.

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const { text } = require('node:stream/consumers');
const { describe, test } = require('node:test');
const { open } = require('../index.js');
const { keysOf, makeFolder, neighbours, openOne } = require('./nodes.js');

/** @typedef {import('node:test').TestContext} TestContext */

/** The timeout of calls, in milliseconds. Only a defect reaches it. */
const TIMEOUT = 120_000;
/** The duration of a lease and of a claim. A shorter one could expire on a busy machine. */
const HOLD_TIME = 10_000;
const KEYS = [...'01234567'];

/**
 * Returns a program with an open `node`. Its `begin` starts a put of each key, its `block` waits
 * for the end of stdin without the event loop, and its `idle` with it.
 * @param {import('../index.js').OpenOptions} options
 * @param {string} body
 */
const program = (options, body) => `(async () => {
  const node = await require(${JSON.stringify(require.resolve('../index.js'))})
    .open(${JSON.stringify(options)});
  const begin = () => ${JSON.stringify(KEYS)}.map((key) => node.partition('p').put(key, 'v'));
  const block = () => require('node:fs').readFileSync(0);
  const idle = () => require('node:stream/consumers').text(process.stdin);
  ${body}
})();`;

/**
 * Runs a program in a process that ends with the test. `ended` gives its signal or exit code.
 * @param {TestContext} t
 * @param {string} source
 */
function start(t, source) {
  const child = spawn(process.execPath, ['-e', source], { stdio: ['pipe', 'pipe', 'inherit'] });
  t.after(() => child.kill('SIGKILL'));
  const ended = once(child, 'exit').then(([code, signal]) => signal ?? code);
  return { stdin: child.stdin, stdout: child.stdout, ended };
}

/**
 * Returns the output of a process, which must exit with code 0.
 * @param {ReturnType<typeof start>} child
 */
async function outputOf({ stdout, ended }) {
  const [out, end] = await Promise.all([text(stdout), ended]);
  assert.equal(end, 0);
  return out;
}

/**
 * Opens a member, and returns it with the options of a client.
 * @param {TestContext} t
 */
async function openMember(t) {
  const options = neighbours(t)('one');
  const member = await openOne(t, { ...options, shards: 1, timeout: TIMEOUT });
  return { member, client: { client: true, join: options.listen, timeout: TIMEOUT } };
}

/** @param {TestContext} t */
const sharedOptions = (t) => ({ data: makeFolder(t), shared: true, shards: 1, timeout: TIMEOUT });

const DISTURBANCES = {
  'a blocked event loop': `
    const calls = begin();
    block();
    await Promise.all(calls);`,
  'the abort of the first call and of a held one': `
    const end = new AbortController();
    const put = () => node.partition('aborted').put('k', 'v', { signal: end.signal });
    const [first, calls, held] = [put(), begin(), put()];
    end.abort();
    // A reply may precede the abort.
    for (const { status, reason } of await Promise.allSettled([first, held]))
      if (status === 'rejected' && reason.name !== 'AbortError') throw reason;
    await Promise.all([...calls, idle()]);`,
};

describe('calls, a lease, a claim and a watch survive', { concurrency: true }, () => {
  for (const [name, disturbance] of Object.entries(DISTURBANCES))
    test(name, async (t) => {
      const { member, client } = await openMember(t);
      await member.queue('q').configure({ stallTimeout: HOLD_TIME });
      await member.queue('q').add('job');
      const partition = member.partition('p');
      const watch = partition.watch();
      await watch.ready();
      const body = `
        const lease = await node.lock('l').acquire({ lease: ${HOLD_TIME} });
        const [job] = await node.take(['q']);
        const watch = node.partition('p').watch();
        await watch.ready();
        ${disturbance}
        const keys = [];
        while (keys.at(-1) !== 'last') keys.push(String((await watch.next()).value.key));
        await job.complete();
        console.log(JSON.stringify({ keys, wasHeld: await lease.release() }));
        await node.close();`;
      const holder = start(t, program(client, body));

      const compete = async () => {
        const keys = [];
        while (keys.length < KEYS.length) keys.push(String((await watch.next()).value?.key));
        assert.deepEqual(keys.toSorted(), KEYS);
        await partition.put('early', 'v');
        const wait = HOLD_TIME + 2000;
        const [jobs] = await Promise.all([
          member.take(['q'], { wait }),
          assert.rejects(member.lock('l').acquire({ wait }), { code: 'RING_TAKEN' }),
        ]);
        assert.deepEqual(jobs, []);
        await partition.put('last', 'v');
        holder.stdin.end();
        return [...keys, 'early', 'last'];
      };
      const [out, keys] = await Promise.all([outputOf(holder), compete()]);

      assert.deepEqual(JSON.parse(out), { keys, wasHeld: true });
      const totals = (await member.queue('q').status())?.totals;
      assert.deepEqual([totals?.completed, totals?.failed], [1, 0]);
    });
});

for (const [name, ending] of Object.entries({
  'its node closes': 'await node.close();',
  'its process exits for lack of work': '',
}))
  test(`a call that has just begun completes before ${name}`, async (t) => {
    const { member, client } = await openMember(t);
    const body = `
      let completed = 0;
      process.on('exit', () => require('node:fs').writeSync(1, String(completed)));
      for (const call of begin()) call.then(() => completed++);
      ${ending}`;
    assert.equal(await outputOf(start(t, program(client, body))), String(KEYS.length));
    assert.deepEqual(await keysOf(member.partition('p')), KEYS);
  });

test('a process continues and exits after its workers have ended during calls', async (t) => {
  const options = sharedOptions(t);
  const report = "require('node:worker_threads').parentPort.postMessage('begun');";
  const workers = [
    `begin(); ${report} process.exit();`,
    `begin(); ${report} Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);`,
    `for (;;) { const call = node.partition('p').put('k', 'v'); ${report} await call; }`,
  ].map((body) => program(options, body));
  const body = `
    const lease = await node.lock('l').acquire({ lease: ${TIMEOUT} });
    for (const source of ${JSON.stringify(workers)}) {
      const worker = new (require('node:worker_threads').Worker)(source, { eval: true });
      await require('node:events').once(worker, 'message');
      const count = node.partition('counts').increment('k');
      await worker.terminate();
      console.log(String(await count));
    }
    console.log(String(await lease.release()));`;
  assert.equal(await outputOf(start(t, program(options, body))), '1\n2\n3\ntrue\n');
});

for (const role of ['client', 'host'])
  test(`a caller continues when a ${role} is killed during its calls`, async (t) => {
    const options = sharedOptions(t);
    await using host = role === 'client' ? await open(options) : undefined;
    const body = `
      console.log(String(node.isHost));
      await idle();
      begin();
      process.kill(process.pid, 'SIGKILL');`;
    const victim = start(t, program(options, body));
    const { value: line } = await victim.stdout.iterator({ destroyOnReturn: false }).next();
    assert.equal(String(line), `${role === 'host'}\n`);
    await using node = host ?? (await open(options));
    const lease = await node.lock('l').acquire({ lease: TIMEOUT });
    const counts = node.partition('counts');
    const watch = counts.watch();
    await watch.ready();
    let count = 0;
    const step = async () => {
      assert.equal(await counts.increment('k'), ++count);
      const { value: change } = await watch.next();
      assert.equal(change?.type === 'put' && change.json(), count);
    };
    await step();

    /** @type {unknown} */
    let end;
    victim.ended.then((signal) => (end = signal));
    victim.stdin.end();
    while (end === undefined) await step();
    await step();

    assert.deepEqual([end, node.isHost, await lease.release()], ['SIGKILL', true, true]);
  });
