// Mirrors, and the revision of a watch. Compiled but not run.
import type { Mirror, Partition, Revision } from '../../index.js';

export async function mirrors(flags: Partition, signal?: AbortSignal): Promise<void> {
  using mirror: Mirror = await flags.mirror({ prefix: 'a', maxBytes: 1, maxStaleness: 1, signal });
  const found: Awaited<ReturnType<Partition['get']>> = mirror.get('a');
  for (const item of mirror) console.log(item.key.length, item.json<boolean>(), found);
  using scan = mirror.scan({ from: 'a', reverse: true, limit: 1 });
  const numbers: number[] = [mirror.size, mirror.staleness, scan.toArray().length];
  await mirror.refresh({ timeout: numbers[0] });
  const after: Revision = await mirror.changed({ after: scan.revision, signal });
  flags.watch({ after: flags.watch({ after }).revision });

  // @ts-expect-error a mirror has all keys of its range
  await flags.mirror({ limit: 1 });
  // @ts-expect-error a scan of a mirror does not wait
  mirror.scan({ signal });
}
