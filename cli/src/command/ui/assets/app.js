// @ts-check
// The frame of the page: navigation, the state of the connection, messages and dialogs.

import { isServerSilent, read, redraw, start, store, stored, takeToken } from './api.js';
import { guardClicks, guarded } from './clicks.js';
import { h, patch } from './dom.js';
import { keys } from './keys.js';
import { load } from './load.js';
import { locks, transactions } from './locks.js';
import { TONES, observe, overview } from './overview.js';
import {
  button, clock, empty, feedback, href, prose, restorePages, route, savePages,
} from './parts.js';
import { queues } from './queues.js';
import { procs, topics } from './topics.js';

/**
 * @import {Overview, Result} from './api.js'
 * @import {Child} from './dom.js'
 */

/** Each view's name, title, icon and content. @type {[string, string, string, () => Child][]} */
const VIEWS = [
  ['overview', 'Overview', 'M8 2a6 6 0 1 0 6 6H8zM10.5 2.5a5 5 0 0 1 3 3h-3z', overview],
  ['load', 'Load', 'M3.5 13.5v-5M8 13.5v-11M12.5 13.5v-8', load],
  ['keys', 'Keys', 'M7.5 8.5 13.5 2.5M11.5 4.5l2 2M8.5 11a3 3 0 1 1 0-.1', keys],
  ['queues', 'Queues', 'M2.5 9.5v4h11v-4M5 10.5h6M5 7.5h6M5 4.5h6', queues],
  ['topics', 'Topics', 'M2.5 4h11M2.5 8h11M2.5 12h7', topics],
  ['procs', 'Procs', 'M3 4l4 4-4 4M9 4l4 4-4 4', procs],
  ['locks', 'Locks', 'M3.5 7.5h9v6h-9zM5.5 7.5V5a2.5 2.5 0 0 1 5 0v2.5', locks],
  ['transactions', 'Transactions', 'M3 5h10l-3-3M13 11H3l3 3', transactions],
];
const THEMES = ['system', 'light', 'dark'];
const root = /** @type {HTMLElement} */ (document.getElementById('app'));
let theme = THEMES.includes(stored('theme')) ? stored('theme') : 'system';

function render() {
  const status = read('overview');
  if (status.data) observe(status.data);
  const [name, title, , view] = VIEWS.find(([name]) => name === route().view) ?? VIEWS[0];
  const isLockedOut = status.error?.status === 401;
  const focused = document.activeElement;
  document.title = `${title} · ${status.data?.cluster ?? 'libring'} console`;
  document.documentElement.dataset.theme = theme;
  patch(root, [
    button('Skip to the content', () => (feedback.focus = 'title'), { class: 'skip' }),
    sidebar(name, status),
    h('main', { class: status.error || isServerSilent() ? 'stale' : '' },
      h('h1', { id: 'title', tabindex: -1 }, isLockedOut ? 'This page needs its token' : title),
      h('div', { role: 'alert' }, !isLockedOut && banner(name, status)),
      h('div.view', { key: name }, isLockedOut ? empty(NO_TOKEN) : view())),
    message(),
    dialog(),
  ]);
  const modal = /** @type {HTMLDialogElement} */ (root.querySelector('dialog'));
  if (feedback.question && !modal.open) modal.showModal();
  if (!feedback.question && modal.open) modal.close();
  if (feedback.focus) document.getElementById(feedback.focus)?.focus();
  else if (!focused?.isConnected && document.activeElement === document.body) {
    document.getElementById('title')?.focus({ preventScroll: true });
  }
  feedback.focus = '';
  savePages();
}

/** Returns to the top, unless the address only selects another row of the same list. */
function onNavigation(/** @type {HashChangeEvent} */ { oldURL, newURL }) {
  /** @param {string} url */
  const listOf = (url) => {
    const { view, params: { key, name, as, ...params } } = route(new URL(url).hash);
    return href(view, params);
  };
  feedback.question = null;
  takeToken();
  if (listOf(oldURL) !== listOf(newURL)) scrollTo(0, 0);
  redraw();
}

const NO_SERVER = 'If `ring ui` or `ring dev` was restarted, open the new address that it '
  + 'printed. Otherwise start it again.';
const SILENT_SERVER = 'If `ring ui` or `ring dev` is suspended, as by Ctrl-Z, resume it with `fg`. '
  + 'If you forward its port, check that connection.';
const NO_TOKEN = 'Open the whole address that `ring ui` or `ring dev` printed, including the part '
  + 'after the # sign. The token changes each time the command starts.';

/** @param {string} current @param {Result<Overview>} status */
function sidebar(current, { data, error }) {
  const links = VIEWS.map(([name, title, icon]) => (
    h('a', { href: href(name), 'aria-current': name === current && 'page' },
      h('svg', { viewBox: '0 0 16 16', 'aria-hidden': true }, h('path', { d: icon })), title)));
  const nextTheme = () => {
    theme = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length];
    store('theme', theme);
  };
  const isCutOff = Boolean(error) || isServerSilent();
  const state = isCutOff ? 'not connected' : data?.state ?? 'connecting';
  return h('aside', {},
    h('div.brand', {}, h('img', { src: '/icon.svg', alt: '' }),
      h('div', {}, h('strong', {}, 'libring'), h('span', {}, data && `cluster ${data.cluster}`))),
    h('nav', { 'aria-label': 'Views' }, links),
    h('footer', {},
      h('p.state', { role: 'status', class: data && !isCutOff ? TONES[data.state] : '' }, state),
      h('p', {}, data && (data.allows_writes ? 'Writes allowed' : 'Read-only')),
      button(`Theme: ${theme}`, nextTheme, { class: 'small' })));
}

/** @param {string} view @param {Result<Overview>} status */
function banner(view, { data, error }) {
  /** @param {string} title @param {string} text */
  const notice = (title, text, kind = '') => (
    h('p.banner', { class: kind }, h('strong', {}, title), ' ', prose(text)));
  const age = data ? ` The page shows the state at ${clock(data.at_ms)}.` : '';
  if (isServerSilent()) {
    return notice('The console does not respond.', SILENT_SERVER + age, 'floating');
  }
  if (error?.status === 0) {
    return notice('The console does not respond.', NO_SERVER + age);
  }
  if (error) return notice('The cluster is unreachable.', `${error.message}.${age}`);
  if (data?.members.every((member) => !member.up)) {
    const why = data.probe.failure ? ` A read failed: ${data.probe.failure}.` : '';
    return notice('The cluster is unreachable.', `No member responds. The page keeps trying.${why}`);
  }
  const isBroken = data?.state === 'not working' && view !== 'overview';
  return isBroken && notice('The cluster is not working:', `${data.summary.replace(/.*?: /, '')}.`);
}

function message() {
  const { message } = feedback;
  return h('div.toast', { role: 'status' }, message && h('div', { class: message.isError && 'bad' },
    h('span', {}, prose(message.text)),
    button('Dismiss', () => (feedback.message = null), { class: 'small' })));
}

function dialog() {
  const { question } = feedback;
  const close = () => (feedback.question = null);
  const confirm = () => {
    close();
    question?.run();
  };
  return h('dialog', { 'aria-labelledby': 'question', oncancel: close },
    h('h2', { id: 'question' }, question?.title),
    h('p', {}, question?.text),
    h('div.buttons', {},
      button(question?.decline ?? 'Cancel', close),
      button(question?.verb ?? '', confirm, { class: 'primary' })));
}

addEventListener('hashchange', onNavigation);
addEventListener('popstate', restorePages);
addEventListener('keydown', (event) => {
  const isTyping = event.target instanceof Element && event.target.matches('input, textarea');
  const field = [...root.querySelectorAll('input')].at(-1);
  if (event.key !== '/' || event.ctrlKey || event.metaKey || isTyping || !field) return;
  event.preventDefault();
  field.focus();
});
restorePages();
takeToken();
guardClicks();
start(() => guarded(render));
