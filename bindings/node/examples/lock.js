'use strict';
// Three clients increment a counter under a distributed lock, so no update is lost.

const { open } = require('libring');

/** @param {string} address */
async function increment(address) {
  const client = await open({ client: true, join: address });
  const counters = client.partition('counters');
  await client.lock('visits').run(async () => {
    const found = await counters.get('visits');
    await counters.put('visits', String(Number(found?.value ?? 0) + 1));
  });
  await client.close();
}

async function main() {
  const member = await open({ memory: true, listen: '127.0.0.1:0' });
  const [{ address }] = member.members();
  await Promise.all([increment(address), increment(address), increment(address)]);
  const found = await member.partition('counters').get('visits');
  console.log(`visits: ${found?.value}`);
  await member.close();
}

main();
