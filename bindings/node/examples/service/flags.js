'use strict';
// Feature flags. A flag is a key of the partition `flags`, and is enabled if its value is `on`.
//
// Each worker has a mirror of that partition, so a check is a synchronous read of memory. A change
// arrives within a round trip. During an outage, the flags keep their last values.

/**
 * @typedef {object} Flags
 * @property {(name: string) => boolean} isEnabled
 * @property {() => string[]} enabled the names of all enabled flags
 */

/**
 * @param {import('libring').RingNode} node
 * @returns {Promise<Flags>}
 */
async function openFlags(node) {
  const mirror = await node.partition('flags').mirror(); // it closes with its node
  return {
    isEnabled: (name) => mirror.get(name)?.text() === 'on',
    enabled: () => [...mirror].filter((flag) => flag.text() === 'on').map(({ key }) => String(key)),
  };
}

module.exports = { openFlags };
