// Uses every call and option of the package. This file is compiled but not run.
import { HandlerError, open, Partition, RingError, RingNode, version } from '../../index.js';
import { Election, Lease, Lock, Semaphore, Transaction, Transport } from '../../index.js';
import type {
  Changed,
  Holders,
  Incoming,
  Item,
  Member,
  MemberId,
  Message,
  Options,
  PartitionInfo,
} from '../../index.js';
import { createReadStream } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import type { Duplex } from 'node:stream';

const options: Required<Omit<Options, 'signal' | 'log'>> & Pick<Options, 'signal' | 'log'> = {
  name: 'one',
  cluster: 'shop',
  client: false,
  transport: new Transport(() => Promise.reject(new Error('down'))),
  members: { one: '127.0.0.1:4701' },
  join: ['127.0.0.1:4701'],
  expect: 3,
  advertise: '10.0.0.1:4701',
  weight: 2,
  zone: 'east',
  tags: { role: 'web' },
  limits: { historyBytes: 16 << 20, cursorTtl: 60_000 },
  gossip: true,
  listen: '127.0.0.1:4701',
  metrics: '127.0.0.1:9090',
  data: 'data',
  memory: false,
  keys: 'keys/members/one',
  secret: new Uint8Array(32),
  acceptSecret: 'previous',
  leaveOnClose: 20_000,
  insecure: false,
  holdRequests: true,
  singleConnection: false,
  shards: 64,
  replication: 3,
  maxInflight: 1000,
  timeout: 5000,
  openTimeout: 60_000,
  replaceAfter: 300_000,
  electionTimeout: 500,
  probeInterval: 1000,
  probeTimeout: 750,
  syncInterval: 30_000,
  suspicionMin: 5,
  suspicionMax: 6,
  log: (level, line) => console.error(level.toUpperCase(), line),
  logLevel: 'debug',
  onGathering: ({ found, expect }) => console.error(found.length, expect),
  signal: AbortSignal.timeout(1000),
};

async function partitions(node: RingNode): Promise<void> {
  const users: Partition = node.partition('users');
  const name: string = users.name;
  const signal = AbortSignal.timeout(100);
  const revision: number = await users.put('ada', 'countess', { timeout: 100, signal });
  await users.put('session', 'ada', { ttl: 60_000 });
  await users.put('web', '10.0.0.1', { whileUp: true, timeout: 100 });
  const renewed: boolean = (await users.expire('session', { ttl: 1000, revision, signal })).swapped;
  await users.expire('session', { expiresAt: new Date() });
  await users.persist('session', { revision });
  // @ts-expect-error: `persist` removes an expiry
  await users.expire('session', { revision });
  // @ts-expect-error: a key has one expiry
  await users.expire('session', { ttl: 1000, expiresAt: new Date() });
  node.transaction().expire('users', 'session', { ttl: 1000 });
  node.transaction().persist('users', 'session');
  const evictable: boolean | undefined = (await users.ttl('session'))?.evictable;
  const maxBytes: number | undefined = (await users.info()).budget?.maxBytes;
  const written: number = (await users.restoreMerging('backup', { source: 'people' })).written;
  // @ts-expect-error: a merge deletes nothing
  await users.restoreMerging('backup', { replace: true });
  const found = await users.get('ada');
  if (found) console.log(found.value.toString(), found.revision);
  const local = await users.getLocal(Buffer.from('ada'));
  const staleness: number = local.staleness;
  const existed: boolean = await users.delete(new Uint8Array([1, 2]));
  const { swapped } = await users.compareAndSet('ada', { revision }, 'programmer');
  await users.compareAndSet('ada', { value: 'programmer' });
  await users.compareAndSet('ada', { absent: true }, 'countess');
  await users.batch([
    { type: 'put', key: 'a', value: 'b' },
    { type: 'delete', key: 'c' },
  ]);
  const scan = users.scan({ prefix: 'a', reverse: true, limit: 10, local: true });
  for await (const item of scan) ((one: Item) => one.key)(item);
  const state: number | undefined = scan.revision;
  const watch = users.watch({ from: 'a', to: 'b', after: revision });
  const after: number = await watch.ready();
  for await (const change of watch) {
    ((one: Changed) => one.type)(change);
    if (change.type === 'put') console.log(change.value);
    break;
  }
  const info: PartitionInfo = await users.info();
  const response: Message = await users.request('count', { prefix: 'a' });
  const db = users.level({ valueEncoding: 'json' });
  await db.put('key', 'value');
  // @ts-expect-error a value is bytes or text
  await users.put('ada', { name: 'Ada' });
  // @ts-expect-error a revision is a number
  await users.compareAndSet('ada', { revision: 'latest' });
  console.log(name, staleness, existed, swapped, state, after, info.leader, response.body);
}

async function ring(node: RingNode): Promise<void> {
  const me: MemberId = node.whoami();
  const members: Member[] = node.members();
  const all = node.members({ clients: true });
  const slot: number = node.slot('ada');
  const owner: bigint | undefined = node.owner('ada');
  const owners: bigint[] = node.owners('ada', 3).concat(node.slotOwners(0, 3));
  node.clusterId().toUpperCase();
  (await open({ shared: true })).isHost satisfies boolean;
  (await open({ client: true })).isClusterReplaced satisfies boolean;
  for (const health of [node.readiness(), node.liveness()])
    if (!health.ok && health.reason !== 'catching_up') health.message.toUpperCase();
  const { level, problems } = await node.verdict({ timeout: 1000 });
  if (level === 'at risk') problems satisfies string[];
  const next = node.next('ada', [me]);
  const isMine: boolean = node.isMine('ada');
  const moved: bigint | undefined = await node.track('ada', {
    onNext: (member, before) => console.log(member, before),
  });
  await node.replica('ada', { signal: AbortSignal.timeout(100) });
  console.log(members, all, slot, owner, owners, next, isMine, moved);
}

async function semaphores(node: RingNode): Promise<void> {
  const jobs: Semaphore = node.semaphore('jobs', 5);
  const signal = AbortSignal.timeout(100);
  const answer: number = await jobs.run((lease) => lease.token, { lease: 1000, wait: 100, signal });
  const text: string = await jobs.run(async ({ signal }) => (signal.aborted ? 'lost' : 'done'));
  const free: Lease | undefined = await jobs.tryAcquire({ lease: 1000 });
  await free?.release();
  {
    await using lease = await jobs.acquire();
    const left: number = lease.left;
    console.log(lease.name, lease.holder, left, lease.isHeld);
  }
  await jobs.create({ timeout: 100 });
  const { token } = await jobs.acquireAs('me', { wait: 100 });
  const { left } = await jobs.renew('me', token, { lease: 1000 });
  const released: boolean = await jobs.release('me', token);
  const reader = await node.lock('door').shared.tryAcquireAs('me', { lease: 500 });
  if (reader) await node.lock('door').renew('me', reader.token);
  await node.lock('door').release('me');
  const holders: Holders | undefined = await jobs.read();
  const previous: number = await jobs.resize(8, { timeout: 100 });
  await jobs.destroy();
  const lock: Lock = node.lock('door');
  await lock.run(() => lock.shared.tryAcquire());
  await lock.shared.run(async () => {});
  const election: Election = node.election('boss');
  const leadership = await election.elect('10.0.0.1:80');
  await leadership.run((lease) => lease.isHeld);
  for await (const leader of election.observe({ signal })) {
    if (leader) console.log(leader.value.toString(), leader.token);
    // @ts-expect-error there may be no leader
    console.log(leader.token);
  }
  const [most] = await node.contended();
  // @ts-expect-error `tryAcquire` has no `wait` option
  await lock.tryAcquire({ wait: 100 });
  console.log(answer, text, left, released, holders?.holders[0].value, most.waiting);
}

async function requests(node: RingNode): Promise<void> {
  node
    .handle('greet', (request) => `hello, ${request.body}`)
    .handle('upload', async (request, response) => {
      await pipeline(request, response);
    })
    .handle({ cmd: 'set', type: /^x/, nested: { deep: 1 } }, async (request: Incoming) =>
      request.json(),
    )
    .handle((request, response) => {
      response.headers.status = '404';
      response.addStream('log', 'down').end(request.route);
      response.end('no such route');
    });
  node.handle(
    'detail',
    async ({ node, key, partition, caller, id, attempt, oneWay, timeLeft, signal, streams }) => {
      const duplex: Duplex | undefined = streams.text;
      const other: Partition | undefined = partition && node.partition(partition.name);
      if (signal.aborted) throw new HandlerError(7, 'too late');
      return {
        key: key?.toString(),
        caller: String(caller),
        id,
        attempt,
        oneWay,
        timeLeft,
        duplex: !!duplex,
        other: !!other,
      };
    },
  );
  const removed: boolean =
    node.unhandle('greet') && node.unhandle({ cmd: 'set' }) && node.unhandle();
  node.serve();
  const response = await node.request('ada', 'greet', 'Ada', {
    headers: { trace: 'x' },
    once: true,
    timeout: 100,
  });
  console.log(response.headers.trace, response.body, await response.text(), removed);
  const pending = node.requestTo(node.whoami(), 'upload', createReadStream('file'), {
    stream: true,
    streams: { text: 'both' },
    takeStreams: true,
  });
  pending.streams.text.end('hello');
  for await (const chunk of await pending) ((bytes: Buffer) => bytes.length)(chunk);
  await node.fire('ada', 'note', { any: ['json', 1, null] });
  await node.fireTo(node.whoami(), 'note', 'text', { timeout: 100 });
}

async function transactions(node: RingNode, lease: Lease, error: RingError): Promise<void> {
  const found: Buffer | undefined = await node.transact((t) => t.get('a', 'k'), { timeout: 100 });
  const t: Transaction = node.transaction({ signal: lease.signal });
  for (const { key, value } of await t.scan('a', { prefix: 'k', reverse: true, limit: 2 })) {
    t.expect('b', key, { absent: true });
    t.put('b', key, value);
    t.delete('a', key);
  }
  // @ts-expect-error a transaction has no local reads
  await t.scan('a', { local: true });
  t.release(lease);
  t.releaseAs('jobs', 'me', 1);
  await t.commit();
  console.log(found, error.partition?.length, error.key?.length);
}

async function topics(node: RingNode): Promise<void> {
  const topic = node.topic('orders');
  const start: string = await node.commit({ topic: topic.name, body: { total: 1 } });
  for await (const log of topic.range({ start, exclusive: 'start' })) console.log(log.json());
  await using subscription = await topic.subscribe({ offset: '$>', deadLetter: 'dead' });
  for await (const claim of subscription) await node.transact((t) => t.ack(claim.token));
  await using processor = await node.processor('p', { from: 'orders' }, ({ logs }) => logs);
  // @ts-expect-error there may be no claim
  await (await node.available(processor.procs)).ack();
  node.on('procDisabled', ({ name, topic }) => console.log(name, topic));
  node.on('topicAhead', ({ ms }) => console.log(ms));
}

async function life(): Promise<void> {
  const node = await open(options);
  node.on('member', ({ name, change }) => console.log(name, change === 'failed'));
  node.on('steal', ({ from, slots: [[start, end]] }) => console.log(from, start, end));
  node.once('halt', (error: RingError) =>
    console.log(error.code, error.outcomeUnknown, error.handlerCode),
  );
  node.on('leaseLost', ({ name, holder, token }) => console.log(name, holder, token));
  // @ts-expect-error the event has no such field
  node.on('leaseLost', ({ nonsense }) => console.log(nonsense));
  await node.join(['127.0.0.1:4702']);
  const { uptime, groups } = await node.status();
  await node.status(node.whoami(), { timeout: 100 });
  const metrics: string = await node.metrics();
  await node.tellToLeave(node.whoami(), { force: true });
  await node.leave();
  node.ref().unref();
  await node.close({ timeout: 1000 });
  await using other = await open({ memory: true, log: 'warn' });
  console.log(uptime, groups, metrics, other.whoami(), version);
}

export { life, partitions, requests, ring, semaphores, topics, transactions };
