// @ts-check
// What the views share: page addresses, formats, tables, paging and actions.

import { read, readOnce, redraw, write } from './api.js';
import { dump, printable, spaced } from './binary.js';
import { REACTION_MS } from './clicks.js';
import { h } from './dom.js';
import { indented } from './json.js';

/**
 * @import {Content, Header, Page, Result} from './api.js'
 * @import {Child, Leaf, Props} from './dom.js'
 */

/** The view and its parameters, from an address such as `#/keys?partition=users`. */
export function route(hash = location.hash) {
  const [, view, query] = /^#\/(\w+)(?:\?(.*))?$/.exec(hash) ?? [];
  return { view: view ?? 'overview', params: Object.fromEntries(new URLSearchParams(query)) };
}

/** @param {string} view @param {Record<string, string>} params */
export function href(view, params = {}) {
  const query = String(new URLSearchParams(params));
  return `#/${view}${query && `?${query}`}`;
}

/** The current address, with `params` overriding its own. @param {Record<string, string>} params */
export function hrefWith(params) {
  return href(route().view, { ...route().params, ...params });
}

/** @param {number} value */
export const number = (value) => value.toLocaleString('en-US');

/** @param {number} value @param {string} noun */
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? '' : 's'}`;

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(bytes || 1) / 10));
  const unit = ['B', 'KiB', 'MiB', 'GiB', 'TiB'][power];
  return `${(bytes / 1024 ** power).toFixed(power && 1)} ${unit}`;
}

/** @param {number} ms */
export function span(ms) {
  const [s, min, hours] = [1e3, 60e3, 3600e3].map((unit) => Math.floor(ms / unit));
  if (s < 1) return `${Math.max(0, Math.floor(ms))} ms`;
  if (min < 1) return `${s} s`;
  if (hours < 1) return `${min} min ${s % 60} s`;
  return hours < 24 ? `${hours} h ${min % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

/** The local time of day. @param {number} ms */
export const clock = (ms) => new Date(ms).toLocaleTimeString('en-GB');

/** The local date and time. @param {number} ms */
export const date = (ms) => new Date(ms).toLocaleString('sv-SE');

/** A message, with its commands in backquotes shown as code. @param {string} text */
export function prose(text) {
  return text.split('`').map((part, at) => (at % 2 ? h('code', {}, part) : part));
}

/** The text of a value, or its bytes in hexadecimal. @param {Content} content */
export function textOf({ text, escaped, hex }) {
  return text ?? escaped ?? spaced(hex ?? '');
}

/**
 * A value within a line. Binary data is followed by its text.
 * @param {Content} content @param {number} hexBytesMax How many bytes are shown in hexadecimal.
 */
export function inline(content, hexBytesMax = Infinity) {
  if (notation(content) !== 'hex') return h('span', {}, notationBadge(content), textOf(content));
  const { hex = '' } = content;
  const start = hex.slice(0, 2 * hexBytesMax);
  return h('span', {}, notationBadge(content), spaced(start), start !== hex && '…', ' ',
    h('span.printable', {}, printable(hex)));
}

/**
 * Converts a key or a ref to hexadecimal. `text` may contain the escapes used to display them.
 * @param {string} text
 */
export function hexOf(text) {
  /** @type {Record<string, string>} */
  const named = { n: '\n', r: '\r', t: '\t' };
  const parts = /\\x([\da-fA-F]{2})|\\u\{([\da-fA-F]{1,4})\}|\\([nrt\\'"])|[^]/gu;
  return text.replace(parts, (part, byte, code, letter) => {
    const char = code ? String.fromCharCode(parseInt(code, 16)) : named[letter] ?? letter ?? part;
    const bytes = [...new TextEncoder().encode(char)];
    return byte ?? bytes.map((value) => value.toString(16).padStart(2, '0')).join('');
  });
}

/** The content of a `pre` that shows a value as it is stored. @param {Content} content */
export function verbatim(content) {
  return notation(content) === 'hex' ? dump(content.hex ?? '') : textOf(content);
}

/** Like `verbatim`, but with a long line of JSON indented. @param {Content} content */
export const readable = (content) => indented(content.text) ?? verbatim(content);

/** @param {Header[]} headers */
export function headerList(headers) {
  return headers.length > 0 && h('ul.headers', { 'aria-label': 'Headers' },
    headers.map(([name, value]) => h('li', { class: name === 'dead.error' && 'error alarm' },
      h('span.soft', {}, name), ' ', inline(value))));
}

/** How `textOf` shows a value. @param {Content} content */
export function notation({ text, escaped }) {
  if (text !== undefined) return 'text';
  return escaped === undefined ? 'hex' : 'escaped';
}

/** Marks a value that is not shown as plain text. @param {Content} content */
export const notationBadge = (content) => content.text === undefined && badge(notation(content));

/** Marks a value of which only the start is shown. @param {Content} content */
export function cutBadge({ is_cut: isCut, bytes }) {
  return isCut && badge(`only the start of ${size(bytes)} is shown`, 'warn');
}

/** A value in a box of its own. @param {string} title @param {Content} content */
export function inset(title, content) {
  return h('section.inset', { 'aria-label': title },
    h('p', {}, h('span', {}, title), notationBadge(content), cutBadge(content)),
    h('pre', {}, readable(content)));
}

/** @param {string} text @param {string} tone */
export const badge = (text, tone = '') => h('span.badge', { class: tone }, text);

/** @param {string} text */
export const empty = (text) => h('p.empty', {}, prose(text));

/**
 * States that something does not exist, but only if the latest read shows that.
 * @param {Result<unknown>} result @param {string} text
 * @param {number[]} unanswered The shards that the read lacks.
 */
export function absent({ error, isCurrent }, text, unanswered = []) {
  if (error || unanswered.length) return empty('Not loaded. The page keeps trying.');
  return isCurrent ? empty(text) : loading();
}

const loading = () => h('p.empty.loading', {}, 'Loading…');

/** @param {string} text @param {string} tone */
export const note = (text, tone) => h('p.note', { class: tone }, prose(text));

/** @param {Child} title @param {Child} tools @param {Child[]} content */
export function card(title, tools, ...content) {
  return h('section.card', {}, h('header', {}, h('h2', {}, title), tools), ...content);
}

/** @param {[string, Leaf][]} pairs */
export function facts(pairs) {
  return h('dl.facts', {}, pairs.map(([name, value]) => (
    h('div', {}, h('dt', {}, name), h('dd', {}, value)))));
}

/**
 * A button. While `isBusy` it ignores clicks, but unlike a disabled button it keeps the focus.
 * @param {string} text @param {(button: HTMLElement) => unknown} click @param {Props} props
 */
export function button(text, click, { isBusy = false, ...props } = {}) {
  const onclick = (/** @type {{currentTarget: HTMLElement}} */ { currentTarget }) => {
    if (isBusy) return;
    click(currentTarget);
    redraw();
  };
  return h('button', { type: 'button', 'aria-disabled': isBusy, onclick, ...props }, text);
}

/**
 * A button that saves a whole value as a file.
 * @param {string} text @param {string} file @param {'payload' | 'record'} call @param {object} args
 */
export function download(text, file, call, args) {
  const save = async () => {
    try {
      const { hex } = await readOnce(call, args);
      const bytes = new Uint8Array(hex.length / 2)
        .map((_, at) => parseInt(hex.slice(2 * at, 2 * at + 2), 16));
      const url = URL.createObjectURL(new Blob([bytes], { type: 'application/octet-stream' }));
      Object.assign(document.createElement('a'), { href: url, download: file }).click();
      URL.revokeObjectURL(url);
    } catch (error) {
      announce(`${text}: ${/** @type {Error} */ (error).message}.`, true);
      redraw();
    }
  };
  return button(text, save, { class: 'small' });
}

/** A field that edits a parameter of the address. @param {string} param @param {string} label */
export function search(param, label) {
  /** @param {{target: HTMLInputElement}} event */
  const oninput = ({ target }) => {
    history.replaceState(history.state, '', hrefWith({ [param]: target.value }));
    redraw();
  };
  const value = route().params[param] ?? '';
  const props = { type: 'search', placeholder: label, 'aria-label': label, spellcheck: 'false' };
  return h('input', { ...props, autocomplete: 'off', value, oninput });
}

/** A link that selects a row. @param {string} text @param {string} param @param {string} value */
export function choice(text, param, value, address = hrefWith({ [param]: value })) {
  return h('a.choice', { href: address, 'aria-current': route().params[param] === value }, text);
}

/** A link that ends the selection of a row. @param {string} param */
export function closer(param) {
  const { view, params } = route();
  delete params[param];
  return h('a', { href: href(view, params) }, 'Close');
}

/**
 * A table. A column has a title, a class, and the function that fills its cells.
 * @template Row
 * @param {Row[]} rows @param {(row: Row) => string | number} key
 * @param {[string, string, (row: Row) => Child][]} columns
 * @param {(row: Row) => Leaf} below What a row shows under its cells, in the table's whole width.
 */
export function table(rows, key, columns, below = () => null) {
  const head = columns.map(([title, kind]) => h('th', { scope: 'col', class: kind }, title));
  const body = rows.flatMap((row) => {
    const cells = columns.map(([, kind, cell]) => h('td', { class: kind }, cell(row)));
    const [main, more] = [h('tr', { key: key(row) }, cells), below(row)];
    if (!more) return [main];
    const props = { key: `below ${key(row)}` };
    return [main, h('tr.below', props, h('td', { colspan: columns.length }, more))];
  });
  return h('div.scroll', {},
    h('table', {}, h('thead', {}, h('tr', {}, head)), h('tbody', {}, body)));
}

/**
 * Renders the data of a read, with its error if the latest attempt has failed.
 * @template Data
 * @param {Result<Data>} result @param {(data: Data) => Child} render
 */
export function loaded({ data, error }, render) {
  // If the server does not respond, the page's banner already says so.
  const isNews = error && (error.status !== 0 || data === undefined);
  const old = data === undefined ? '' : ' The data below may be out of date.';
  return h('div', {},
    isNews && note(`Not loaded: ${error.message}.${old}`, 'bad'),
    data === undefined ? !error && loading() : render(data));
}

/** @type {Map<string, {filter: string, positions: unknown[]}>} */
let visited = new Map();

/** Stores the page of each list in the browser's history, where a reload and Back find it. */
export function savePages() {
  const state = JSON.stringify([...visited]);
  if (state !== history.state) history.replaceState(state, '');
}

/** A link leads to an entry without a state, which keeps the current pages. */
export function restorePages() {
  if (history.state) visited = new Map(JSON.parse(history.state));
}

/**
 * The paging history of a list: one position for each step to the next page. When the filter
 * changes, the list returns to its first page.
 * @param {string} list @param {unknown[]} filter
 */
export function pages(list, ...filter) {
  let known = visited.get(list);
  if (known?.filter !== JSON.stringify(filter)) {
    known = { filter: JSON.stringify(filter), positions: [] };
    visited.set(list, known);
  }
  return known.positions;
}

/**
 * Renders one page of a list, with its controls.
 * @template Row
 * @param {Result<Page<Row>>} result @param {unknown[]} positions
 * @param {string} none The text for a list without rows.
 * @param {(rows: Row[]) => Child} render
 */
export function paged(result, positions, none, render) {
  return loaded(result, ({ rows, next, unanswered }) => {
    const text = next === null && !positions.length ? none : 'Nothing is on this page.';
    return [
      incomplete(unanswered),
      h('div', { key: `page ${positions.length}` },
        rows.length ? render(rows) : absent(result, text, unanswered)),
      pager(positions, next, !result.isCurrent),
    ];
  });
}

/**
 * Renders one page of a list that has been loaded whole.
 * @template Row
 * @param {string} list @param {Row[]} rows @param {number} most
 * @param {(rows: Row[]) => Leaf} render
 */
export function sliced(list, rows, most, render) {
  const positions = pages(list);
  while (positions.length && positions.length * most >= rows.length) positions.pop();
  const end = (positions.length + 1) * most;
  return [render(rows.slice(end - most, end)), pager(positions, end < rows.length ? end : null)];
}

/** @param {number[] | undefined} shards */
export function incomplete(shards) {
  if (!shards?.length) return null;
  return note(`This list is incomplete: ${count(shards.length, 'shard')} did not respond.`, 'warn');
}

/** @param {unknown[]} positions @param {unknown} next */
export function pager(positions, next, isLoading = false, onward = 'Next') {
  if (next === null && !positions.length) return null;
  /** @param {() => unknown} move */
  const turn = (move) => (/** @type {HTMLElement} */ pressed) => {
    move();
    showStart(pressed.closest('section') ?? pressed);
  };
  return h('footer.pager', {},
    h('span', {}, `Page ${number(positions.length + 1)}`),
    button('Previous', turn(() => positions.pop()), { isBusy: !positions.length }),
    button(onward, turn(() => positions.push(next)), { isBusy: next === null || isLoading }));
}

/**
 * Scrolls back to the start of a list, or to the top of the page if the list starts near it.
 * @param {Element} list
 */
function showStart(list) {
  const { top } = list.getBoundingClientRect();
  if (top < 0) scrollTo(0, scrollY + top < innerHeight / 2 ? 0 : scrollY + top);
}

/** The outcome of the latest action, and the question that waits for confirmation. */
export const feedback = {
  /** @type {{text: string, isError: boolean} | null} */
  message: null,
  /**
   * @type {{title: string, text: string, verb: string, decline?: string,
   *   run: () => unknown} | null}
   */
  question: null,
  /** The id of the element to focus after the next rendering. */
  focus: '',
};
/** The actions that are in progress, or have only just ended. @type {Set<string>} */
const running = new Set();
/** How long a long message stays, for each character. */
const READING_MS = 80;

export const allowsWrites = () => read('overview').data?.allows_writes ?? false;

/** @param {string} text */
export function announce(text, isError = false) {
  const message = { text, isError };
  feedback.message = message;
  const expire = () => {
    if (feedback.message === message) feedback.message = null;
    redraw();
  };
  if (!isError) setTimeout(expire, Math.max(6000, READING_MS * text.length));
}

/**
 * A button that runs an action and announces its outcome. A read-only console shows no button.
 * `decline` names the button that dismisses the question. `toggle` has the arguments in which the
 * action differs from its opposite, so that a repeated press cannot undo it.
 * @param {{verb: string, label: string, call: string, args: object, toggle?: object,
 *   done: (reply: any) => string, question?: string, decline?: string, isBusy?: boolean}} action
 */
export function action({
  verb, label, call, args, toggle, done, question, decline, isBusy = false,
}) {
  const id = call + JSON.stringify(args);
  const run = async () => {
    running.add(id);
    try {
      announce(done(await write(call, { ...args, ...toggle })));
    } catch (error) {
      announce(`${label}: ${/** @type {Error} */ (error).message}.`, true);
    }
    redraw();
    setTimeout(() => {
      running.delete(id);
      redraw();
    }, REACTION_MS);
  };
  const ask = () => {
    feedback.question = { title: `${label}?`, text: question ?? '', verb, decline, run };
  };
  const props = { 'aria-label': label, class: 'small', isBusy: isBusy || running.has(id) };
  return allowsWrites() && button(verb, question ? ask : run, props);
}
