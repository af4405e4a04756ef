// @ts-check
'use strict';
// An error in a callback that only reports something is uncaught, but changes no outcome.

const { simulate } = require('../simulation.js');

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { open } = require('../index.js');
const { runAlone } = require('./nodes.js');

const fail = () => assert.fail('no log');
const REPORTERS = {
  'an `onError` that throws': fail,
  'an `onError` that rejects': async () => fail(),
  'a `console.error` that throws': undefined,
};

for (const [name, onError] of Object.entries(REPORTERS)) {
  test(`${name} ends the process only once the failure can be stored`, async (t) => {
    t.mock.method(console, 'error', fail);
    for (const isQueue of [true, false]) {
      let outage = 0;
      const series = simulate(async (sim) => {
        const node = await open({ client: true, join: sim.cluster(1, { shards: 1 }) });
        const handler = () => {
          outage = 1000;
          sim.pause('m1', outage);
          setTimeout(() => (outage = 0), outage - 1);
          throw new Error('no apples');
        };
        if (isQueue) await node.queue('mails').work(handler, { onError });
        else await node.processor('send', { from: 'mails', onError }, handler);
        await (isQueue ? node.queue('mails').add('ada') : node.topic('mails').commit('ada'));
        await sleep(10_000);
      });
      await assert.rejects(series, /no log/);
      assert.equal(outage, 0);
    }
  });
}

test("upring continues although a listener or the logger throws", async () => {
  const out = await runAlone(`
    const upring = require(${JSON.stringify(require.resolve('../compat/upring/index.js'))});
    const seen = [];
    process.on('uncaughtException', ({ message }) => seen.push(message));
    const node = upring({ host: '127.0.0.1', logLevel: 'silent' });
    await events.once(node, 'up');
    node.log.debug = () => { throw new Error('logger'); };
    node.add('a', (_, reply) => { reply(new Error()); seen.push('handler'); });
    await new Promise((resolve) => node.fire({ key: 'k', cmd: 'a' }, resolve));
    for (const key of 'ab') node.track(key).on('move', () => { throw new Error(key); });
    await new Promise((resolve) => node.close(resolve));
    console.log(seen.slice(0, 4).join());`);
  assert.equal(out, 'handler,logger,a,b\n');
});
