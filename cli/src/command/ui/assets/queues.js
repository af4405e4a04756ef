// @ts-check
// Job queues, and the jobs, keys and schedules of one queue.

import { read } from './api.js';
import { h } from './dom.js';
import { jobLink, jobList, oneJob } from './jobs.js';
import {
  absent, action, badge, card, count, date, facts, href, hrefWith, loaded, number, paged, pages,
  route, search, span, table,
} from './parts.js';

/**
 * @import {JobState, Queue, Target} from './api.js'
 * @import {Child} from './dom.js'
 */

/** @type {JobState[]} */
const STATES = ['delayed', 'waiting', 'running', 'retrying', 'dead', 'completed'];

/** @param {string} word */
const capital = (word) => word[0].toUpperCase() + word.slice(1);

/** An unknown number of workers is no cause for a warning. @param {Queue} queue */
const lacksWorkers = ({ paused, workers, counts }) => (
  !paused && workers === 0 && counts.waiting + counts.retrying > 0);

/** The state of a queue, or of one of its keys. @param {Queue} queue */
function stateOf(queue, isPaused = queue.paused) {
  if (isPaused) return badge('paused', 'warn');
  return lacksWorkers(queue) ? badge('no workers', 'bad') : badge('active', 'good');
}

/** Cancelled jobs have the state `dead` too, but need no attention. @param {Queue} queue */
const failedJobs = ({ counts, cancelled }) => counts.dead - cancelled;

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
  const prefix = route().params.prefix?.trim() ?? '';
  const positions = pages('queues', prefix);
  const result = read('queues', {}, { prefix, from: positions.at(-1) });
  const none = prefix ? 'No queue has this prefix.'
    : 'There are no queues yet. Create one with `ring queue add mails hello`.';
  /** @param {Queue} row @param {string} text @param {Record<string, string>} params */
  const link = (row, text, params = {}, tone = '') => {
    const proc = ownProc(row);
    const address = href('queues', { queue: row.queue, ...(proc && { proc }), ...params });
    return h('a', { href: address, class: tone }, text);
  };
  /** @param {Queue} row @param {JobState} tab @param {number} jobs */
  const amount = (row, tab, jobs, tone = '') => (
    jobs ? link(row, number(jobs), { tab }, tone) : h('span.soft', {}, 0));
  /** @type {[string, string, (row: Queue) => Child][]} */
  const counts = STATES.map((tab) => [capital(tab), 'number', (row) => (
    tab === 'dead' ? amount(row, tab, failedJobs(row), 'alarm') : amount(row, tab, row.counts[tab])
  )]);
  if (result.data?.rows.some((row) => row.cancelled > 0)) {
    counts.push(['Cancelled', 'number', (row) => amount(row, 'dead', row.cancelled)]);
  }
  return card('Job queues', search('prefix', 'Queue prefix'),
    paged(result, positions, none, (rows) => (
      table(rows, (row) => JSON.stringify([row.queue, row.proc]), [
        ['Queue', 'mono whole', (row) => link(row, titleOf(row))],
        ['State', 'status', (row) => stateOf(row)],
        ['Workers', 'number', ({ workers }) => (workers === null ? '–' : number(workers))],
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
    args: { target: [queue.queue, queue.proc] }, toggle: { paused: !queue.paused },
    done: () => `${title} is ${queue.paused ? 'active again' : 'paused'}.`,
  });
}

/** @param {Queue} queue */
function retryDead(queue) {
  const dead = failedJobs(queue);
  return dead > 0 && action({
    verb: 'Retry dead jobs', label: `Retry dead jobs of ${titleOf(queue)}`, call: 'retry_dead',
    args: { target: [queue.queue, queue.proc] },
    question: `Up to ${count(dead, 'dead job')} will run again. Cancelled jobs stay dead.`,
    done: ({ retried }) => `Retried ${count(retried, 'job')}.`
      + (retried < dead ? ' A child stays dead while its parent is active or cancelled.' : ''),
  });
}

/** @param {Target} target */
function one(target) {
  const result = read('queue', { target });
  const queue = result.data;
  const tools = h('div.buttons', {},
    queue && retryDead(queue), queue && pause(queue),
    h('a', { href: href('queues') }, 'All queues'));
  return [
    card(h('span.name', {}, queue ? titleOf(queue) : target[0]), tools,
      queue && lacksWorkers(queue) && noWorkers(queue),
      loaded(result, (found) => (
        found ? summary(found) : absent(result, 'This queue does not exist.'))),
      queue?.celery && h('p.caption', {}, queue.celery.counts)),
    queue && contents(target, queue),
  ];
}

/** Any other program would consume the jobs without doing their work. @param {Queue} queue */
function noWorkers({ celery }) {
  const advice = celery ? [
    'Start a Celery worker: ', h('code', {}, celery.worker),
    '. If you use ', h('code', {}, 'global_keyprefix'), ', omit it from the name.',
  ] : 'Start the program that runs them.';
  return h('p.note.bad', {}, 'Jobs are waiting, and this queue has no workers. ', advice);
}

/** @param {Queue} queue */
function summary(queue) {
  const { workers, wait_ms: wait, totals, options } = queue;
  return facts([
    ['State', stateOf(queue)],
    ['Workers', workers === null ? 'unknown' : number(workers)],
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
  const counts = { ...queue.counts, dead: failedJobs(queue), schedules: queue.schedules };
  const cancelled = queue.cancelled > 0 && h('span', {}, ` + ${number(queue.cancelled)} cancelled`);
  const tabs = h('nav.tabs', { 'aria-label': 'Contents' }, names.map((name) => (
    h('a', { href: hrefWith({ tab: name, id: '' }), 'aria-current': !id && name === tab },
      capital(name), name in counts && h('span', {}, ` ${number(counts[name])}`),
      name === 'dead' && cancelled))));
  const list = () => {
    if (id) return oneJob(target, id, queue);
    if (tab === 'keys') return keys(target, queue);
    return tab === 'schedules' ? schedules(target, queue) : jobs(target, tab, queue);
  };
  const field = search('id', queue.celery ? 'Task id or job id' : 'Job id or ref');
  return h('section.card', {}, h('header', {}, tabs, field), list());
}

/** @param {Target} target @param {string} state @param {Queue} queue */
function jobs(target, state, queue) {
  const hasOrders = ['dead', 'completed'].includes(state);
  const order = hasOrders && route().params.order !== 'oldest' ? 'newest' : 'oldest';
  const subject = { target, state, newest_first: order === 'newest' };
  const positions = pages('jobs', subject);
  const result = read('jobs', subject, { from: positions.at(-1) });
  const isDropped = state === 'completed' && queue.options.keep_completed_ms === 0;
  const none = isDropped ? 'This queue keeps no completed jobs: see `--keep-completed`.'
    : `No ${state} jobs.`;
  const orders = h('nav.tabs', { 'aria-label': 'Order' }, ['newest', 'oldest'].map((name) => (
    h('a', { href: hrefWith({ order: name }), 'aria-current': name === order },
      `${capital(name)} first`))));
  return [
    hasOrders && h('header', {}, orders),
    paged(result, positions, none, (rows) => jobList(target, rows)),
  ];
}

/** @param {Target} target @param {Queue} queue */
function keys(target, queue) {
  const positions = pages('queue_keys', target);
  const result = read('queue_keys', { target }, { from: positions.at(-1) });
  const none = 'No key has unfinished jobs, limits of its own, or a pause.';
  return paged(result, positions, none, (rows) => table(rows, (row) => row.key, [
    ['Key', 'mono whole', (row) => row.key],
    ['State', 'status', (row) => stateOf(queue, row.paused)],
    ['Waiting', 'number', (row) => number(row.waiting)],
    ['Running', 'number', (row) => number(row.running)],
    ['Retrying', 'number', (row) => number(row.retrying)],
    ['Concurrency', 'number', (row) => number(row.limits.concurrency)],
    ['Rate', 'number', (row) => row.rate],
    ['Overrides', 'soft', (row) => row.overrides.join(', ') || '–'],
  ]));
}

/** @param {Target} target @param {Queue} queue */
function schedules(target, { celery }) {
  const positions = pages('schedules', target);
  const result = read('schedules', { target }, { from: positions.at(-1) });
  const none = `This queue has no schedules. ${celery
    ? 'Those of `celery beat` are not listed here.' : 'Create one with `ring queue schedule`.'}`;
  return paged(result, positions, none, (rows) => table(rows, (row) => row.name, [
    ['Schedule', 'mono whole', (row) => row.name],
    ['Rule', 'mono', (row) => row.rule],
    ['Next', '', ({ next_ms: next }) => (next === null ? '–' : date(next))],
    ['Key', 'mono whole', (row) => row.key ?? '–'],
    ['Payload', 'mono wide', (row) => row.payload],
    ['Added', 'number', (row) => number(row.added)],
    ['Skipped', 'number', (row) => number(row.skipped)],
    ['Last job', 'mono', ({ last_job: id }) => (id ? jobLink(id) : '–')],
  ]));
}
