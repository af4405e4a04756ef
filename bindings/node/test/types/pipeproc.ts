import { PipeProc } from '../../compat/pipeproc/index.js';
import type { Log, PipeProcClient, Proc } from '../../compat/pipeproc/index.js';

export async function use(): Promise<void> {
  const client: PipeProcClient = PipeProc();
  const files = { key: 'key.pem', cert: 'cert.pem', ca: 'ca.pem' };
  const tcp = { host: 'localhost', port: 9999 };
  await client.spawn({ tcp, tls: { server: files, client: files }, gc: true, workers: 2 });
  await PipeProc().connect({ tcp, tls: files, timeout: 500, ring: { timeout: 2000 } });

  const id: string = await client.commit({ topic: 'a', body: { n: 1 } });
  await client.commit([{ topic: 'a', body: [] }]);
  const logs: Log[] = await client.revrange('a', { start: id, end: Date.now(), exclusive: true });
  const claimed = await client.proc('a', { name: 'p', offset: '>', count: logs.length });
  if (claimed && !Array.isArray(claimed)) console.log(claimed.body.n, await client.ack('p'));

  const one: Proc = await client.systemProc({
    name: 's',
    from: 'a',
    to: ['b', 'c'],
    processor: (log, done) => done(null, { n: log.body.n }),
  });
  const many: Proc[] = await client.systemProc<Log | Log[]>({
    name: 't',
    from: ['a', 'b'],
    count: 10,
    processor: async (input) => [input].flat().map((log) => log.body),
  });
  await client.waitForProcs([one.name, many[0].name]);

  const live = client.liveProc({ topic: 'b', mode: 'all' }).changes(function (error, _logs, next) {
    if (!error) this.ack().then(next);
  });
  await live.cancel();

  // @ts-expect-error: a body is an object
  await client.commit({ topic: 'a', body: 'text' });
  // @ts-expect-error: a proc has a name
  await client.proc('a', { offset: '>' });
  // @ts-expect-error: there are two modes
  client.liveProc({ topic: 'a', mode: 'some' });
}
