// @ts-check
'use strict';
// Stubs for the parts of clusterluck that are not implemented. Each throws an error that names its
// replacement.

const { notOffered } = require('../shared/callbacks.js');

/**
 * @param {string} name
 * @param {string} replacement
 * @returns {() => never} throws with and without `new`
 */
function omitted(name, replacement) {
  return function () {
    throw notOffered(name, replacement);
  };
}

/**
 * Adds methods that throw.
 * @param {{ name: string, prototype: object }} type
 * @param {string} methods separated by spaces
 * @param {string} replacement
 */
function refuse({ name, prototype }, methods, replacement) {
  for (const method of methods.split(' ')) {
    const value = omitted(`${name}.${method}`, replacement);
    Object.defineProperty(prototype, method, { value, writable: true, configurable: true });
  }
}

/** A placeholder for an argument of `GossipRing`, which ignores it. */
class CHash {
  #inserts = 0;

  insert() {
    // The first node is the program's own. Further nodes would be members of its ring.
    if (++this.#inserts === 2)
      process.emitWarning(
        "clusterluck: a CHash's nodes are ignored: use gossip.meet",
        'RingWarning',
      );
    return this;
  }
}
refuse(CHash, 'remove update merge intersect fromJSON', 'gossip.meet or gossip.remove');
refuse(
  CHash,
  'get has find next rangeNext prev rangePrev size numberNodes weights nodes isDefined equals ' +
    'rfactor pfactor tree toJSON begin end iterator',
  'gossip.ring()',
);

/** A placeholder for an argument of `GossipRing`, which ignores it. */
class VectorClock {}
refuse(
  VectorClock,
  'insert update remove increment get getCount getInsert getTimestamp has merge descends equals ' +
    'trim nodes size toJSON fromJSON',
  'revisions and partition.compareAndSet',
);

const PARTITION = 'node.partition(name)';
const COMMAND = 'the command `ring`';

const omittedExports = {
  CHash,
  VectorClock,
  createCHash: () => new CHash(),
  createVClock: () => new VectorClock(),
  MTable: omitted('MTable', PARTITION),
  DTable: omitted('DTable', PARTITION),
  createMTable: omitted('createMTable', PARTITION),
  createDTable: omitted('createDTable', PARTITION),
  CommandServer: omitted('CommandServer', COMMAND),
  createCommServer: omitted('createCommServer', COMMAND),
};

module.exports = { omittedExports, refuse };
