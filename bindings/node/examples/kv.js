'use strict';
// Key-value operations on a cluster of one: batch, compare-and-set, scan, TTL and watch.

const { open } = require('libring');

async function main() {
  const node = await open({ memory: true }); // on disk: { data: 'some/directory' }
  const users = node.partition('users');
  const revision = await users.batch([
    { type: 'put', key: 'ada', value: 'countess' },
    { type: 'put', key: 'alan', value: 'logician' },
  ]);

  // The write succeeds only if the key has not changed since that revision.
  await users.compareAndSet('ada', { revision }, 'programmer');
  for await (const { key, value } of users.scan({ prefix: 'a' })) console.log(`${key}: ${value}`);

  // A watch reports the put, and then the expiry as a removal.
  const sessions = node.partition('sessions');
  const watch = sessions.watch();
  await watch.ready();
  await sessions.put('ada', 'logged in', { ttl: 200 });
  for await (const change of watch) if (change.type !== 'put') break;
  console.log('the session has expired');
  await node.close();
}

main();
