// @ts-check
'use strict';
// Runs the full test suite of abstract-level.

const tape = require('tape');
// @ts-ignore: it has no types
const suite = require('abstract-level/test');
const { open } = require('../index.js');

async function main() {
  const node = await open({ memory: true, shards: 4 });
  let count = 0;
  suite({
    test: tape,
    factory: (/** @type {object} */ options) =>
      node.partition(`partition-${count++}`).level(options),
  });
  tape('the node closes', () => node.close());
}

main();
