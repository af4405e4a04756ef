// @ts-check
// The editor of a value, and the drafts that have not been saved.

import { readOnce, redraw, write } from './api.js';
import { printable } from './binary.js';
import { h } from './dom.js';
import { announce, button, feedback, href, note, number, route, textOf } from './parts.js';

/** @import {Content, Failure, Key} from './api.js' */

/**
 * An edit in progress. `revision` is the revision that the user saw; a refresh does not alter it.
 * `inDoubt` has the texts whose save has an unknown outcome. `broken` is the latest text that was
 * not saved because it is not valid JSON.
 * @typedef {{partition: string, key: string, label: string, revision: number, isHex: boolean,
 *   original: string, text: string, inDoubt: Set<string>, error: string, isSaving: boolean,
 *   broken: {text: string, error: string} | null}} Draft
 * @type {Set<Draft>}
 */
const drafts = new Set();
const CONFLICT = 409;

addEventListener('beforeunload', (event) => {
  if ([...drafts].some(isChanged)) event.preventDefault();
});

/**
 * The draft of the selected key. Forgets other drafts in which nothing was typed.
 * @param {string} partition @param {string} key
 */
export function draftOf(partition, key) {
  const own = [...drafts].find((draft) => draft.partition === partition && draft.key === key);
  for (const draft of drafts) if (draft !== own && !isChanged(draft)) drafts.delete(draft);
  return own;
}

/** Opens the editor. @param {string} partition @param {string} key @param {Key} found */
export function edit(partition, key, { label, value, revision }) {
  if (!value) return;
  const text = textOf({ ...value, escaped: undefined });
  drafts.add({
    partition, key, label, revision, isHex: value.hex !== undefined, original: text, text,
    inDoubt: new Set(), error: '', isSaving: false, broken: null,
  });
  feedback.focus = 'editor';
}

/** Links to the drafts of the keys that are not selected. */
export function unsavedEdits() {
  const { params } = route();
  const others = [...drafts].filter((draft) => (
    isChanged(draft) && (draft.partition !== params.partition || draft.key !== params.key)));
  return others.length > 0 && h('nav.note.warn.unsaved', { 'aria-label': 'Unsaved edits' },
    'Unsaved edits:', others.map(({ partition, key, label }) => (
      h('a.name', { href: href('keys', { partition, key }) }, `${partition}: ${label}`))));
}

/** @param {Draft} draft @param {Key | undefined} current */
export function editor(draft, current) {
  const { revision, text, error, isSaving } = draft;
  /** @param {{target: HTMLTextAreaElement}} event */
  const oninput = ({ target }) => {
    draft.text = target.value;
    redraw();
  };
  const { hex = '' } = encode(draft, text);
  const rows = draft.isHex ? 6 : 10;
  const isOvertaken = current && current.revision > revision && !isSaving && !error;
  // The key gives each draft its own field, and so its own undo history.
  return h('div.editor', { key: JSON.stringify([draft.partition, draft.key]) },
    h('div', { role: 'alert' }, error && note(error, 'bad'), brokenJson(draft),
      isOvertaken && note('The key has changed since this edit began.', 'warn')),
    h('label', { for: 'editor' }, draft.isHex ? 'New value, in hexadecimal' : 'New value'),
    h('textarea', { id: 'editor', rows, spellcheck: 'false', value: text, oninput }),
    /^([\da-f]{2})+$/.test(hex)
      && h('pre.value', { tabindex: 0, role: 'region', 'aria-label': 'As text' }, printable(hex)),
    h('div.buttons', {},
      h('p.hint', {}, `Saved only if the key is still at revision ${number(revision)}.`),
      button('Cancel', () => close(draft)),
      button('Save', () => save(draft), { class: 'primary', isBusy: isSaving })));
}

/** The warning stays while the user corrects the text. @param {Draft} draft */
function brokenJson(draft) {
  const { broken, text, isSaving } = draft;
  const props = { class: 'small', isBusy: isSaving || broken?.text !== text };
  return broken && h('p.note.warn', {},
    `Not saved, because the value is not valid JSON: ${broken.error}. `,
    button('Save anyway', () => save(draft, true), props));
}

/** @param {Draft} draft */
function isChanged({ text, original, inDoubt }) {
  return text !== original || inDoubt.size > 0;
}

/** @param {Draft} draft */
function close(draft) {
  drafts.delete(draft);
  feedback.focus = 'edit';
}

/** @param {Draft} draft */
async function save(draft, lenient = false) {
  const { partition, key, revision, text } = draft;
  Object.assign(draft, { isSaving: true, error: '', broken: null });
  try {
    const value = encode(draft, text);
    const reply = await write('key', { partition, key, revision, value, lenient });
    if (reply.json_error) {
      draft.broken = { text, error: reply.json_error };
    } else {
      announce(`Saved at revision ${number(reply.revision)}.`);
      onSaved(draft, text, reply.revision);
    }
  } catch (error) {
    const { status, isInDoubt, message } = /** @type {Failure} */ (error);
    if (isInDoubt) {
      draft.inDoubt.add(text);
      draft.error = `The outcome is unknown: ${message}. It is safe to save again.`;
    } else if (status === CONFLICT) {
      await onConflict(draft, text, message);
    } else {
      draft.error = `Saving failed: ${message}.`;
    }
  }
  draft.isSaving = false;
  redraw();
}

/**
 * Ends the edit, unless the user has typed on since `text` was sent.
 * @param {Draft} draft @param {string} text @param {number} revision
 */
function onSaved(draft, text, revision) {
  if (draft.text === text) close(draft);
  else Object.assign(draft, { revision, original: text, inDoubt: new Set() });
}

/**
 * The other writer may be an earlier save whose reply was lost. That also happens unseen, because
 * a browser repeats a request whose connection closes.
 * @param {Draft} draft @param {string} text @param {string} message
 */
async function onConflict(draft, text, message) {
  const { partition, key, inDoubt } = draft;
  const current = await readOnce('key', { partition, key }).catch(() => null);
  const stored = [text, ...inDoubt].find((sent) => matches(current?.value, encode(draft, sent)));
  if (current && stored !== undefined) {
    const { revision } = current;
    if (stored === text) announce(`The key has this value, at revision ${number(revision)}.`);
    else draft.error = 'An earlier save took effect, without your later changes. Save again.';
    onSaved(draft, stored, revision);
  } else if (!current || inDoubt.size > 0) {
    draft.error = 'The key has changed since this edit began, and it is unknown whether a save of '
      + 'this edit was among the changes.';
  } else {
    draft.error = `Saving failed: ${message}.`;
  }
}

/** @param {Draft} draft @param {string} text */
function encode({ isHex }, text) {
  return isHex ? { hex: text.replace(/\s/g, '').toLowerCase() } : { text };
}

/**
 * Whether two values have the same bytes. An edit can turn text into binary data, and back.
 * @param {Content | null | undefined} stored @param {{text?: string, hex?: string}} sent
 */
function matches(stored, sent) {
  /** @param {{text?: string, hex?: string}} value */
  const hexOf = ({ text, hex }) => hex ?? [...new TextEncoder().encode(text)]
    .map((byte) => byte.toString(16).padStart(2, '0')).join('');
  return stored != null && !stored.is_cut && hexOf(stored) === hexOf(sent);
}
