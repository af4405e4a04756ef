// @ts-check
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Readable, Transform } = require('node:stream');
const { pipeline } = require('node:stream/promises');
const { test } = require('node:test');
const { HandlerError } = require('../index.js');
const { openOne, openTwo } = require('./nodes.js');

test('the return value of a handler is the response: text, bytes, JSON or none', async (t) => {
  const { client, member } = await openTwo(t);
  member.handle('greet', (request) => `hello, ${request.body}`);
  member.handle('sum', async (request) => {
    const { numbers } = await request.json();
    return { sum: numbers.reduce((/** @type {number} */ a, /** @type {number} */ b) => a + b, 0) };
  });
  member.handle('bytes', (request) => Buffer.concat([request.body, request.body]));
  member.handle('nothing', async () => {});
  assert.equal(await (await client.request('ada', 'greet', 'Ada')).text(), 'hello, Ada');
  assert.deepEqual(await (await client.request('ada', 'sum', { numbers: [1, 2] })).json(), {
    sum: 3,
  });
  assert.deepEqual(
    (await client.request('ada', 'bytes', new Uint8Array([0, 255]))).body,
    Buffer.from([0, 255, 0, 255]),
  );
  assert.equal((await member.request('ada', 'nothing')).body.length, 0);
});

test('fireTo sends a one-way request to one member', async (t) => {
  const { client, member } = await openTwo(t);
  for (const sender of [client, member]) {
    /** @type {Promise<import('../index.js').Incoming>} */
    const handled = new Promise((resolve) => member.handle('note', resolve));
    await sender.fireTo(member.whoami(), 'note', 'hello', { headers: { h: 'one' } });
    const { oneWay, key, caller, headers, body } = await handled;
    assert.deepEqual(
      [oneWay, key, caller, headers.h, `${body}`],
      [true, undefined, sender.whoami(), 'one', 'hello'],
    );
    member.unhandle('note');
  }
  // @ts-expect-error: a key is not a member
  await assert.rejects(client.fireTo('ada', 'note'), { name: 'TypeError', message: /member/ });
});

test('a handler sees the request and its sender', async (t) => {
  const { client, member } = await openTwo(t);
  /** @type {import('../index.js').Incoming[]} */
  const seen = [];
  member.handle('note', (request) => void seen.push(request));
  await client.request(Buffer.from([1, 2]), 'note', 'x', {
    headers: [
      ['h', 'one'],
      ['h', Buffer.from([255])],
    ],
    timeout: 5000,
  });
  await client.partition('users').request('note');
  await client.requestTo(member.whoami(), 'note');
  await client.fire('key', 'note');
  while (seen.length < 4) await client.requestTo(member.whoami(), 'note');
  const [asked, led, direct] = seen;
  assert.deepEqual(asked.key, Buffer.from([1, 2]));
  assert.deepEqual(asked.rawHeaders, [
    ['h', Buffer.from('one')],
    ['h', Buffer.from([255])],
  ]);
  assert.equal(asked.caller, client.whoami());
  assert.equal(asked.attempt, 1);
  assert.equal(asked.route, 'note');
  assert.ok(asked.timeLeft > 0 && asked.timeLeft <= 5000);
  assert.match(asked.id, /^[0-9a-f]+-[0-9a-f]+-[0-9a-f]+$/);
  assert.notEqual(asked.id, led.id);
  assert.equal(led.partition?.name, 'users');
  assert.equal(await led.otherPartition('orders').get('x'), undefined);
  assert.equal(direct.key, undefined);
  assert.ok(seen.some((request) => request.oneWay));
});

test("the kind of a handler's failed call reaches the caller", async (t) => {
  const { client, member } = await openTwo(t);
  await member.partition('p').put('k', 'text');
  member.handle('count', () => member.partition('p').increment('k', 1));
  member.handle('own', () => Promise.reject(new HandlerError(7, 'RING_TIMEOUT: mine')));
  await assert.rejects(client.request('ada', 'count'), {
    code: 'RING_HANDLER_ERROR',
    handlerCode: 0,
    handlerKind: 'RING_NOT_INTEGER',
    message: /^RING_NOT_INTEGER: /,
  });
  await assert.rejects(
    client.request('ada', 'own'),
    (error) => error instanceof Error && !('handlerKind' in error),
  );
});

test('a handler that throws responds with its error, and the process continues', async (t) => {
  const { client, member } = await openTwo(t);
  member.handle('fail', (request) => {
    throw new HandlerError(7, `no ${request.body}`);
  });
  member.handle('reject', async () => Promise.reject(new Error('broken')));
  member.handle('odd', () => {
    throw undefined;
  });
  await assert.rejects(client.request('ada', 'fail', 'way'), {
    code: 'RING_HANDLER_ERROR',
    handlerCode: 7,
    message: 'no way',
    outcomeUnknown: false,
  });
  await assert.rejects(client.request('ada', 'reject'), { handlerCode: 0, message: 'broken' });
  await assert.rejects(client.request('ada', 'odd'), { handlerCode: 0 });
  await assert.rejects(client.request('ada', 'nobody'), { code: 'RING_NO_HANDLER' });
});

test('a handler that responds twice sends only one response', async (t) => {
  const { client, member } = await openTwo(t);
  member.handle('twice', (_request, response) => {
    response.end('one');
    response.end('two');
    return 'three';
  });
  member.handle('late', async (_request, response) => {
    response.end('one');
    await once(response, 'finish');
    response.write('two');
    response.fail(new Error('three'));
    throw new Error('four');
  });
  assert.equal(await (await client.request('ada', 'twice')).text(), 'one');
  assert.equal(await (await client.request('ada', 'late')).text(), 'one');
  assert.equal(await (await client.request('ada', 'twice')).text(), 'one');
});

test('a handler that never responds ends with the call, which fails', async (t) => {
  const { client, member } = await openTwo(t);
  const gone = new Promise((resolve) => {
    member.handle('never', (request) => {
      request.signal.addEventListener('abort', resolve);
      return new Promise(() => {});
    });
  });
  await assert.rejects(client.request('ada', 'never', '', { timeout: 2000 }), {
    outcomeUnknown: true,
  });
  await gone;
});

test('a plain function may respond later through its response object', async (t) => {
  const node = await openOne(t);
  node.handle('later', (request, response) => {
    response.headers = { kind: 'late' };
    setImmediate(() => response.end(request.body));
  });
  const response = await node.request('ada', 'later', 'hello');
  assert.deepEqual([response.headers, response.body.toString()], [{ kind: 'late' }, 'hello']);
});

test('handlers are tried in the order of registration, by route and by pattern', async (t) => {
  const node = await openOne(t);
  const ask = async (
    /** @type {string} */ route,
    /** @type {import('../index.js').Body} */ body,
    headers = {},
  ) => (await node.request('key', route, body, { headers })).text();
  node.handle({ a: 1, b: 9 }, () => 'first');
  node.handle({ c: 2 }, () => 'second');
  node.handle({ a: 1 }, () => 'third');
  node.handle({ name: /^ada/i, deep: { er: true } }, () => 'fourth');
  node.handle('route', () => 'fifth');
  node.handle({ d: 1 }, () => 'sixth');
  assert.equal(await ask('any', { a: 1, c: 2 }), 'second');
  assert.equal(await ask('any', { a: 1, b: 9, c: 2 }), 'first');
  assert.equal(await ask('any', { a: 1 }), 'third');
  assert.equal(await ask('any', { name: 'Ada Lovelace', deep: { er: true, est: 1 } }), 'fourth');
  assert.equal(await ask('route', { a: 1 }), 'third');
  assert.equal(await ask('route', { d: 1 }), 'fifth');
  assert.equal(
    await ask('any', 'no JSON', { name: 'ada' }).catch((error) => error.message),
    'no handler for any',
  );
  await assert.rejects(ask('any', { toString: 1 }), {
    code: 'RING_HANDLER_ERROR',
    message: 'no handler for any',
  });
  node.handle(() => 'rest');
  assert.equal(await ask('any', { a: 2 }), 'rest');
  node.handle({ cmd: 'go' }, () => 'by header');
  assert.equal(await ask('any', '', { cmd: 'go' }), 'by header');

  assert.throws(() => node.handle('route', () => {}), { code: 'RING_CONFLICT' });
  assert.throws(() => node.handle(() => {}), { code: 'RING_CONFLICT' });
  assert.equal(node.unhandle('nobody'), false);
  assert.equal(node.unhandle('route'), true);
  assert.equal(await ask('route', { d: 1 }), 'sixth');
  /** @type {import('../index.js').Pattern[]} */
  const patterns = [
    { a: 1, b: 9 },
    { c: 2 },
    { a: 1 },
    { name: /^ada/i, deep: { er: true } },
    { d: 1 },
    { cmd: 'go' },
  ];
  for (const pattern of patterns) {
    assert.equal(node.unhandle(pattern), true);
  }
  assert.equal(await ask('any', { a: 1 }), 'rest');
  assert.equal(node.unhandle(), true);
  await assert.rejects(ask('any', { a: 1 }), { code: 'RING_NO_HANDLER' });
});

test('requests without a handler wait until the member serves', async (t) => {
  const member = await openOne(t, { holdRequests: true });
  const early = member.request('key', 'greet');
  await member.status();
  member.handle('greet', () => 'hello');
  member.serve();
  assert.equal(await (await early).text(), 'hello');
});

const BIG = 3 << 20;

/** Yields `size` bytes in chunks. @param {number} size */
async function* chunks(size) {
  for (let at = 0; at < size; at += 10_000)
    yield Buffer.alloc(Math.min(10_000, size - at), at / 10_000);
}

/** @param {AsyncIterable<Buffer>} stream */
async function lengthOf(stream) {
  let length = 0;
  for await (const chunk of stream) length += chunk.length;
  return length;
}

test('bodies of any length are streamed, both ways at once', async (t) => {
  const { client, member } = await openTwo(t);
  member.handle('invert', async (request, response) => {
    const invert = new Transform({
      transform: (chunk, _, done) =>
        done(
          null,
          chunk.map((/** @type {number} */ b) => ~b),
        ),
    });
    await pipeline(request, invert, response);
  });
  member.handle('count', async (request) => String(await lengthOf(request)));
  member.handle('make', () => Readable.from(chunks(BIG)));
  const sent = Buffer.concat(await Readable.from(chunks(BIG)).toArray());
  const response = await client.request('ada', 'invert', Readable.from(chunks(BIG)), {
    stream: true,
  });
  assert.ok((await response.bytes()).equals(sent.map((byte) => ~byte)));
  assert.equal(await (await client.request('ada', 'count', chunks(BIG))).text(), String(BIG));
  // A caller that does not request a stream gets the whole body.
  assert.equal((await client.request('ada', 'make')).body.length, BIG);
});

test('a stalled reader blocks the writer', async (t) => {
  const { client, member } = await openTwo(t);
  let written = 0;
  async function* endless() {
    for (;;) {
      written += 64 << 10;
      yield Buffer.alloc(64 << 10);
    }
  }
  const isOver = new Promise((resolve) => {
    member.handle('endless', (_request, response) => pipeline(endless(), response).catch(resolve));
  });
  const response = await client.request('ada', 'endless', '', { stream: true });
  // The flow-control windows of both sides limit how far the writer can get ahead, so the writer
  // eventually blocks.
  let before = -1;
  while (before !== written) {
    before = written;
    for (let i = 0; i < 20; i++) await member.status();
  }
  assert.ok(written <= 2 << 20, `${written} bytes were written, and none read`);
  let read = 0;
  for await (const chunk of response) {
    read += chunk.length;
    if (read > 4 << 20) break;
  }
  assert.ok(written > 4 << 20);
  assert.equal((await isOver).code, 'RING_RESET');
});

test('named streams accompany a request and outlive its response', async (t) => {
  const { client, member } = await openTwo(t);
  member.handle('upper', ({ streams: { text } }) => {
    pipeline(
      text,
      new Transform({ transform: (chunk, _, done) => done(null, String(chunk).toUpperCase()) }),
      text,
    );
  });
  const pending = client.request('ada', 'upper', '', { streams: { text: 'both' } });
  const { text } = pending.streams;
  await pending;
  const answers = text[Symbol.asyncIterator]();
  text.write('hel');
  assert.equal(String((await answers.next()).value), 'HEL');
  text.end('lo');
  assert.equal(String((await answers.next()).value), 'LO');
  assert.equal((await answers.next()).done, true);

  member.handle('log', (_request, response) => {
    response.addStream('lines', 'down').end('one\ntwo\n');
    response.end('see lines');
  });
  const { streams, body } = await client.request('ada', 'log', '', { takeStreams: true });
  assert.equal(body.toString(), 'see lines');
  assert.equal(Buffer.concat(await streams.lines.toArray()).toString(), 'one\ntwo\n');
  assert.equal((await client.request('ada', 'log')).body.toString(), 'see lines');
});

test('a stream that is destroyed before its response is sent breaks at the caller', async (t) => {
  const { client, member } = await openTwo(t);
  member.handle('log', (_request, response) => {
    response.addStream('lines', 'down').destroy();
    response.end();
  });
  const { streams } = await client.request('ada', 'log', '', { takeStreams: true });
  await assert.rejects(streams.lines.toArray(), { code: 'RING_RESET' });
});

test('a broken stream fails at its other end and affects nothing else', async (t) => {
  const { client, member } = await openTwo(t);
  let isRead = () => {};
  const begun = new Promise((resolve) => (isRead = () => resolve(undefined)));
  const broken = new Promise((resolve) => {
    member.handle('read', async (request) => {
      try {
        for await (const chunk of request) if (chunk.length > 0) isRead();
      } catch (error) {
        resolve(error);
      }
    });
  });
  async function* source() {
    yield Buffer.alloc(10);
    await begun;
    throw new Error('the source is empty');
  }
  await assert.rejects(client.request('ada', 'read', source()), (/** @type {any} */ error) => {
    assert.equal(error.cause.message, 'the source is empty');
    return true;
  });
  assert.equal((await broken).code, 'RING_RESET');

  member.handle('half', async (_request, response) => {
    response.write('half');
    throw new Error('and no more');
  });
  const response = await client.request('ada', 'half', '', { stream: true });
  await assert.rejects(response.text(), { code: 'RING_RESET' });
  // A handler does not have to read the request body.
  member.handle('ignore', () => 'fine');
  assert.equal(await (await client.request('ada', 'ignore', chunks(BIG))).text(), 'fine');
});
