// Queues of jobs, from CommonJS. Compiled but not run.
import { PermanentError, Postpone, Retry } from '../../index.js';
import type { Job, JobHandler, JobState, Queue, RingNode, Worker } from '../../index.js';

interface Hook {
  url: string;
}

export async function produce(node: RingNode): Promise<unknown[]> {
  const hooks: Queue<Hook> = node.queue<Hook>('hooks', { proc: 'mine' });
  await hooks.configure({ attempts: Infinity, rate: null, perKey: { rate: { limit: 5, per: 1 } } });
  await hooks.key('ada').configure({ concurrency: 2, timeout: 1000 });
  const { id, duplicate } = await hooks.add({ url: '/' }, { key: 'ada', at: new Date() });
  const { ids } = await hooks.addMany([{ data: { url: '/' }, priority: 1 }], { dedupe: 'k' });
  await hooks.schedule('digest', { cron: '@daily', timeZone: 'UTC' }, { url: '/' });
  // @ts-expect-error the data has the queue's type
  await hooks.add({ uri: '/' });
  // @ts-expect-error an interval has no time zone
  await hooks.schedule('digest', { every: 1000, timeZone: 'UTC' }, { url: '/' });
  await node.transact((t) => {
    t.add(hooks, { url: '/' }, { delay: 1 });
    // @ts-expect-error the data has the queue's type
    t.add(hooks, {});
    // @ts-expect-error a transaction does not deduplicate
    t.add(hooks, { url: '/' }, { dedupe: 'k' });
  });
  const numbers = node.queue('numbers', { codec: { encode: String, decode: (it) => +`${it}` } });
  await numbers.add(1);
  return [id, duplicate, ids, (await node.queues())[0]?.counts.dead];
}

export async function consume(node: RingNode, hooks: Queue<Hook>): Promise<Worker> {
  for await (const job of hooks.jobs({ state: 'dead' })) {
    const state: JobState = job.state;
    // @ts-expect-error the payload may be undecodable
    console.log(job.data.url);
    if (!job.decodeError) console.log(job.data.url, state);
  }
  const handler = async (job: Job<Hook>) => {
    job.signal.throwIfAborted();
    if (job.attempt > 3) throw new PermanentError(job.data.url, { cause: job.lastError });
    if (job.key) throw job.priority ? new Postpone(1000) : new Retry(1000, 'busy');
    await node.transact((t) => t.ack(job));
  };
  return hooks.work(handler, { onError: (error, job) => console.log(error, job?.data?.url) });
}

export async function take(node: RingNode, hooks: Queue<Hook>): Promise<void> {
  for (const taken of await node.take([hooks, 'more'], { count: 2, wait: 0 })) {
    await using job = taken;
    // @ts-expect-error the data has the queue's type
    console.log(job.data.uri);
    // @ts-expect-error nothing aborts a taken job
    console.log(job.signal);
    if (job.wasDelivered) await job.fail(new Retry(0, job.queue));
    else if (job.isHeld) await job.complete(job.data.url);
    node.transaction().ack(job);
  }
  console.log((await node.take(['more']))[0]?.data.anything);
}

export async function families(node: RingNode, hooks: Queue<Hook>, old: JobHandler<Hook>) {
  const ref = 'all';
  await hooks.add({ url: '/' }, { ref, children: [{ data: { url: '/a' }, key: 'k' }] });
  node.transaction().add(hooks, { url: '/' }, { ref, children: [{ data: { url: '/a' } }] });
  node.transaction().add(node.queue<string | number>('mixed'), 'sum', { children: [{ data: 1 }] });
  // @ts-expect-error a child has the queue's type
  await hooks.add({ url: '/' }, { children: [{ data: 1 }] });
  // @ts-expect-error a child has the queue's type
  node.transaction().add(hooks, { url: '/' }, { children: [{ data: {} }] });
  // @ts-expect-error only a single job has a ref
  await hooks.addMany([{ data: { url: '/' }, ref }]);
  await hooks.work(old);
  await hooks.work(async ({ id, children, setProgress, setResult }) => {
    setProgress(children?.completed ?? 0);
    for await (const { result } of hooks.children<number>(id)) setResult(result?.toFixed());
  });
  const info = await hooks.wait({ ref }, { timeout: 1000 });
  return [await hooks.cancel({ ref }), info?.failures?.[0]?.stack, info?.parent, info?.result];
}
