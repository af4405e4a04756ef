// @ts-check
// Job queues, and the jobs, keys and schedules of one queue.

import { read } from './api.js';
import { h } from './dom.js';
import {
  action, badge, card, date, empty, facts, href, hrefWith, loaded, number, paged, pages, route,
  search, size, span, table, textOf,
} from './parts.js';

/**
 * @import {Job, JobState, Queue} from './api.js'
 * @import {Child} from './dom.js'
 * @typedef {[queue: string, proc: string | null]} Target
 */

/** @type {JobState[]} */
const STATES = ['delayed', 'waiting', 'running', 'retrying', 'dead', 'completed'];
/** @type {Partial<Record<JobState, string>>} */
const TONES = { retrying: 'warn', dead: 'bad', completed: 'good' };

/** @param {string} word */
const capital = (word) => word[0].toUpperCase() + word.slice(1);

/** @param {boolean} isPaused */
const activity = (isPaused) => (isPaused ? badge('paused', 'warn') : badge('active', 'good'));

/** The queue's proc, unless it has the default name. @param {Queue} queue */
const ownProc = ({ queue, proc }) => (proc === `queue:${queue}` ? null : proc);

/** @param {Queue} queue */
function titleOf(queue) {
  return ownProc(queue) === null ? queue.queue : `${queue.queue} (${queue.proc})`;
}

export function queues() {
  const { queue, proc = null } = route().params;
  return queue ? one([queue, proc]) : all();
}

function all() {
  const { prefix = '' } = route().params;
  const positions = pages('queues', prefix);
  const result = read('queues', {}, { prefix, from: positions.at(-1) });
  const none = prefix ? 'No queue has this prefix.'
    : 'There are no queues yet. Create one with `ring queue add mails hello`.';
  /** @param {Queue} row @param {string} text @param {Record<string, string>} params */
  const link = (row, text, params = {}) => {
    const proc = ownProc(row);
    const address = href('queues', { queue: row.queue, ...(proc && { proc }), ...params });
    return h('a', { href: address, class: params.tab === 'dead' && 'alarm' }, text);
  };
  /** @type {[string, string, (row: Queue) => Child][]} */
  const counts = STATES.map((tab) => [capital(tab), 'number', (row) => (
    row.counts[tab] ? link(row, number(row.counts[tab]), { tab }) : h('span.soft', {}, 0))]);
  return card('Job queues', search('prefix', 'Queue prefix'),
    paged(result, positions, none, (rows) => (
      table(rows, (row) => JSON.stringify([row.queue, row.proc]), [
        ['Queue', 'mono wide', (row) => link(row, titleOf(row))],
        ['State', 'status', (row) => activity(row.paused)],
        ...counts,
        ['Longest wait', 'number', ({ wait_ms: wait }) => (wait === null ? '–' : span(wait))],
        ['', 'actions', pause],
      ]))));
}

/** @param {Queue} queue */
function pause(queue) {
  const [verb, title] = [queue.paused ? 'Resume' : 'Pause', titleOf(queue)];
  return action({
    verb, label: `${verb} ${title}`, call: 'pause_queue',
    args: { target: [queue.queue, queue.proc], paused: !queue.paused },
    done: () => `${title} is ${queue.paused ? 'active again' : 'paused'}.`,
  });
}

/** @param {Target} target */
function one(target) {
  const result = read('queue', { target });
  const queue = result.data;
  const tools = h('div.buttons', {},
    queue && pause(queue), h('a', { href: href('queues') }, 'All queues'));
  return [
    card(h('span.name', {}, queue ? titleOf(queue) : target[0]), tools,
      loaded(result, (found) => (found ? summary(found) : empty('This queue does not exist.')))),
    queue && contents(target, queue),
  ];
}

/** @param {Queue} queue */
function summary({ paused, wait_ms: wait, totals, options }) {
  return facts([
    ['State', activity(paused)],
    ['Longest wait', wait === null ? '–' : span(wait)],
    ['Completed in total', number(totals.completed)],
    ['Failed attempts', number(totals.failed)],
    ['Attempts of a job', options.attempts ?? 'unlimited'],
    ['Concurrency of a key', number(options.per_key.concurrency)],
  ]);
}

/** @param {Target} target @param {Queue} queue */
function contents(target, queue) {
  const { id = '', tab: given } = route().params;
  const names = [...STATES, 'keys', 'schedules'];
  const tab = names.includes(given) ? given : 'waiting';
  /** @type {Record<string, number>} */
  const counts = { ...queue.counts, schedules: queue.schedules };
  const tabs = h('nav.tabs', { 'aria-label': 'Contents' }, names.map((name) => (
    h('a', { href: hrefWith({ tab: name, id: '' }), 'aria-current': !id && name === tab },
      capital(name), name in counts && h('span', {}, ` ${number(counts[name])}`)))));
  const list = () => {
    if (id) return found(target, id);
    if (tab === 'keys') return keys(target);
    return tab === 'schedules' ? schedules(target) : jobs(target, tab, queue);
  };
  return h('section.card', {}, h('header', {}, tabs, search('id', 'Job id')), list());
}

/** @param {Target} target @param {string} state @param {Queue} queue */
function jobs(target, state, queue) {
  const positions = pages('jobs', target, state);
  const result = read('jobs', { target, state }, { from: positions.at(-1) });
  const isDropped = state === 'completed' && queue.options.keep_completed_ms === 0;
  const none = isDropped ? 'This queue keeps no completed jobs: see `--keep-completed`.'
    : `No ${state} jobs${result.data?.next ? ' on this page' : ''}.`;
  return paged(result, positions, none, (rows) => jobList(target, rows));
}

/** @param {Target} target @param {string} id */
function found(target, id) {
  const none = 'This queue has no job with this id. An id looks like `1767225600000-7`.';
  return paged(read('job', { target, id }), [], none, (rows) => jobList(target, rows));
}

/** @param {Target} target @param {Job[]} rows */
function jobList(target, rows) {
  return h('ol.records', { 'aria-label': 'Jobs' }, rows.map((row) => job(target, row)));
}

/** @param {Target} target @param {Job} job */
function job(target, { id, ms, state, payload, headers, last_error: error, ...rest }) {
  const details = [
    rest.key !== null && `key ${rest.key}`,
    rest.priority !== 0 && `priority ${rest.priority}`,
    rest.attempts > 0 && `failed attempts ${number(rest.attempts)}`,
    rest.due_ms !== null && `due ${date(rest.due_ms)}`,
    rest.schedule !== null && `schedule ${rest.schedule}`,
  ];
  const args = { target, id };
  return h('li', { key: id },
    h('p', {}, badge(state, TONES[state]), h('span.mono', {}, id), h('time', {}, date(ms)),
      details.map((text) => text && h('span', {}, text)),
      payload.hex !== undefined && badge('hex'),
      payload.is_cut && badge(`only the start of ${size(payload.bytes)} is shown`, 'warn'),
      h('span.buttons', {},
        ['delayed', 'retrying', 'dead'].includes(state) && action({
          verb: 'Retry', label: `Retry job ${id}`, call: 'retry_job', args,
          done: () => `Job ${id} is due now.`,
        }),
        state !== 'running' && action({
          verb: 'Remove', label: `Remove job ${id}`, call: 'remove_job', args,
          question: 'The job will never start again. This cannot be undone.',
          done: () => `Job ${id} is removed.`,
        }))),
    h('pre', {}, textOf(payload)),
    error !== null && h('pre.alarm', {}, error),
    headers.length > 0 && h('ul.headers', { 'aria-label': 'Headers' },
      headers.map(([name, value]) => h('li', {}, h('span', {}, name), ' ', value))));
}

/** @param {Target} target */
function keys(target) {
  const positions = pages('queue_keys', target);
  const result = read('queue_keys', { target }, { from: positions.at(-1) });
  const none = 'No key has unfinished jobs, limits of its own, or a pause.';
  return paged(result, positions, none, (rows) => table(rows, (row) => row.key, [
    ['Key', 'mono wide', (row) => row.key],
    ['State', 'status', (row) => activity(row.paused)],
    ['Waiting', 'number', (row) => number(row.waiting)],
    ['Running', 'number', (row) => number(row.running)],
    ['Retrying', 'number', (row) => number(row.retrying)],
    ['Concurrency', 'number', (row) => number(row.limits.concurrency)],
    ['Rate', 'number', (row) => row.rate],
    ['Overrides', 'soft', (row) => row.overrides.join(', ') || '–'],
  ]));
}

/** @param {Target} target */
function schedules(target) {
  const positions = pages('schedules', target);
  const result = read('schedules', { target }, { from: positions.at(-1) });
  const none = 'This queue has no schedules. Create one with `ring queue schedule`.';
  return paged(result, positions, none, (rows) => table(rows, (row) => row.name, [
    ['Schedule', 'mono wide', (row) => row.name],
    ['Rule', 'mono', (row) => row.rule],
    ['Next', '', ({ next_ms: next }) => (next === null ? '–' : date(next))],
    ['Key', 'mono wide', (row) => row.key ?? '–'],
    ['Payload', 'mono wide', (row) => row.payload],
    ['Added', 'number', (row) => number(row.added)],
    ['Skipped', 'number', (row) => number(row.skipped)],
    ['Last job', 'mono', ({ last_job: id }) => (id ? h('a', { href: hrefWith({ id }) }, id) : '–')],
  ]));
}
