// @ts-check
// Locks, semaphores and elections; transactions in doubt.

import { read } from './api.js';
import { h } from './dom.js';
import {
  absent, badge, card, choice, closer, count, facts, incomplete, loaded, number, paged, pages,
  route, search, sliced, span, table,
} from './parts.js';

/** @import {Lock} from './api.js' */

export function locks() {
  const { prefix = '', name } = route().params;
  const positions = pages('locks', prefix);
  const result = read('locks', {}, { prefix, from: positions.at(-1) });
  const none = prefix ? 'No name in use has this prefix.'
    : 'No lock, semaphore or election has a holder or a waiter.';
  /** @param {Lock} lock */
  const holder = ({ holders: [first], held }) => (
    [first?.holder ?? '–', held > 1 && ` and ${number(held - 1)} more`]);
  return h('div.pair', {},
    card('In use', search('prefix', 'Name prefix'),
      paged(result, positions, none, (rows) => table(rows, (lock) => lock.name, [
        ['Name', 'mono whole', (lock) => choice(lock.name, 'name', lock.name)],
        ['Kind', 'soft', (lock) => lock.kind],
        ['Holder', 'mono wide soft', holder],
        ['Held', 'number', held],
        ['Waiters', 'number', (lock) => (lock.waiting ? badge(number(lock.waiting), 'warn') : 0)],
      ]))),
    name && detail(name));
}

/** @param {Lock} lock */
function held({ held, permits }) {
  return permits === null ? number(held) : `${number(held)} of ${number(permits)}`;
}

/** @param {string} name */
function detail(name) {
  const result = read('lock', { name });
  return card(h('span.name', {}, name), closer('name'), loaded(result, (lock) => (
    lock?.holders.length ? holderList(lock) : absent(result, 'This name has no holder.'))));
}

/** @param {Lock} lock */
function holderList(lock) {
  const { kind, waiting, holders } = lock;
  return [
    facts([['Kind', kind], ['Held', held(lock)], ['Waiters', number(waiting)]]),
    ...sliced('holders', holders, 50, (rows) => table(rows, (holder) => holder.token, [
      ['Holder', 'mono wrap', ({ holder, value }) => [holder, value && h('p.soft', {}, value)]],
      ['Token', 'number', (holder) => holder.token],
      ['Lease left', 'number', (holder) => span(holder.left_ms)],
    ])),
    holders.length < lock.held && h('p.caption', {}, `The list ends after ${holders.length}.`),
  ];
}

export function transactions() {
  const result = read('transactions');
  return loaded(result, ({ in_doubt: parts, rows, prepared, unanswered }) => {
    const empty = (/** @type {string} */ text) => absent(result, text, unanswered);
    const hint = `${count(prepared, 'participant')} prepared`;
    return h('div.view', {},
      incomplete(unanswered),
      card('In doubt', h('p.hint', {}, hint),
        !parts.length ? empty('No transaction has waited for its decision for more than 1 s.')
          : table(parts, (part) => `${part.transaction} ${part.shard}`, [
            ['Transaction', 'mono whole', (part) => part.transaction],
            ['Age', 'number', (part) => span(part.age_ms)],
            ['Shard', 'number', (part) => part.shard],
            ['Waits for shard', 'number', (part) => part.waits_for_shard],
          ]),
        parts.length > 0 && h('p.caption', {},
          'The oldest ones. Each is resolved once the shard that it waits for has a leader.')),
      card('Locked keys', null,
        !rows.length ? empty('No transaction is blocking a key.')
          : table(rows, (row) => JSON.stringify([row.partition, row.key]), [
            ['Key', 'mono whole', (row) => row.key],
            ['Partition', 'mono whole', (row) => row.partition],
            ['Transaction', 'mono', (row) => row.transaction],
            ['Blocked calls', 'number', (row) => number(row.turned_away)],
          ])));
  });
}
