// @ts-check
'use strict';
// The calls of conform.js for key expiry, counters and multi-key operations.

/** @typedef {import('../index.js').RingNode} RingNode */
/** @typedef {import('./conform.js').Args} Args */

const HOUR = 3_600_000;

/** @param {Args} args */
const rangeOf = (args) => ({
  prefix: args.optional('prefix'),
  from: args.optional('from'),
  to: args.optional('to'),
});

/** @param {Args} args */
const expiryOf = (args) => ({
  ttl: args.number('ttl_ms'),
  expiresAt: args.number('at_ms'),
  whileUp: args.has('while_up'),
  ...(args.has('keep_ttl') ? { keepTtl: true } : {}),
});

/** @param {Args} args @returns {any} the suite also omits both times */
const endOf = (args) => ({ ttl: args.number('ttl_ms'), expiresAt: args.number('at_ms') });

/**
 * @param {RingNode} node
 * @param {Args} args
 */
const partitionOf = (node, args) =>
  node.partition(args.text('in'), { maxBytes: args.number('max_bytes') });

/** @type {{ [call: string]: [string, (host: { node: RingNode }, args: Args) => any] }} */
const KEY_CALLS = {
  ttl: [
    'partition.ttl',
    async ({ node }, args) => {
      const life = await node.partition(args.text('in')).ttl(args.bytes('key'));
      if (!life) return [];
      if (life.whileUp) return [['ttl', 'while_up']];
      return [['ttl', life.left === Infinity ? 'never' : Math.ceil(life.left / HOUR)]];
    },
  ],
  evictable: [
    'partition.ttl',
    async ({ node }, args) => [
      ['evictable', (await partitionOf(node, args).ttl(args.bytes('key')))?.evictable],
    ],
  ],
  budget: [
    'partition.info',
    async ({ node }, args) => {
      const { budget } = await partitionOf(node, args).info();
      const { maxBytes, bytes, keys, evictions } = budget ?? {};
      return Object.entries({ max_bytes: maxBytes, bytes, keys, evictions });
    },
  ],
  expire: [
    'partition.expire',
    async ({ node }, args) => {
      const options = { ...endOf(args), revision: args.number('revision') };
      return Object.entries(await partitionOf(node, args).expire(args.bytes('key'), options));
    },
  ],
  persist: [
    'partition.persist',
    async ({ node }, args) => {
      const options = { revision: args.number('revision') };
      return Object.entries(await partitionOf(node, args).persist(args.bytes('key'), options));
    },
  ],
  increment: [
    'partition.increment',
    async ({ node }, args) => {
      const [partition, by] = [partitionOf(node, args), BigInt(args.text('by'))];
      return [['value', await partition.increment(args.bytes('key'), by, expiryOf(args))]];
    },
  ],
  get_many: [
    'partition.getMany',
    async ({ node }, args) => {
      const keys = args.all('key').flat();
      return (await node.partition(args.text('in')).getMany(keys)).map((found, i) =>
        found ? ['item', [keys[i], found.value, found.revision]] : ['absent', keys[i]],
      );
    },
  ],
  delete_range: [
    'partition.deleteRange',
    async ({ node }, args) => [
      ['deleted', await node.partition(args.text('in')).deleteRange(rangeOf(args))],
    ],
  ],
  clear: [
    'partition.clear',
    async ({ node }, args) => [['deleted', await node.partition(args.text('in')).clear()]],
  ],
  partitions: [
    'node.partitions',
    async ({ node }, args) =>
      (await node.partitions({ prefix: args.text('prefix') })).sort().map((name) => ['name', name]),
  ],
};

exports.KEY_CALLS = KEY_CALLS;
exports.endOf = endOf;
exports.expiryOf = expiryOf;
exports.partitionOf = partitionOf;
exports.rangeOf = rangeOf;
