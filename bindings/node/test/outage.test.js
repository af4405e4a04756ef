// @ts-check
'use strict';
// Errors name their cause during an outage, and streams resume after it.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { open } = require('../index.js');
const { makeFolder, openOne } = require('./nodes.js');

test("the library's text names the call and its subject once", async (t) => {
  const node = await openOne(t);
  const long = node.partition('users').put('k'.repeat(65 << 10), '');
  await assert.rejects(long, { message: /^put in "users": key is/ });
  await assert.rejects(node.topic('jobs').length(), { message: /^length of topic "jobs": [^"]*$/ });
  await assert.rejects(node.request('k', 'greet'), { message: /^request to route "greet": / });
  await node.lock('door').acquire();
  const taken = { code: 'RING_TAKEN', message: /^acquire of lock "door": [^"]*$/ };
  await assert.rejects(node.lock('door').acquire({ wait: 1 }), taken);
});

test('watch, observe and tail resume after an outage in which calls time out', async (t) => {
  const folder = makeFolder(t);
  const options = { data: `${folder}/data`, listen: `unix:${folder}/a`, shards: 1, gossip: false };
  let member = await open(options);
  await member.topic('t').commit('before');
  const client = await open({ client: true, join: options.listen, timeout: 2000 });
  try {
    const patient = { timeout: 60_000 };
    const users = client.partition('users');
    await users.get('ada', patient);
    const [watch, tail] = [users.watch(), client.topic('t').tail()];
    const observer = client.election('boss').observe();
    await watch.ready();
    assert.equal((await tail.next()).value?.text(), 'before');
    assert.equal((await observer.next()).value, null);
    const next = Promise.all([watch.next(), tail.next(), observer.next()]);
    next.catch(() => {}); // awaited below

    await member.close();
    // A single fetch of a watch times out after 10 s, so the outage must last longer.
    await assert.rejects(users.get('ada', { timeout: 11_000 }), {
      code: 'RING_TIMEOUT',
      message:
        /^get in "users": no (member is reachable|majority is connected); the call had no effect/,
    });

    member = await open(options);
    await member.partition('users').put('ada', 'countess', patient);
    await member.topic('t').commit('after', patient);
    await member.election('boss').elect('me');
    const [change, log, leader] = (await next).map(({ value }) => /** @type {any} */ (value));
    assert.deepEqual([change.key, log.body, leader.value].map(String), ['ada', 'after', 'me']);
  } finally {
    await client.close();
    await member.close();
  }
});
