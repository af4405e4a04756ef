'use strict';
// One entity for each key, as in an actor system. The member that owns a key applies its commands
// one at a time and exactly once, and the state survives that member.
//
// `transactional.js` and `resident.js` are two ways to serve entities, and `calls.js` calls them.

const { open } = require('libring');
const { callEntity } = require('./calls.js');
const { serveResident } = require('./resident.js');
const { serveTransactional } = require('./transactional.js');

/** @typedef {{ balance: number, commands: number }} Account */
/** @typedef {Account & { accepted: boolean }} Receipt */

/**
 * An account that cannot be overdrawn. A negative amount is a withdrawal.
 * @type {import('./calls.js').Kind<Account, { amount: number }, Receipt>}
 */
const account = {
  name: 'account',
  initial: { balance: 0, commands: 0 },
  apply({ balance, commands }, { amount }) {
    const accepted = balance + amount >= 0;
    const state = { balance: accepted ? balance + amount : balance, commands: commands + 1 };
    return { state, result: { ...state, accepted } };
  },
};

const FORMS = { transactional: serveTransactional, resident: serveResident };

async function main() {
  for (const [form, serve] of Object.entries(FORMS)) {
    const node = await open({ memory: true, holdRequests: true });
    serve(node, account);
    node.serve(); // until now, callers were sent on to another member

    await callEntity(node, account, 'ada', { amount: 100 });
    const first = await callEntity(node, account, 'ada', { amount: -30 }, 'order-1');
    const again = await callEntity(node, account, 'ada', { amount: -30 }, 'order-1');
    console.log(`${form}: ${first.balance} left, and ${again.balance} after a retry`);
    await node.close();
  }
}

module.exports = { FORMS, account };
if (require.main === module) main();
