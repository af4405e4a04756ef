// @ts-check
'use strict';
// A panic in the library stops its node, but not the process or other nodes.

const assert = require('node:assert/strict');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');
const { ADDON } = require('../build.js');
const { LINUX, findBuilt, makeFolder, runAlone } = require('./nodes.js');

/**
 * Creates a directory that has the test build of the library under the regular name.
 * @param {import('node:test').TestContext} t
 */
function replaceLibrary(t) {
  const folder = makeFolder(t);
  const name =
    fs.readdirSync(path.dirname(ADDON)).find((file) => file.startsWith('libring.so')) ?? '';
  fs.symlinkSync(findBuilt('libring_test_ops.so', 'ring-ffi-test-ops'), path.join(folder, name));
  return folder;
}

test('a panic in a call or in a completion fails only the affected node', LINUX, async (t) => {
  const program = `
    const { openCalls } = require(${JSON.stringify(require.resolve('./calls.js'))});
    const other = await open({ memory: true });
    for (const how of ['panicHere', 'panicThere']) {
      const node = await openCalls();
      const echo = Buffer.from('echo');
      if (!(await node.echo(echo)).equals(echo)) throw new Error('no echo');
      const error = await node[how]().catch((error) => error);
      const later = await node.echo(echo).catch((error) => error);
      console.log(error.code, error.outcomeUnknown, later.code);
      node.calls.close();
    }
    console.log(await other.partition('users').get('ada'));
    await other.close();`;
  const out = await runAlone(program, { LD_LIBRARY_PATH: replaceLibrary(t) });
  assert.equal(
    out,
    'RING_PANICKED true RING_PANICKED\nRING_PANICKED true RING_PANICKED\nundefined\n',
  );
});
