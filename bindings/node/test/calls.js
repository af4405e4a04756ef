// @ts-check
'use strict';
// Runs operations by number, for operations that exist only in the test build of the library.

const addon = require('../lib/addon.js');
const { Calls } = require('../lib/calls.js');
const options = require('../lib/options.js');

const read = (/** @type {import('../lib/record.js').Record} */ record) => record.bytes();
const [ECHO, PANIC_HERE, PANIC_THERE] = [0xf001, 0xf002, 0xf003].map((op) => ({
  op,
  flags: 0,
  read,
}));

/** Opens a node without the public API. */
async function openCalls() {
  const calls = new Calls();
  const { numbers, texts, members, join, tags, limits } = options.read({
    memory: true,
    shards: 4,
  });
  await new Promise((resolve) => {
    calls.reader.onOpened = () => resolve(undefined);
    calls.queue = /** @type {any} */ (
      addon.openNode(calls.number, numbers, texts, members, join, tags, limits)
    );
    addon.hold(1);
  });
  addon.hold(-1);
  /**
   * @param {import('../lib/calls.js').Operation} operation
   * @param {Uint8Array} value
   */
  const run = (operation, value) =>
    calls.run(operation, undefined, undefined, undefined, value);
  return {
    calls: { close: () => addon.freeNode(calls.queue) },
    echo: (/** @type {Uint8Array} */ value) => run(ECHO, value),
    panicHere: () => run(PANIC_HERE, Buffer.alloc(0)),
    panicThere: () => run(PANIC_THERE, Buffer.alloc(0)),
  };
}

exports.openCalls = openCalls;
