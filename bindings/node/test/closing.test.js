// @ts-check
'use strict';
// What a member's requests and leases go through while it closes.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { neighbours, openOne, openTwo } = require('./nodes.js');

/** A promise and its `resolve`. @returns {[Promise<void>, () => void]} */
function gate() {
  let open = () => {};
  /** @type {Promise<void>} */
  const opened = new Promise((resolve) => (open = resolve));
  return [opened, open];
}

test('a running handler keeps its lease and its node until it has responded', async (t) => {
  const { client, member } = await openTwo(t);
  const [[begun, begin], [finished, finish]] = [gate(), gate()];
  member.handle('slow', async () => {
    const lease = await member.lock('l').acquire();
    begin();
    await finished;
    await member.partition('p').put('k', 'v');
    return { isLost: lease.signal.aborted };
  });
  const response = client.request('k', 'slow', '', { once: true });
  await begun;
  const closed = member.close();
  await member.partition('p').get('k');
  finish();
  assert.deepEqual(await (await response).json(), { isLost: false });
  await closed;
});

test('the caller of a handler that outlasts the close continues as after a crash', async (t) => {
  const { client, member } = await openTwo(t);
  const [begun, begin] = gate();
  member.handle('never', () => new Promise(begin));
  const response = client.request('k', 'never', '', { once: true });
  const failed = assert.rejects(response, { code: 'RING_OUTCOME_UNKNOWN' });
  await begun;
  await member.close({ timeout: 50 });
  await failed;
});

test('`leaveOnClose` moves the data, however short the timeout of `close` is', async (t) => {
  const [a, b] = ['a', 'b'].map(neighbours(t));
  const first = await openOne(t, { ...a, leaveOnClose: 60_000 });
  const partition = (await openOne(t, { ...b, join: [a.listen] })).partition('p');
  await partition.put('k', 'v');
  await first.close({ timeout: 1 });
  assert.equal(String((await partition.get('k'))?.value), 'v');
});

test('a member in memory leaves on close, unless `leaveOnClose` is 0', async (t) => {
  for (const leaveOnClose of [undefined, 0]) {
    const [a, b] = ['a', 'b'].map(neighbours(t));
    const first = await openOne(t, { ...a, replication: 1, leaveOnClose });
    const second = await openOne(t, { ...b, join: [a.listen], leaveOnClose: 0 });
    await second.partition('p').put('k', 'v');
    await first.close();
    if (leaveOnClose === 0)
      assert.equal(second.members().find(({ name }) => name === 'a')?.standing, 'Active');
    else assert.equal((await second.partition('p').get('k'))?.text(), 'v');
  }
});
