// @ts-check
'use strict';
// The example `entities` on three real processes, of which one is killed and started again.

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { FORMS } = require('../../examples/entities/main.js');
const { History } = require('../entities-checks.js');
const { NAMES, Processes } = require('./processes.js');

const KEYS = ['ada', 'alan', 'grace', 'edsger'];
const COMMANDS = 10;

for (const form of Object.keys(FORMS)) {
  test(`a ${form} entity applies each command once through \`kill -9\` of its owner`, async (t) => {
    const processes = new Processes(t, [require.resolve('./entities-member.js'), form]);
    await Promise.all(NAMES.map((name) => processes.start(name)));
    const node = await processes.connect();
    const history = new History();

    /** Starts two callers for each key. */
    const startCallers = () =>
      [...KEYS, ...KEYS].map(async (key) => {
        for (let command = 0; command < COMMANDS; command++)
          await history.send(node, key, command % 2 === 0 ? 70 : -100);
      });

    await Promise.all(startCallers());
    const owner = node.members().find(({ id }) => id === node.owner(KEYS[0])) ?? assert.fail();

    const callers = startCallers();
    await history.send(node, KEYS[0], 1); // the others are now in flight
    await processes.end(owner.name, 'SIGKILL');
    await Promise.all(callers);

    await Promise.all([processes.start(owner.name), ...startCallers()]);
    await Promise.all(startCallers());
    await history.check(node);
  });
}
