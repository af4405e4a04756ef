// Queues of jobs, from an ES module. Compiled but not run.
import { PermanentError, Postpone, Queue, Retry, open } from '../../index.mjs';

const queue: Queue<number> = (await open({ memory: true })).queue('numbers');
await using worker = await queue.work(({ data }) => {
  throw [new PermanentError('no'), new Postpone(data), new Retry(data)][data];
});
console.log(queue instanceof Queue, (await worker.ended)?.code);
