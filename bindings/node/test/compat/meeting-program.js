// @ts-check
'use strict';
// A minimal subclass of `Member` that stores a set of keys. When run as a program, this file serves
// one member.

const { Member } = require('../../compat/shared/member.js');
const { readFate } = require('../../compat/shared/rank.js');
const { serve } = require('./processes.js');

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {'stateless' | 'fixed' | 'carried'} Kind */
/** @typedef {import('../../compat/shared/member.js').MemberOptions} MemberOptions */

/** @param {RingNode} node @returns {Promise<string[]>} */
async function readKeys(node) {
  const keys = [];
  for await (const { key } of node.partition('keys').scan()) keys.push(key.toString());
  return keys;
}

/** @type {import('../../compat/shared/member.js').Carry} */
const CARRY = {
  save: readKeys,
  async restore(node, /** @type {string[]} */ keys) {
    await Promise.all(keys.map((key) => node.partition('keys').put(key, '')));
  },
};

class Keys extends Member {
  /** @type {string[]} */
  warnings = [];

  /** @param {Kind} kind @param {MemberOptions} [options] */
  constructor(kind, options) {
    const carry = kind === 'carried' ? CARRY : undefined;
    super({ isStateless: kind === 'stateless', carry, options: { shards: 2 }, ...options });
    this.on('warning', (error) => this.warnings.push(error.message));
  }

  /** @param {string} key */
  add(key) {
    return this.write((node) => node.partition('keys').put(key, ''));
  }

  keys() {
    return this.read(readKeys);
  }

  /** The cluster's id and its connected members, if the node is open. */
  view() {
    const { node } = this;
    const live = node?.members().filter((m) => m.connected && m.standing === 'Active');
    return { id: node?.clusterId(), live: live?.length, warnings: this.warnings };
  }
}

if (require.main === module) {
  /** @type {Keys} */
  let keys;
  serve({
    async start(kind, options) {
      keys = new Keys(kind, options);
      keys.on('halt', (error) => Promise.reject(error));
      await keys.start();
      return keys.address;
    },
    meet: (addresses) => keys.meet(addresses),
    leave: () => keys.leave(),
    add: (key) => keys.add(key),
    keys: () => keys.keys(),
    fate: async () => (await keys.use(readFate)) ?? 'none',
    groups: () => keys.use(async (node) => (await node.status()).groups.length),
    view: () => keys.view(),
  });
}

exports.CARRY = CARRY;
exports.Keys = Keys;
