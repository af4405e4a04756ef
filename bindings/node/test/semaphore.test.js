// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { EventEmitter, once } = require('node:events');
const readline = require('node:readline');
const { test } = require('node:test');
const { open } = require('../index.js');
const { neighbours, openOne, openTwo } = require('./nodes.js');

/** @typedef {import('../index.js').Holders} Holders */

/**
 * Waits until a semaphore, a lock or an election has the expected state.
 * @param {{ read: () => Promise<Holders | undefined> }} what
 * @param {(found: Partial<Holders>) => boolean} isExpected
 */
async function until(what, isExpected) {
  while (!isExpected((await what.read()) ?? { active: 0, waiting: 0 }));
}

test('permits are limited, and pass to waiters', async (t) => {
  const { client, member } = await openTwo(t);
  const [ours, theirs] = [client.semaphore('jobs', 2), member.semaphore('jobs', 2)];
  const first = await ours.acquire();
  const second = await theirs.acquire();
  assert.equal(await ours.tryAcquire(), undefined);
  await assert.rejects(ours.acquire({ wait: 50 }), { code: 'RING_TAKEN', outcomeUnknown: false });

  const waiting = ours.acquire({ wait: Infinity });
  await until(theirs, (found) => found.waiting === 1);
  const [most] = await client.contended();
  assert.deepEqual([most.name, most.kind, most.permits, most.waiting], ['jobs', 'semaphore', 2, 1]);
  assert.equal(await first.release(), true);
  const third = await waiting;

  assert.ok(third.token > second.token && second.token > first.token);
  const { holders } = /** @type {Holders} */ (await ours.read());
  assert.deepEqual(
    holders.map(({ holder }) => holder).sort(),
    [second.holder, third.holder].sort(),
  );
  assert.deepEqual([first.isHeld, first.left, third.isHeld], [false, 0, true]);
  assert.ok(third.left > 5000 && third.left < 10_000, `${third.left} ms`);
});

test('`run` releases its permit, also when the function throws', async (t) => {
  const jobs = (await openOne(t)).semaphore('jobs', 1);
  /** @type {import('../index.js').Lease | undefined} */
  let seen;
  const result = await jobs.run((lease) => {
    seen = lease;
    return lease.isHeld;
  });
  assert.deepEqual([result, seen?.isHeld, seen?.signal.aborted], [true, false, false]);
  const broken = () => {
    throw new Error('broken');
  };
  await assert.rejects(jobs.run(broken), { message: 'broken' });
  await assert.rejects(
    jobs.run(async () => broken()),
    { message: 'broken' },
  );
  assert.equal(await jobs.run((lease) => lease.release()), true);
  await assert.rejects(
    /** @type {any} */ (seen).run(() => 'too late'),
    { code: 'RING_NOT_HELD' },
  );

  const lease = await jobs.acquire();
  await lease[Symbol.asyncDispose]();
  assert.equal(await lease.release(), true, 'releasing is idempotent');
  assert.equal((await jobs.read())?.active, 0);
});

test('a name has only one kind, and the error reports which', async (t) => {
  const node = await openOne(t);
  await node.semaphore('jobs', 2).create();
  await node.semaphore('jobs', 2).create();
  await assert.rejects(node.semaphore('jobs', 3).create(), { code: 'RING_CONFLICT', permits: 2 });
  await assert.rejects(node.semaphore('jobs', 3).acquire(), { code: 'RING_CONFLICT', permits: 2 });
  await assert.rejects(node.lock('jobs').acquire(), {
    code: 'RING_CONFLICT',
    message: /semaphore/,
  });
  const unknown = node.semaphore('unknown');
  await assert.rejects(unknown.acquire(), { code: 'RING_NOT_FOUND' });
  await assert.rejects(unknown.destroy(), { code: 'RING_NOT_FOUND' });
  assert.equal(await unknown.read(), undefined);
  for (const lease of [1, Infinity]) {
    await assert.rejects(node.lock('door').acquire({ lease }), {
      code: 'RING_INVALID',
      message: /100 ms to 24 hours/,
    });
  }

  const lease = await node.semaphore('jobs').acquire();
  const [, ...waiting] = [await node.semaphore('jobs').acquire(), node.semaphore('jobs').acquire()];
  await until(node.semaphore('jobs'), (found) => found.waiting === 1);
  await node.semaphore('jobs').destroy();
  await assert.rejects(waiting[0], { code: 'RING_NOT_FOUND' });
  assert.equal(lease.isHeld, true);
});

test('a named holder has one permit, whichever node acquires it', async (t) => {
  const { client, member } = await openTwo(t);
  const [ours, theirs] = [client.semaphore('jobs', 1), member.semaphore('jobs', 1)];
  const { token, left } = await ours.acquireAs('me', { lease: 5000 });
  assert.ok(left > 4000 && left < 5000, 'less than the lease: clocks drift');
  assert.equal((await theirs.acquireAs('me')).token, token);
  assert.equal((await theirs.renew('me', token, { lease: 60_000 })).token, token);
  await assert.rejects(ours.renew('me', token + 1), { code: 'RING_NOT_HELD' });

  assert.equal(await ours.release('me', token), true);
  assert.equal(await ours.release('me', token), false);
  const you = await ours.acquireAs('you');
  assert.ok(you.token > token);
  await assert.rejects(ours.release('me', token), { code: 'RING_FENCED' });
});

test('a named holder tries without waiting, and is released without a token', async (t) => {
  const { client, member } = await openTwo(t);
  const [ours, theirs] = [client.semaphore('jobs', 1), member.semaphore('jobs', 1)];
  const held = await ours.tryAcquireAs('me', { lease: 60_000 });
  assert.ok(held && held.left > 50_000);
  assert.equal((await theirs.tryAcquireAs('me'))?.token, held.token);
  assert.equal(await theirs.tryAcquireAs('you'), undefined);
  assert.equal(await theirs.release('you'), false);
  assert.equal(await theirs.release('me'), true);
  assert.equal(await ours.release('me', undefined, { timeout: 10_000 }), false);
  assert.ok(await theirs.tryAcquireAs('you'));
  await assert.rejects(ours.release('you', 0), /token/);
});

test('a lock has named holders, exclusive or shared', async (t) => {
  const { client, member } = await openTwo(t);
  const [ours, theirs] = [client.lock('door'), member.lock('door')];
  const lease = 60_000;
  const { token } = await ours.shared.acquireAs('ada', { lease });
  assert.ok(await theirs.shared.tryAcquireAs('bob', { lease }));
  assert.equal(await theirs.tryAcquireAs('eve'), undefined);
  await assert.rejects(theirs.acquireAs('ada'), { code: 'RING_CONFLICT' });
  assert.ok((await theirs.shared.renew('ada', token, { lease: 2 * lease })).left > lease);

  const writer = theirs.acquireAs('eve', { lease });
  assert.equal(await theirs.release('ada', token), true);
  assert.equal(await ours.shared.release('bob'), true);
  assert.ok((await writer).token > token);
  assert.equal(await ours.shared.tryAcquireAs('ada'), undefined);
});

test('a lost lease is reported to the running function and to its caller', async (t) => {
  const { client, member } = await openTwo(t);
  const lock = client.lock('door');
  /** @type {Promise<unknown> | undefined} */
  let aborted;
  const lost = once(client, 'leaseLost');
  const run = lock.run(
    (lease) => {
      aborted = once(lease.signal, 'abort');
      // Another node releases the lock. The client learns of the loss at its next renewal.
      member.semaphore('door').release(lease.holder, lease.token);
      return new Promise(() => {});
    },
    { lease: 300 },
  );
  await assert.rejects(run, { name: 'RingError', code: 'RING_NOT_HELD', message: /lost/ });
  await aborted;
  const [{ name, holder, token }] = await lost;
  assert.deepEqual([name, typeof holder, typeof token], ['door', 'string', 'number']);

  const lease = await lock.acquire({ lease: 300 });
  await member.semaphore('door').release(lease.holder, lease.token);
  await member.lock('door').acquire();
  assert.equal(await lease.release(), false);
});

test('a process that was stopped for longer than its lease detects it at once', async (t) => {
  const options = neighbours(t)('one');
  const lock = (await openOne(t, options)).lock('door');
  const program = `
    const { open } = require(${JSON.stringify(require.resolve('../index.js'))});
    (async () => {
      const node = await open({ client: true, join: [${JSON.stringify(options.listen)}] });
      const work = async (lease) => {
        console.log('held');
        while (lease.isHeld) await new Promise(setImmediate);
      };
      await node.lock('door').run(work, { lease: 500 }).catch((error) => console.log(error.code));
      await node.close();
    })();`;
  const child = spawn(process.execPath, ['-e', program], { stdio: ['ignore', 'pipe', 'inherit'] });
  t.after(() => child.kill('SIGKILL'));
  const lines = readline.createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  assert.equal((await lines.next()).value, 'held');
  child.kill('SIGSTOP');
  await lock.acquire();
  child.kill('SIGCONT');
  assert.equal((await lines.next()).value, 'RING_NOT_HELD');
  assert.equal((await lines.next()).done, true);
});

test('a cancelled waiter leaves the queue at once, even during the grant', async (t) => {
  const { client, member } = await openTwo(t);
  const lock = client.lock('door');
  const reason = new Error('enough');
  const cancelled = { name: 'AbortError', code: 'RING_CANCELLED', cause: reason };
  await assert.rejects(lock.acquire({ signal: AbortSignal.abort(reason) }), cancelled);

  for (let round = 0; round < 100; round++) {
    const held = await member.lock('door').acquire();
    const controller = new AbortController();
    const ended = lock.acquire({ signal: controller.signal, wait: 60_000 }).then(
      (lease) => lease.release(),
      (error) => assert.deepEqual([error.code, error.cause], ['RING_CANCELLED', reason]),
    );
    await until(lock, (found) => found.waiting === 1);
    // Each round aborts slightly later: before, during and after the grant.
    const released = held.release();
    for (let turn = 0; turn < round; turn++) await new Promise(setImmediate);
    controller.abort(reason);
    await Promise.all([ended, released]);
  }
  // The client has no lease left to renew.
  await member.lock('door').run(() => {}, { wait: 5000 });
});

test('observers see the current leader', async (t) => {
  const { client, member } = await openTwo(t);
  const observer = client.election('boss').observe();
  assert.deepEqual(await observer.next(), { done: false, value: null });

  const first = await member.election('boss').elect('one');
  const one = { value: Buffer.from('one'), token: first.token };
  assert.deepEqual(await observer.next(), { done: false, value: one });
  const standing = client.election('boss').elect(Buffer.from('two'));
  await until(member.election('boss'), (found) => found.waiting === 1);
  await first.release();
  const second = await standing;
  for await (const leader of observer) {
    // The observer may report a brief period without a leader.
    if (leader === null) continue;
    assert.deepEqual(leader, { value: Buffer.from('two'), token: second.token });
    break;
  }
  assert.equal((await observer.next()).done, true);

  const last = member.election('boss').observe();
  await last.next();
  const next = last.next();
  const closed = once(member, 'close');
  await Promise.all([member.close(), closed]);
  assert.equal((await next).done, true);
});

test('closing a node releases its leases and expires its ephemeral keys', async (t) => {
  const options = neighbours(t)('one');
  const member = await openOne(t, options);
  const last = await open({ client: true, join: [options.listen] });
  const services = member.partition('services');
  await last.partition('services').put('web', 'here', { whileUp: true });
  const lease = await last.lock('door').acquire({ lease: 600_000 });
  // Wait for the work itself: the member shows the permit before the client has received it.
  const work = new EventEmitter();
  const started = once(work, 'start');
  const run = last.semaphore('jobs', 1).run(() => new Promise(() => work.emit('start')));
  const lost = assert.rejects(run, { code: 'RING_NOT_HELD' });
  await started;
  const watch = services.watch();
  await watch.ready();

  await last.close();
  await lost;

  assert.equal(lease.isHeld, false);
  await assert.rejects(lease.release(), { code: 'RING_CLOSED' });
  assert.equal((await member.lock('door').acquire()).isHeld, true);
  assert.equal((await watch.next()).value?.type, 'delete');
  await watch.return();
});

test("`read` has the bytes of a leader's value that is not UTF-8", async (t) => {
  const node = await openOne(t);
  const bytes = Buffer.from([0xff, 0, 0x0a]);
  const leases = [await node.election('a').elect(bytes), await node.election('b').elect('text')];
  const [binary] = /** @type {Holders} */ (await node.election('a').read()).holders;
  assert.deepEqual([binary.value, binary.valueBytes], ['\ufffd\0\n', bytes]);
  const [text] = /** @type {Holders} */ (await node.election('b').read()).holders;
  assert.deepEqual(Object.keys(text).sort(), ['holder', 'left', 'token', 'value']);
  for (const lease of leases) await lease.release();
});

test('a resize admits waiters, takes no permit away, and accepts the old number', async (t) => {
  const { client, member } = await openTwo(t);
  const old = client.semaphore('jobs', 1);
  const first = await old.acquire();
  const waiting = old.acquire({ wait: Infinity });
  await until(old, (found) => found.waiting === 1);
  assert.equal(await member.semaphore('jobs').resize(3), 1);
  const leases = [first, await waiting, await old.acquire()];

  assert.equal(await old.resize(2), 3);
  const { permits, active } = (await old.read()) ?? {};
  assert.deepEqual([permits, active], [2, 3]);
  await leases[0].release();
  assert.equal(await member.semaphore('jobs', 3).tryAcquire(), undefined);
  await leases[1].release();
  assert.ok(await member.semaphore('jobs', 2).tryAcquire());
  await assert.rejects(member.semaphore('jobs', 9).tryAcquire(), { code: 'RING_CONFLICT' });
});

test('a resize needs a semaphore or its number, and the finalization', async (t) => {
  const node = await openOne(t, { previousFormat: true });
  const jobs = node.semaphore('jobs', 2);
  await assert.rejects(jobs.resize(4), { code: 'RING_OLD_CLUSTER', outcomeUnknown: false });
  await node.finalizeUpgrade(12);
  await assert.rejects(node.semaphore('jobs').resize(4), { code: 'RING_NOT_FOUND' });
  assert.equal(await jobs.resize(4), 2);
  assert.equal((await jobs.read())?.permits, 4);

  await node.lock('door').acquire();
  await assert.rejects(node.semaphore('door').resize(2), { code: 'RING_CONFLICT' });
  for (const permits of /** @type {any[]} */ ([0, -1, 1.5, 2 ** 32, '2', undefined]))
    await assert.rejects(jobs.resize(permits), /^TypeError: permits: /);
});
