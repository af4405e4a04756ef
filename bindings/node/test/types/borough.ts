import Borough = require('../../compat/borough/index.js');

const node: Borough = Borough({
  base: ['127.0.0.1:7979'],
  cluster: { redundancy: 2, retryWaitMS: 200, upring: { hashring: { port: 7980 } } },
  subnode: { skiff: { location: 'data', rpcTimeoutMS: 1000 } },
});
new Borough().start((error) => error ?? node.whoami());

node.on('request', (request, reply) => {
  request.partition.get(request.body.key, reply);
  request.partition('other').put('k', { a: 1 }, reply);
  request.otherPartition('other').batch().put(1, 'one').del('k').write(reply);
});
node.request<string>('p', { key: 'k' }, (error, value) => error ?? value.length);

const partition: Borough.Partition = node.partition('p');
partition.batch([{ type: 'del', key: Buffer.of(1) }], () => {});
partition.iterator({ gt: 'a', reverse: true }).next((error, key) => error ?? key?.length);
partition.info((_error, info) => info.peers.includes(info.subnode.source));

// @ts-expect-error: the type is `del`
partition.batch([{ type: 'delete', key: 'k' }], () => {});
// @ts-expect-error: the callback is required
partition.get('k');
