// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { on } = require('node:events');
const { test } = require('node:test');
const { inspect } = require('node:util');
const { withSecurity } = require('../compat/shared/network.js');
const { open } = require('../index.js');
const { makeFolder, openOne } = require('./nodes.js');

const SECRET = 'correct horse ✓';
const NEXT = 'another horse battery';

/**
 * Opens a member with the secret, and returns the options of its clients.
 * @param {import('node:test').TestContext} t
 * @param {import('../index.js').Options} [options]
 */
async function secured(t, options) {
  const listen = `unix:${makeFolder(t)}/socket`;
  const member = await openOne(t, { gossip: false, listen, secret: SECRET, ...options });
  return { member, client: { client: true, join: [listen] } };
}

test('a secret is a string or its bytes, which are copied at the call', async (t) => {
  const { member, client } = await secured(t);
  await member.partition('p').put('k', 'v');
  const bytes = new TextEncoder().encode(`__${SECRET}\n`).subarray(2);
  const opening = [SECRET, bytes].map((secret) => open({ ...client, secret }));
  bytes.fill(0);
  for (const node of await Promise.all(opening)) {
    t.after(() => node.close());
    assert.equal(String((await node.partition('p').get('k'))?.value), 'v');
  }
});

test('an odd secret is a warning by default', { timeout: 60_000 }, async (t) => {
  const warnings = on(process, 'warning');
  const timer = setInterval(() => {}, 1000); // Log output does not keep the process alive.
  t.after(() => clearInterval(timer));
  await secured(t, { secret: `'${SECRET}'`, log: undefined });
  for await (const [{ message }] of warnings) if (/the secret is in quotes/.test(message)) break;
});

test('a wrong secret or cluster name fails before the timeout', { timeout: 60_000 }, async (t) => {
  const { client } = await secured(t);
  const patient = { ...client, timeout: 3_600_000 };
  await assert.rejects(open({ ...patient, secret: 'wrong' }), {
    code: 'RING_TIMEOUT',
    message: /has another secret/,
  });
  await assert.rejects(open({ ...patient, secret: SECRET, cluster: 'shop' }), {
    message: /its name is "ring", and a secret works only with the same name/,
  });
});

test('an invalid secret is rejected without being shown', async () => {
  /** @type {[unknown, RegExp][]} */
  const cases = [
    ['', /^secret: empty/],
    [Buffer.alloc(0), /^secret: empty/],
    ['\n', /secret: empty/],
    ['1234'.repeat(1025), /secret: longer than 4096 bytes/],
    [1234, /^secret: expected a string or bytes/],
    [['1234'], /^secret: expected a string or bytes/],
  ];
  for (const [value, message] of cases) {
    const opening = open({ memory: true, secret: /** @type {string} */ (value) });
    await assert.rejects(opening, { code: 'RING_INVALID', message });
    await assert.rejects(opening, (/** @type {Error} */ error) => !error.message.includes('1234'));
  }
});

test('neither the log output nor the inspected node shows the secret', async (t) => {
  /** @type {string[]} */
  const lines = [];
  const { member } = await secured(t, {
    acceptSecret: NEXT,
    logLevel: 'trace',
    log: (_, line) => lines.push(line),
  });
  await member.partition('p').put('k', 'v');
  const shown = inspect(member, { showHidden: true, depth: null, getters: true });
  await member.close();
  assert.ok(lines.length > 0);
  assert.doesNotMatch([shown, ...lines].join('\n'), /horse|68 6f 72 73 65/);
});

test('nodes at adjacent steps of a rotation connect', async (t) => {
  const { client } = await secured(t, { acceptSecret: NEXT });
  const node = await open({ ...client, secret: NEXT, acceptSecret: Buffer.from(SECRET) });
  t.after(() => node.close());
  await node.partition('p').put('k', 'v');
});

test('an empty accepted secret is none', async (t) => {
  for (const acceptSecret of ['', Buffer.alloc(0)]) {
    await openOne(t, { acceptSecret });
    const { member } = await secured(t, { acceptSecret });
    assert.match(await member.metrics(), /^ring_accepted_secret 0$/m);
  }
});

test('a placeholder is refused as either secret, unless the node is insecure', async (t) => {
  /** @type {[object, RegExp][]} */
  const cases = [
    [{ secret: `${undefined}` }, /secret: shorter than 16 bytes.*`insecure`/],
    [{ secret: `${Promise.resolve(SECRET)}` }, /secret: looks like a placeholder/],
    [{ secret: SECRET, acceptSecret: `${undefined}` }, /acceptSecret: shorter than 16 bytes/],
  ];
  for (const [options, message] of cases) {
    await assert.rejects(open({ memory: true, ...options }), { code: 'RING_INVALID', message });
    await openOne(t, { ...options, insecure: true });
  }
});

test('of the secrets of a drop-in, only a cookie may be weak', () => {
  const given = [{}, { secret: 'own' }, { acceptSecret: 'none' }, { insecure: false }];
  const allowed = given.map((ring) => withSecurity(ring, 'cookie').insecure);
  assert.deepEqual(allowed, [true, undefined, undefined, false]);
});

test('an invalid accepted secret is named without being shown', async () => {
  /** @type {[object, RegExp][]} */
  const cases = [
    [{ acceptSecret: '1234' }, /acceptSecret: also set `secret`/],
    [{ secret: SECRET, acceptSecret: '1234'.repeat(1025) }, /acceptSecret: longer/],
    [{ secret: SECRET, acceptSecret: 1234 }, /acceptSecret: expected a string or bytes/],
  ];
  for (const [options, message] of cases) {
    const opening = open({ memory: true, ...options });
    await assert.rejects(opening, { code: 'RING_INVALID', message });
    await assert.rejects(opening, (/** @type {Error} */ error) => !error.message.includes('1234'));
  }
});

test('the drop-ins read RING_ACCEPT_SECRET, unless the program has its own settings', (t) => {
  process.env.RING_ACCEPT_SECRET = 'variable';
  t.after(() => delete process.env.RING_ACCEPT_SECRET);
  const given = [{}, { acceptSecret: 'own' }, { secret: 'own' }, { keys: 'keys' }];
  const accepted = given.map((ring) => withSecurity(ring, 'cookie').acceptSecret);
  assert.deepEqual(accepted, ['variable', 'own', undefined, undefined]);
});
