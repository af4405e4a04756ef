// Job queues and the operations on many keys. Compiled but not run.
import type { Changed, Found, RingNode } from '../../index.js';

export async function queues(node: RingNode, key: string | undefined): Promise<unknown[]> {
  const topic = node.topic('emails');
  const id: string = await topic.commit('a', { at: new Date(), headers: { a: 'b' } });
  const { duplicate, ids } = await topic.commitAll(['a'], { dedupe: 'k', dedupeWindow: 1000 });
  // @ts-expect-error the type of the result depends on whether `dedupe` is given
  await topic.commit('a', { dedupe: key });
  // @ts-expect-error only the commits of a topic deduplicate
  await node.commit({ topic: 'emails', body: 'a', dedupe: 'k' });
  // @ts-expect-error a subscription cannot be shared
  await topic.subscribe({ shared: true });

  const options = { from: 'emails', shared: true, backoff: { min: 1, max: 2 }, maxRunTime: 1000 };
  const { procs } = await node.processor('mail', options, ({ logs }) => logs[0]?.headers.a);
  await procs[0]?.update({ maxPending: 1, timeout: 1000 });
  const claim = await procs[0]?.claim();
  await claim?.extend(1000);
  await claim?.reclaim({ delay: 0, error: new Error('no route') });
  return [await topic.cancel(id), duplicate, ids, await topic.replay({ to: 'other' })];
}

export async function keys(node: RingNode): Promise<unknown[]> {
  const partition = node.partition('p', { maxBytes: 256 << 20 });
  node.transaction().increment('p', 'n', 1, { max: 5, ttl: 1000 });
  // @ts-expect-error: an increment always keeps the expiry
  node.transaction().increment('p', 'n', 1, { keepTtl: true });
  const small: number = await partition.increment('n');
  const large: bigint = await partition.increment('n', 1n);
  await partition.batch([{ type: 'put', key: 'k', value: 'v', keepTtl: true }]);
  const plain: Found = { value: Buffer.alloc(0), revision: 1 };
  for await (const change of partition.watch()) {
    const released: Changed = change;
    if (change.type === 'put') return [released, change.json()];
  }
  const [found] = await partition.getMany(['k'] as const);
  return [small, large, plain, found?.text(), (await partition.scan().toArray())[0]?.json()];
}
