// @ts-check
'use strict';
// The Node.js driver for tests/conformance. It reads one call per input line and writes one
// response per output line. tests/conformance/README.md lists the calls and their responses.

const { once } = require('node:events');
const readline = require('node:readline');
const { HandlerError, open } = require('../index.js');
const { BACKUP_CALLS } = require('./conform-backups.js');
const { JOB_CALLS } = require('./conform-jobs.js');
const { KEY_CALLS, endOf, expiryOf, partitionOf, rangeOf } = require('./conform-keys.js');
const { TOPIC_CALLS, recordOf } = require('./conform-topics.js');

/** @typedef {import('../index.js').RingNode} RingNode */
/** @typedef {import('../index.js').Handler} Handler */
/** @typedef {import('../index.js').Lease} Lease */
/** @typedef {import('../index.js').Observer} Observer */
/** @typedef {import('../index.js').Watch} Watch */
/** @typedef {[name: string, value: unknown]} Pair */

/** Encodes a value, and escapes each byte that is not a plain character as `%XX`. */
const encode = (/** @type {unknown} */ value) => {
  const bytes = value instanceof Uint8Array ? Buffer.from(value) : Buffer.from(String(value));
  return [...bytes]
    .map((byte) =>
      /[\w.:/-]/.test(String.fromCharCode(byte)) && byte < 128
        ? String.fromCharCode(byte)
        : escape(byte),
    )
    .join('');
};
const escape = (/** @type {number} */ byte) =>
  `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;

/** @param {string} text @returns {Buffer} */
function decode(text) {
  const parts = text.split(/(%[0-9A-F]{2})/).filter(Boolean);
  return Buffer.concat(
    parts.map((part) => (part[0] === '%' ? Buffer.from(part.slice(1), 'hex') : Buffer.from(part))),
  );
}

/** The `name=value` arguments of a call. */
class Args {
  /** @param {string[]} words */
  constructor(words) {
    this.pairs = words.map((word) => /** @type {[string, string]} */ (word.split(/=(.*)/s, 2)));
  }

  /** @param {string} name @returns {Buffer[][]} each value of this name, split into parts */
  all(name) {
    return this.pairs
      .filter(([key]) => key === name)
      .map(([, value]) => value.split(',').map(decode));
  }

  /** @param {string} name */
  has(name) {
    return this.all(name).length > 0;
  }

  /** @param {string} name @returns {Buffer} */
  bytes(name) {
    return this.all(name)[0]?.[0] ?? Buffer.alloc(0);
  }

  /** @param {string} name */
  text(name) {
    return this.bytes(name).toString();
  }

  /** @param {string} name */
  optional(name) {
    return this.has(name) ? this.bytes(name) : undefined;
  }

  /** @param {string} name */
  number(name) {
    return this.has(name) ? Number(this.text(name)) : undefined;
  }

  /** @param {string} name */
  id(name) {
    return BigInt(this.text(name));
  }
}

/** A node of this driver, with its events and the state that later calls use. */
class Host {
  /** @type {{ [kind: string]: number }} */
  events = {};
  /** @type {Buffer[]} */
  notes = [];
  /** The number of requests that reached a `wait` handler. */
  waiting = 0;
  /** @type {{ [key: string]: Promise<unknown> }} */
  tracked = {};
  /** @type {{ [key: string]: Promise<void> }} */
  replicated = {};
  /** @type {{ [name: string]: Watch }} */
  watches = {};
  /** @type {{ [name: string]: Lease }} */
  leases = {};
  /** @type {{ [name: string]: Observer }} */
  observers = {};
  #changed = () => {};

  /** @param {RingNode} node */
  constructor(node) {
    this.node = node;
    this.t = node.transaction();
    for (const [name, kind] of Object.entries(KINDS))
      node.on(/** @type {any} */ (name), () => this.count(kind));
  }

  /** @param {string} kind */
  count(kind) {
    this.events[kind] = (this.events[kind] ?? 0) + 1;
    this.#changed();
  }

  /** @param {Buffer} body */
  note(body) {
    this.notes.push(body);
    this.#changed();
  }

  /**
   * Waits until `look` returns a value.
   * @template T
   * @param {() => T | undefined | false} look
   * @returns {Promise<T>}
   */
  async until(look) {
    for (;;) {
      const found = look();
      if (found) return found;
      await new Promise((resolve) => (this.#changed = () => resolve(undefined)));
    }
  }
}

/** Maps Node.js event names to the event kinds of the suite. */
const KINDS = { steal: 'steal', member: 'state' };

/** @type {Map<string, Host>} */
const hosts = new Map();

const upper = (/** @type {Buffer} */ text) =>
  Buffer.from(text.map((byte) => (byte >= 0x61 && byte <= 0x7a ? byte - 0x20 : byte)));

/** Handlers by name. @type {{ [does: string]: (host: Host) => Handler }} */
const DOES = {
  upper: () => (request, response) => {
    response.headers = Object.fromEntries(request.rawHeaders);
    return upper(request.body);
  },
  fail: () => (request) => {
    throw new HandlerError(7, request.body.toString());
  },
  route: () => (request) => request.route,
  note: (host) => (request) => host.note(request.body),
  wait: (host) => async (request) => {
    host.count('waiting');
    if (!request.signal.aborted) await once(request.signal, 'abort');
  },
  stream: () => async (request) => {
    const text = request.streams.text;
    for await (const chunk of text) if (!text.write(upper(chunk))) await once(text, 'drain');
    text.end();
  },
};

/** @param {import('../index.js').Message} response @returns {Pair[]} */
const answerOf = (response) => [
  ['body', response.body],
  ...response.rawHeaders.map((header) => /** @type {Pair} */ (['header', header])),
];

/** @param {Partial<import('../index.js').Found> | undefined} found @returns {Pair[]} */
const foundOf = (found) =>
  found?.value
    ? [
        ['value', found.value],
        ['revision', found.revision],
      ]
    : [];

/** @param {Args} args @returns {import('../index.js').Expect} */
function expectOf(args) {
  const [revision, value] = [args.number('revision'), args.optional('expect')];
  if (revision !== undefined) return { revision };
  return value ? { value } : { absent: true };
}

/** @param {Args} args */
const holdOf = (args) => ({ wait: args.number('wait_ms'), lease: args.number('lease_ms') });

/**
 * Stores a lease under its name.
 * @param {Host} host
 * @param {Args} args
 * @param {Lease | undefined} lease undefined if the permits are taken
 * @returns {Pair[]}
 */
function keep(host, args, lease) {
  if (!lease) throw Object.assign(new Error('others hold it'), { code: 'RING_TAKEN' });
  host.leases[args.text('as')] = lease;
  return [['token', lease.token]];
}

/** @param {Args} args */
const requestOf = (args) => ({
  headers: args
    .all('header')
    .map(([name, value]) => /** @type {[string, Buffer]} */ ([name.toString(), value])),
  once: args.has('once'),
});

/**
 * The Node.js name and the implementation of each call. A call returns pairs or nothing.
 * @type {{ [call: string]: [spelling: string, run: (host: Host, args: Args) => any] }}
 */
const CALLS = {
  whoami: ['node.whoami', ({ node }) => [['id', node.whoami()]]],
  members: [
    'node.members',
    ({ node }) => {
      const members = node.members().map(({ name, state }) => [name, state]);
      return members.sort().map((member) => ['member', member]);
    },
  ],
  status: [
    'node.status',
    async ({ node }, args) => [['id', (await node.status(args.id('member'))).member]],
  ],
  metrics: [
    'node.metrics',
    async ({ node }) => [['metric', /^ring_\w+/m.exec(await node.metrics())?.[0]]],
  ],
  event: [
    "node.on('steal')",
    async (host, args) => {
      const kind = args.text('kind');
      await host.until(() => host.events[kind] > 0);
      host.events[kind]--;
    },
  ],
  join: ['node.join', ({ node }, args) => node.join(args.text('address'))],
  slot: ['node.slot', ({ node }, args) => [['slot', node.slot(args.bytes('key'))]]],
  owner: ['node.owner', ({ node }, args) => [['id', node.owner(args.bytes('key'))]]],
  owners: [
    'node.owners',
    ({ node }, args) =>
      node.owners(args.bytes('key'), args.number('count') ?? 1).map((id) => ['id', id]),
  ],
  next: [
    'node.next',
    ({ node }, args) => {
      const skip = args.all('skip').map(([id]) => BigInt(id.toString()));
      return [['id', node.next(args.bytes('key'), skip)]];
    },
  ],
  is_mine: ['node.isMine', ({ node }, args) => [['mine', node.isMine(args.bytes('key'))]]],
  track: [
    'node.track',
    (host, args) => {
      const key = args.text('key');
      return new Promise((resolve, reject) => {
        const onNext = (/** @type {bigint} */ next) => {
          host.tracked[key] = tracked;
          resolve([['next', next]]);
        };
        const tracked = host.node.track(key, { onNext });
        tracked.catch(reject); // this node does not own the key
      });
    },
  ],
  replica: [
    'node.replica',
    async (host, args) => {
      const key = args.text('key');
      const replica = host.node.replica(key);
      replica.catch(() => {}); // `replicated` reports the error
      if (host.node.isMine(key)) await replica; // rejects for a key that this node owns
      host.replicated[key] = replica;
    },
  ],
  handle: [
    'node.handle(route, …)',
    (host, args) => void host.node.handle(args.text('route'), DOES[args.text('does')](host)),
  ],
  handle_rest: [
    'node.handle(…)',
    (host, args) => void host.node.handle(DOES[args.text('does')](host)),
  ],
  unhandle: ['node.unhandle', ({ node }, args) => void node.unhandle(args.text('route'))],
  serve: ['node.serve', ({ node }) => node.serve()],
  request: [
    'node.request',
    async ({ node }, args) =>
      answerOf(
        await node.request(
          args.bytes('key'),
          args.text('route'),
          args.bytes('body'),
          requestOf(args),
        ),
      ),
  ],
  request_to: [
    'node.requestTo',
    async ({ node }, args) =>
      answerOf(
        await node.requestTo(
          args.id('member'),
          args.text('route'),
          args.bytes('body'),
          requestOf(args),
        ),
      ),
  ],
  partition_request: [
    'partition.request',
    async ({ node }, args) =>
      answerOf(
        await node
          .partition(args.text('in'))
          .request(args.text('route'), args.bytes('body'), requestOf(args)),
      ),
  ],
  stream: [
    'streams: { … }',
    async ({ node }, args) => {
      const request = node.request(args.bytes('key'), args.text('route'), undefined, {
        streams: { text: 'both' },
      });
      const { text } = request.streams;
      text.end(args.bytes('up'));
      const [down] = await Promise.all([text.toArray(), request]);
      return [['down', Buffer.concat(down)]];
    },
  ],
  fire: [
    'node.fire',
    ({ node }, args) => node.fire(args.bytes('key'), args.text('route'), args.bytes('body')),
  ],
  cancel: [
    'signal: AbortSignal',
    async ({ node }, args) => {
      const controller = new AbortController();
      const request = node.request(args.bytes('key'), args.text('route'), undefined, {
        signal: controller.signal,
      });
      const waits = [...hosts.values()].map((host) => host.until(() => host.events.waiting > 0));
      await Promise.race([request, ...waits]);
      controller.abort();
      await request;
    },
  ],
  put: [
    'partition.put',
    async ({ node }, args) => {
      const [key, value] = [args.bytes('key'), args.bytes('value')];
      return [['revision', await partitionOf(node, args).put(key, value, expiryOf(args))]];
    },
  ],
  get: [
    'partition.get',
    async ({ node }, args) => foundOf(await node.partition(args.text('in')).get(args.bytes('key'))),
  ],
  get_local: [
    'partition.getLocal',
    async ({ node }, args) =>
      foundOf(await node.partition(args.text('in')).getLocal(args.bytes('key'))),
  ],
  delete: [
    'partition.delete',
    async ({ node }, args) => [
      ['existed', await node.partition(args.text('in')).delete(args.bytes('key'))],
    ],
  ],
  compare_and_set: [
    'partition.compareAndSet',
    async ({ node }, args) => {
      const partition = partitionOf(node, args);
      const [key, value] = [args.bytes('key'), args.optional('value')];
      const swap = await partition.compareAndSet(key, expectOf(args), value, expiryOf(args));
      return Object.entries(swap);
    },
  ],
  batch: [
    'partition.batch',
    async ({ node }, args) => {
      const put = { type: /** @type {const} */ ('put'), ...expiryOf(args) };
      /** @type {import('../index.js').Change[]} */
      const changes = [
        ...args.all('put').map(([key, value]) => ({ ...put, key, value })),
        ...args.all('delete').map(([key]) => ({ type: /** @type {const} */ ('delete'), key })),
      ];
      return [['revision', await partitionOf(node, args).batch(changes)]];
    },
  ],
  scan: [
    'partition.scan',
    async ({ node }, args) => {
      const options = {
        reverse: args.has('reverse'),
        limit: args.number('limit'),
        local: args.has('local'),
      };
      const scan = node.partition(args.text('in')).scan({ ...rangeOf(args), ...options });
      const pairs = [];
      for await (const { key, value, revision } of scan)
        pairs.push(['item', [key, value, revision]]);
      return [...pairs, ['revision', scan.revision]];
    },
  ],
  watch: [
    'partition.watch',
    async (host, args) => {
      const options = { ...rangeOf(args), after: args.number('after') };
      const watch = host.node.partition(args.text('in')).watch(options);
      host.watches[args.text('as')] = watch;
      return [['after', await watch.ready()]];
    },
  ],
  info: [
    'partition.info',
    async ({ node }, args) => [['keys', (await node.partition(args.text('in')).info()).keys]],
  ],
  put_for: [
    'partition.put(…, { ttl })',
    async ({ node }, args) => {
      const partition = node.partition(args.text('in'));
      const options = { ttl: args.number('ms') };
      return [['revision', await partition.put(args.bytes('key'), args.bytes('value'), options)]];
    },
  ],
  put_while_up: [
    'partition.put(…, { whileUp })',
    async ({ node }, args) => {
      const partition = node.partition(args.text('in'));
      const options = { whileUp: true };
      return [['revision', await partition.put(args.bytes('key'), args.bytes('value'), options)]];
    },
  ],
  create: [
    'semaphore.create',
    ({ node }, args) => node.semaphore(args.text('name'), args.number('permits')).create(),
  ],
  acquire: [
    'semaphore.acquire',
    async (host, args) => {
      const semaphore = host.node.semaphore(args.text('name'), args.number('permits'));
      const isTry = args.has('try');
      const lease = isTry ? await semaphore.tryAcquire() : await semaphore.acquire(holdOf(args));
      return keep(host, args, lease);
    },
  ],
  lock: [
    'lock.acquire',
    async (host, args) => {
      const lock = host.node.lock(args.text('name'));
      const side = args.has('shared') ? lock.shared : lock;
      return keep(host, args, await (args.has('try') ? side.tryAcquire() : side.acquire()));
    },
  ],
  elect: [
    'election.elect',
    async (host, args) =>
      keep(host, args, await host.node.election(args.text('name')).elect(args.bytes('value'))),
  ],
  release: [
    'lease.release',
    async (host, args) => void (await host.leases[args.text('as')].release()),
  ],
  holder: ['lease.holder', (host, args) => [['holder', host.leases[args.text('as')].holder]]],
  lost: [
    'lease.signal',
    async (host, args) => {
      const { signal } = host.leases[args.text('as')];
      if (!signal.aborted) await once(signal, 'abort');
    },
  ],
  run: [
    'semaphore.run',
    async ({ node }, args) => [
      ['body', await node.semaphore(args.text('name')).run(async () => 'done')],
    ],
  ],
  acquire_as: [
    'semaphore.acquireAs',
    async ({ node }, args) => [
      ['token', (await node.semaphore(args.text('name')).acquireAs(args.text('holder'))).token],
    ],
  ],
  renew: [
    'semaphore.renew',
    async ({ node }, args) => {
      const semaphore = node.semaphore(args.text('name'));
      const held = await semaphore.renew(args.text('holder'), Number(args.text('token')));
      return [['token', held.token]];
    },
  ],
  release_as: [
    'semaphore.release',
    async ({ node }, args) => {
      const semaphore = node.semaphore(args.text('name'));
      const token = Number(args.text('token'));
      return [['released', await semaphore.release(args.text('holder'), token)]];
    },
  ],
  observe: [
    'election.observe',
    async (host, args) => {
      const name = args.text('name');
      host.observers[name] ??= host.node.election(name).observe();
      return [['leader', (await host.observers[name].next()).value?.value]];
    },
  ],
  holders: [
    'semaphore.read',
    async ({ node }, args) => {
      const { permits, active, waiting } = (await node.semaphore(args.text('name')).read()) ?? {};
      return Object.entries({ permits, active, waiting });
    },
  ],
  contended: [
    'node.contended',
    async ({ node }) => (await node.contended()).map(({ name }) => ['name', name]),
  ],
  resize: [
    'semaphore.resize',
    async ({ node }, args) => {
      const semaphore = node.semaphore(args.text('name'), args.number('permits'));
      return [['previous', await semaphore.resize(Number(args.text('to')))]];
    },
  ],
  destroy: ['semaphore.destroy', ({ node }, args) => node.semaphore(args.text('name')).destroy()],
  transact: [
    'node.transact',
    ({ node }, args) =>
      node.transact(async (t) => {
        const value = await t.get(args.text('in'), args.bytes('key'));
        t.delete(args.text('in'), args.bytes('key'));
        t.put(args.text('to'), args.bytes('key'), value ?? '');
        return [['value', value]];
      }),
  ],
  transaction: ['node.transaction', (host) => void (host.t = host.node.transaction())],
  txn_get: [
    'transaction.get',
    async ({ t }, args) => [['value', await t.get(args.text('in'), args.bytes('key'))]],
  ],
  txn_scan: [
    'transaction.scan',
    async ({ t }, args) => {
      const items = await t.scan(args.text('in'), rangeOf(args));
      return items.map(({ key, value }) => ['item', [key, value]]);
    },
  ],
  txn_put: [
    'transaction.put',
    ({ t }, args) => t.put(args.text('in'), args.bytes('key'), args.bytes('value'), expiryOf(args)),
  ],
  txn_delete: ['transaction.delete', ({ t }, args) => t.delete(args.text('in'), args.bytes('key'))],
  txn_expire: [
    'transaction.expire',
    ({ t }, args) => t.expire(args.text('in'), args.bytes('key'), endOf(args)),
  ],
  txn_persist: [
    'transaction.persist',
    ({ t }, args) => t.persist(args.text('in'), args.bytes('key')),
  ],
  txn_expect: [
    'transaction.expect',
    ({ t }, args) => t.expect(args.text('in'), args.bytes('key'), expectOf(args)),
  ],
  txn_release: ['transaction.release', ({ t, leases }, args) => t.release(leases[args.text('as')])],
  txn_release_as: [
    'transaction.releaseAs',
    ({ t }, args) => t.releaseAs(args.text('name'), args.text('holder'), Number(args.id('token'))),
  ],
  txn_increment: [
    'transaction.increment',
    ({ t }, args) => {
      const texts = ['by', 'min', 'max'].map((name) => args.text(name));
      const [by, min, max] = texts.map((text) => (text ? BigInt(text) : undefined));
      t.increment(args.text('in'), args.bytes('key'), by, { min, max, ...expiryOf(args) });
    },
  ],
  txn_expect_held: [
    'transaction.expectHeld',
    ({ t, leases }, args) => t.expectHeld(leases[args.text('as')]),
  ],
  txn_expect_held_as: [
    'transaction.expectHeldAs',
    ({ t }, args) =>
      t.expectHeldAs(args.text('name'), args.text('holder'), Number(args.id('token'))),
  ],
  txn_append: [
    'transaction.append',
    ({ t }, args) => t.append(args.text('topic'), args.bytes('body'), recordOf(args)),
  ],
  txn_ack: ['transaction.ack', ({ t }, args) => t.ack(args.text('token'))],
  txn_commit: ['transaction.commit', async ({ t }) => void (await t.commit())],
  ...KEY_CALLS,
  ...TOPIC_CALLS,
  ...JOB_CALLS,
  ...BACKUP_CALLS,
  leave: ['node.leave', ({ node }) => node.leave()],
  tell_to_leave: [
    'node.tellToLeave',
    async ({ node }, args) => void (await node.tellToLeave(args.id('member'))),
  ],
  close: ['node.close', ({ node }) => node.close()],
};

/**
 * Test-only calls, which use the state of earlier calls.
 * @type {{ [call: string]: (host: Host, args: Args) => any }}
 */
const STEPS = {
  find({ node }, args) {
    const place = args.number('place') ?? 0;
    for (let i = 0; ; i++) {
      if (node.owners(`k${i}`, place + 1)[place] === node.whoami()) return [['key', `k${i}`]];
    }
  },
  tracked: async (host, args) => [['owner', await host.tracked[args.text('key')]]],
  replicated: (host, args) => host.replicated[args.text('key')],
  noted: async (host) => [
    ['body', (await host.until(() => host.notes.length > 0)) && host.notes.shift()],
  ],
  async watched(host, args) {
    const pairs = [];
    for (let left = args.number('count') ?? 1; left > 0; left--) {
      const { value: change } = await host.watches[args.text('as')].next();
      if (!change) throw new Error('the watch has ended');
      pairs.push(
        change.type === 'put'
          ? ['set', [change.key, change.value, change.revision]]
          : ['removed', [change.key, change.revision]],
      );
    }
    return pairs;
  },
  unwatch: async (host, args) => void (await host.watches[args.text('as')].return()),
};

/** @param {Args} args @returns {Promise<Pair[]>} */
async function openNode(args) {
  const node = await open({
    name: args.text('name'),
    client: args.has('client'),
    data: args.has('data') ? args.text('data') : undefined,
    join: args.all('join').map(([address]) => address.toString()),
    listen: args.has('listen') ? args.text('listen') : undefined,
    holdRequests: args.has('hold'),
  });
  hosts.set(args.text('on'), new Host(node));
  return [['id', node.whoami()]];
}

/** @param {string} line @returns {Promise<Pair[]>} */
async function answer(line) {
  const [call, ...words] = line.split(' ');
  const args = new Args(words);
  if (call === 'calls') {
    const spellings = Object.entries(CALLS).map(
      ([name, [spelling]]) => /** @type {Pair} */ ([name, spelling]),
    );
    return [['open', 'open'], ...spellings];
  }
  if (call === 'open') return openNode(args);
  const host = hosts.get(args.text('on'));
  const run = CALLS[call]?.[1] ?? STEPS[call];
  if (!host || !run) throw new Error(`${line}: unknown node or call`);
  return (await run(host, args)) ?? [];
}

/** @param {any} error @returns {string} */
function failureOf(error) {
  if (typeof error?.code !== 'string' || !error.code.startsWith('RING_')) throw error;
  const parts = [`failed ${error.code.slice('RING_'.length).toLowerCase()}`];
  if (error.handlerCode !== undefined)
    parts.push(`code=${error.handlerCode}`, `text=${encode(error.message)}`);
  if (error.code === 'RING_CONFLICT' && error.key)
    parts.push(`in=${encode(error.partition)}`, `key=${encode(error.key)}`);
  return parts.join(' ');
}

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const answered = answer(line).then((pairs) => {
      const there = pairs.filter(([, value]) => value !== undefined);
      const words = there.map(([name, value]) => `${name}=${[value].flat().map(encode).join(',')}`);
      return ['ok', ...words].join(' ');
    });
    process.stdout.write(`${await answered.catch(failureOf)}\n`);
  }
  await Promise.all([...hosts.values()].map(({ node }) => node.close()));
}

exports.Args = Args;

main();
