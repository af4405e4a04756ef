// @ts-check
// Partitions, their keys, and the editor of a value.

import { read, redraw, write } from './api.js';
import { h } from './dom.js';
import {
  allowsWrites, announce, button, card, choice, empty, facts, feedback, href, loaded, note,
  notation, notationBadge, number, paged, pages, route, search, size, table, textOf,
} from './parts.js';

/** @import {Content, Key} from './api.js' */

/**
 * The edit in progress. `revision` is the revision that the user saw; a refresh does not alter it.
 * @typedef {{partition: string, key: string, revision: number, isHex: boolean, text: string,
 *   error: string, isSaving: boolean}} Draft
 * @type {Draft | null}
 */
let draft = null;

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
  return h('div.split', {},
    card('Partitions', search('partitions', 'Partition prefix'), byName,
      paged(result, positions, none, (names) => (
        h('ul.list', {}, names.map((name) => h('li', { key: name }, link(name))))))),
    h('div.pair', {},
      partition ? list(partition) : card('Keys', null, empty(start)),
      partition && key !== undefined && detail(partition, key)));
}

/** @param {string} partition */
function list(partition) {
  const { prefix = '' } = route().params;
  const positions = pages('keys', partition, prefix);
  const result = read('keys', { partition }, { prefix: hexOf(prefix), from: positions.at(-1) });
  const none = prefix ? 'No key has this prefix.' : 'This partition has no keys.';
  const isShort = result.data && result.data.next !== null && result.data.rows.length < 50;
  /** @param {Content} value */
  const preview = (value) => [notationBadge(value), textOf(value)];
  return card(h('span.name', {}, partition), search('prefix', 'Key prefix'),
    paged(result, positions, none, (rows) => table(rows, (row) => row.key, [
      ['Key', 'mono wide', (row) => choice(row.label || '(empty key)', 'key', row.key)],
      ['Value', 'mono wide soft', (row) => preview(row.value)],
      ['Size', 'number', (row) => size(row.value.bytes)],
    ])),
    isShort && h('p.caption', {}, 'Large keys or values make this page shorter.'));
}

/**
 * Converts a key prefix to hexadecimal. `text` may contain the escapes used to display keys.
 * @param {string} text
 */
function hexOf(text) {
  /** @type {Record<string, string>} */
  const named = { n: '\n', r: '\r', t: '\t' };
  const parts = /\\x([\da-fA-F]{2})|\\u\{([\da-fA-F]{1,4})\}|\\([nrt\\'"])|[^]/gu;
  return text.replace(parts, (part, byte, code, letter) => {
    const char = code ? String.fromCharCode(parseInt(code, 16)) : named[letter] ?? letter ?? part;
    const bytes = [...new TextEncoder().encode(char)];
    return byte ?? bytes.map((value) => value.toString(16).padStart(2, '0')).join('');
  });
}

/** @param {string} partition @param {string} key */
function detail(partition, key) {
  const result = read('key', { partition, key });
  const own = draft?.partition === partition && draft.key === key ? draft : null;
  const { value, revision = 0, label = '' } = result.data ?? {};
  const edit = () => {
    if (!value) return;
    const [isHex, text] = [value.hex !== undefined, textOf({ ...value, escaped: undefined })];
    draft = { partition, key, revision, isHex, text, error: '', isSaving: false };
    feedback.focus = 'editor';
  };
  const canEdit = allowsWrites() && value && !value.is_cut && !own;
  return card(h('span.name', {}, label), canEdit && button('Edit', edit, { id: 'edit' }),
    loaded(result, (found) => (own ? editor(own, found) : contents(found))));
}

/** @param {Key} key */
function contents({ value, revision, expires }) {
  if (!value) return empty('This key does not exist.');
  const cut = 'Only the start of this value is shown, so it cannot be edited here. '
    + '`ring kv get` prints all of it.';
  return [
    facts([
      ['Size', size(value.bytes)], ['Revision', number(revision)], ['Expires', expires],
      ['Shown as', notation(value)],
    ]),
    value.is_cut && note(cut, 'warn'),
    h('pre.value', { tabindex: 0, role: 'region', 'aria-label': 'Value' }, textOf(value)),
  ];
}

/** @param {Draft} own @param {Key} current */
function editor(own, current) {
  const close = () => {
    if (draft === own) draft = null;
    feedback.focus = 'edit';
  };
  const save = async () => {
    const { partition, key, revision, isHex, text } = own;
    const value = isHex ? { hex: text.replace(/\s/g, '') } : { text };
    own.isSaving = true;
    try {
      const saved = await write('key', { partition, key, revision, value });
      announce(`Saved at revision ${number(saved.revision)}.`);
      close();
    } catch (error) {
      own.error = `Saving failed: ${/** @type {Error} */ (error).message}.`;
    }
    own.isSaving = false;
    redraw();
  };
  /** @param {{target: HTMLTextAreaElement}} event */
  const oninput = ({ target }) => (own.text = target.value);
  const label = own.isHex ? 'New value, in hexadecimal' : 'New value';
  const isOvertaken = current.revision > own.revision && !own.isSaving && !own.error;
  return [h('div.editor', {},
    h('div', { role: 'alert' }, own.error && note(own.error, 'bad'),
      isOvertaken && note('The key has changed since this edit began.', 'warn')),
    h('label', { for: 'editor' }, label),
    h('textarea', { id: 'editor', rows: 10, spellcheck: 'false', value: own.text, oninput }),
    h('div.buttons', {},
      h('p.hint', {}, `Saved only if the key is still at revision ${number(own.revision)}.`),
      button('Cancel', close),
      button('Save', save, { class: 'primary', isBusy: own.isSaving })))];
}
