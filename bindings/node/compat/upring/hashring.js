// @ts-check
'use strict';
// The parts of upring's private `_hashring` object that known plugins use.

const { notOffered } = require('../shared/callbacks.js');
const { checkKey } = require('./sender.js');

/** The unsupported properties of upring's `_hashring`, each with its replacement. */
const REPLACEMENTS = {
  _entries: 'peers() and _hashring.lookup(key)',
  swim: 'peers() and the events peerUp and peerDown',
  peers: 'peers()',
  mymeta: 'mymeta()',
  whoami: 'whoami()',
  allocatedToMe: 'allocatedToMe(key)',
  on: 'on(event, listener)',
  close: 'close()',
};

/**
 * @param {import('./ring.js').Ring} ring
 * @returns {import('./types.js').Hashring}
 */
function createHashring(ring) {
  /** @type {import('./types.js').Hashring} */
  const hashring = {
    hash: (key) => ring.hash(checkKey(key)),
    lookup: (key) => ring.owners(ring.slot(checkKey(key)), 1)[0] ?? null,
    next(key, skipIds = []) {
      const [owner, ...others] = ring.owners(ring.slot(checkKey(key)), skipIds.length + 2);
      // Plugins forward `skipIds` to the peer, and expect the array to contain the owner.
      if (owner && !skipIds.includes(owner.id)) skipIds.push(owner.id);
      return others.find(({ id }) => !skipIds.includes(id)) ?? null;
    },
  };
  for (const [name, replacement] of Object.entries(REPLACEMENTS)) {
    const get = () => {
      throw notOffered(`_hashring.${name}`, `the instance's ${replacement}`);
    };
    Object.defineProperty(hashring, name, { get });
  }
  return hashring;
}

module.exports = { createHashring };
