// Typical arguments: interfaces, readonly arrays, undefined values. Compiled but not run.
import { open, RingError } from '../../index.js';
import type { Options, Partition } from '../../index.js';

interface Job {
  id: number;
}

export async function inputs(job: Job, error: RingError, signal?: AbortSignal): Promise<void> {
  const seeds = ['127.0.0.1:4701'] as const;
  await open({ client: true, join: seeds[0] });
  const node = await open({ name: process.env.NAME, join: seeds, signal });
  await node.join(seeds, { signal });
  await node.request('key', 'route', job, { signal });
  await node.fire('key', 'route', job);
  await node.processor('p', { from: seeds, deadLetter: process.env.DEAD }, async function* () {});

  const options: Options = { name: process.env.NAME, join: [] };
  options.join?.push('127.0.0.1:4702');
  await open(options);

  const jobs = node.partition('jobs').level<string, Job>({ valueEncoding: 'json' });
  const found: Job | undefined = await jobs.get('a');
  const plain: ReturnType<Partition['level']> = node.partition('texts').level();
  const text: string | undefined = await plain.get('a');

  // @ts-expect-error there is no such code
  console.log(error.code === 'RING_TIMEOTU', error.code === 'RING_TIMEOUT', found, text);
}
