// @ts-check
'use strict';
// Messages with streams, which libring/upring and libring/borough share.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Duplex, PassThrough, Readable, Writable } = require('node:stream');
const { buffer } = require('node:stream/consumers');
const { finished } = require('node:stream/promises');
const { test } = require('node:test');
const { bootTwo, close, keyOf, outcome } = require('./upring-nodes.js');

/** @typedef {import('node:stream').Stream} Stream */
/** @type {(typeof import('node:stream'))[]} */
const OLD = ['readable-stream-1', 'readable-stream-2'].map((name) => require(name));

const OBJECTS = [{ text: 'two\nlines' }, 'é'.repeat(70_000), 0, false, [null]];

/** @param {Stream} stream @returns {Promise<Error>} */
async function errorOf(stream) {
  return (await once(stream, 'error'))[0];
}

test('messages with streams', async (t) => {
  const [caller, owner] = await bootTwo(t);
  const key = keyOf(owner);
  /** Each sends streams and returns the receiver's ends. @type {((streams: object) => any)[]} */
  const ways = [
    async function request(streams) {
      const handled = once(owner, 'request');
      const answered = caller.requestp({ key, streams });
      const [request, reply] = await handled;
      reply();
      await answered;
      return request.streams;
    },
    async function reply(streams) {
      owner.once('request', (_request, reply) => reply(null, { streams }));
      return (await caller.requestp({ key })).streams;
    },
    async function fire(streams) {
      const handled = once(owner, 'request');
      assert.equal((await outcome((done) => caller.fire({ key, streams }, done)))[0], null);
      return (await handled)[0].streams;
    },
  ];

  for (const pass of ways) {
    await t.test(`the receiver of a ${pass.name} gets streams of the same kinds`, async () => {
      const bytes = Buffer.alloc(300_000, 'bytes');
      /** @type {unknown[]} */
      const written = [];
      const sink = new Writable({
        objectMode: true,
        write: (value, _encoding, done) => void (written.push(value), done()),
      });
      const sent = {
        body: Readable.from([bytes], { objectMode: false }),
        ['__proto__']: Readable.from(OBJECTS),
        sink,
        echo: new PassThrough(),
        data: 7,
      };
      const got = await pass(sent);
      assert.equal(sent.sink, sink);
      assert.deepEqual(Object.keys(got), Object.keys(sent));
      assert.deepEqual([got.data, got.body.write, got.sink.read], [7, undefined, undefined]);
      assert.ok(got.echo instanceof Duplex);
      Readable.from(OBJECTS).pipe(got.sink);
      got.echo.end(bytes);
      assert.deepEqual(await buffer(got.body), bytes);
      assert.deepEqual(await got.__proto__.toArray(), OBJECTS);
      assert.deepEqual(await buffer(got.echo), bytes);
      await finished(sink);
      assert.deepEqual(written, OBJECTS);
    });

    await t.test(
      `an error or an early close destroys the other end of a ${pass.name}`,
      async () => {
        const makers = [
          () => new Readable({ read() {} }),
          () => new Writable(),
          () => new PassThrough(),
        ];
        for (const make of makers) {
          for (const error of [new Error('broken'), undefined]) {
            const sent = { here: make(), there: make() };
            const got = await pass(sent);
            const broken = Promise.all([errorOf(got.here), errorOf(sent.there)]);
            sent.here.destroy(error);
            got.there.destroy(error);
            for (const { code } of Object(await broken)) assert.equal(code, 'RING_RESET');
            assert.ok(got.here.destroyed && sent.there.destroyed);
          }
        }
      },
    );

    await t.test(`a ${pass.name} takes streams of readable-stream 1 and 2`, async () => {
      for (const { PassThrough } of OLD) {
        const sent = { echo: new PassThrough({ objectMode: true }), left: new PassThrough() };
        const got = await pass(sent);
        Readable.from(OBJECTS).pipe(got.echo);
        assert.deepEqual(await got.echo.toArray(), OBJECTS);
        got.left.destroy();
        assert.match((await errorOf(sent.left)).message, /other end/);
      }
    });
  }

  await t.test('a stalled reader blocks the writer', async () => {
    let made = 0;
    const chunk = Buffer.alloc(65_536);
    const source = new Readable({ read: () => void (made++, source.push(chunk)) });
    const got = await ways[1]({ source });
    for (let round = 0; round < 50; round++) await ways[1]({});
    assert.ok(made < 32, `${made} chunks were made`);
    got.source.destroy();
    await errorOf(source);
  });

  await t.test('a value that is not JSON breaks its stream', async () => {
    const source = new PassThrough({ objectMode: true });
    const got = await ways[0]({ source });
    source.write(NaN);
    const [here, there] = await Promise.all([errorOf(source), errorOf(got.source)]);
    assert.match(here.message, /JSON values, not NaN/);
    assert.equal(Object(there).code, 'RING_RESET');
  });

  await t.test(
    'a request with streams fails when its owner closes, and is not repeated',
    async () => {
      caller.on('request', () => assert.fail('repeated'));
      owner.once('request', () => close(owner));
      const stream = new PassThrough();
      const broken = errorOf(stream);
      await assert.rejects(caller.requestp({ key, streams: { stream } }), { outcomeUnknown: true });
      await broken;
    },
  );
});
