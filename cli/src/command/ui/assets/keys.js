// @ts-check
// Partitions, their keys, and the value of one key.

import { read } from './api.js';
import { h } from './dom.js';
import { draftOf, edit, editor, unsavedEdits } from './editor.js';
import { indented } from './json.js';
import {
  absent, allowsWrites, button, card, choice, closer, empty, facts, hexOf, href, hrefWith, inline,
  loaded, note, notation, number, paged, pages, route, search, size, table, verbatim,
} from './parts.js';

/** @import {Budget, Content, Key} from './api.js' */

/** A binary value of up to this size may be a number. A longer one is known by its text. */
const NUMBER_BYTES = 8;

export function keys() {
  const { partitions: prefix = '', partition, key } = route().params;
  const positions = pages('partitions', prefix);
  const result = read('partitions', {}, { prefix, after: positions.at(-1) });
  const none = prefix ? 'No partition has this prefix.' : 'No partition has keys yet.';
  const link = (/** @type {string} */ name) => (
    choice(name, 'partition', name, href('keys', { partitions: prefix, partition: name })));
  // The list needs every shard, but a partition can still be scanned by its name.
  const byName = result.error && prefix && h('ul.list', {}, h('li', {}, link(prefix)));
  const start = 'Select a partition, or write a key with `ring kv put greeting hello`.';
  const split = h('div.split', {},
    card('Partitions', search('partitions', 'Partition prefix'), byName,
      paged(result, positions, none, (names) => (
        h('ul.list', {}, names.map((name) => h('li', { key: name }, link(name))))))),
    h('div.pair', {},
      partition ? list(partition) : card('Keys', null, empty(start)),
      partition && key !== undefined && detail(partition, key)));
  return [unsavedEdits(), split];
}

/** @param {string} partition */
function list(partition) {
  const { prefix = '', show } = route().params;
  const positions = pages('keys', partition, prefix);
  const result = read('keys', { partition }, { prefix: hexOf(prefix), from: positions.at(-1) });
  const none = prefix ? 'No key has this prefix.' : 'This partition has no keys.';
  const isShort = result.data && result.data.next !== null && result.data.rows.length < 50;
  // The leader reads every key to count them, so the page does not request that by default.
  const toggle = h('a', { href: hrefWith({ show: show === 'usage' ? 'keys' : 'usage' }) },
    show === 'usage' ? 'Hide size and budget' : 'Show size and budget');
  return card(h('span.name', {}, partition), search('prefix', 'Key prefix'),
    h('p.caption', {}, toggle),
    show === 'usage' && usage(partition),
    paged(result, positions, none, (rows) => table(rows, (row) => row.key, [
      ['Key', 'mono whole', (row) => choice(row.label || '(empty key)', 'key', row.key)],
      ['Value', 'mono wide soft',
        ({ value }) => inline(value, value.bytes > NUMBER_BYTES ? 2 : Infinity)],
      ['Size', 'number', (row) => size(row.value.bytes)],
    ])),
    isShort && h('p.caption', {}, 'Large keys or values make this page shorter.'));
}

/** @param {string} partition */
function usage(partition) {
  // Two reads, so that the budget does not wait for the count of keys.
  return h('div', {},
    loaded(read('partition', { partition }), ({ shard, keys, bytes }) => (
      facts([['Keys', number(keys)], ['Size', size(bytes)], ['Shard', String(shard)]]))),
    loaded(read('budget', { partition }), ({ budget }) => (
      budget ? budgetFacts(budget) : facts([['Budget', 'none: no key is evictable']]))));
}

/** @param {Budget} budget */
function budgetFacts({ max_bytes: maxBytes, bytes, keys, evictions }) {
  return facts([
    ['Budget', `${size(bytes)} of ${size(maxBytes)} used`],
    ['Evictable keys', number(keys)], ['Evictions', number(evictions)],
  ]);
}

/** @param {string} partition @param {string} key */
function detail(partition, key) {
  const result = read('key', { partition, key });
  const draft = draftOf(partition, key);
  const found = result.data;
  const canEdit = allowsWrites() && found?.value && !found.value.is_cut && !draft;
  const tools = h('div.buttons', {},
    canEdit && button('Edit', () => edit(partition, key, found), { id: 'edit' }), closer('key'));
  /** @param {Key} current */
  const stored = (current) => (
    current.value ? contents(current, current.value) : absent(result, 'This key does not exist.'));
  /** @param {Key} current */
  const besideDraft = (current) => draft?.revision !== current.revision
    && h('section.part', {}, h('h3', {}, 'Current value'), stored(current));
  return card(h('span.name', {}, found?.label ?? draft?.label), tools,
    draft && editor(draft, found),
    loaded(result, draft ? besideDraft : stored));
}

/** @param {Key} key @param {Content} value */
function contents({ revision, expires, is_evictable: isEvictable }, value) {
  const cut = 'Only the start of this value is shown, so it cannot be edited here. '
    + '`ring kv get` prints all of it.';
  const json = indented(value.text);
  const isIndented = json !== null && route().params.as !== 'stored';
  const other = h('a', { href: hrefWith({ as: isIndented ? 'stored' : 'json' }) },
    isIndented ? 'Show as stored' : 'Indent');
  return h('div', {},
    facts([
      ['Size', size(value.bytes)], ['Revision', number(revision)], ['Expires', expires],
      ['Evictable', isEvictable ? 'yes' : 'no'],
      ['Shown as', h('span', {}, isIndented ? 'JSON' : notation(value), ' ', json && other)],
    ]),
    value.is_cut && note(cut, 'warn'),
    h('pre.value', { tabindex: 0, role: 'region', 'aria-label': 'Value' },
      isIndented ? json : verbatim(value)));
}
