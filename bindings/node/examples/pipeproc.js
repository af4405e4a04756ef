// A pipeline: a systemProc (a record handler that runs in a worker process) turns orders into
// invoices.
'use strict';

const { PipeProc } = require('libring/pipeproc');

async function main() {
  const client = PipeProc();
  await client.spawn({ memory: true, namespace: `example-${process.pid}` });

  await client.systemProc({
    name: 'billing',
    from: 'orders',
    to: 'invoices',
    processor: async ({ body }) => ({ item: body.item, total: body.price * body.quantity }),
  });
  await client.commit([
    { topic: 'orders', body: { item: 'tea', price: 4, quantity: 3 } },
    { topic: 'orders', body: { item: 'cake', price: 5, quantity: 2 } },
  ]);
  await client.waitForProcs();

  for (const { body } of await client.range('invoices')) console.log(`${body.item}: ${body.total}`);
  await client.shutdown();
}

main();
