// @ts-check
// Jobs: their list, and one job with its result, failures and children.

import { read } from './api.js';
import { h } from './dom.js';
import {
  absent, action, badge, count, cutBadge, date, download, headerList, hexOf, hrefWith, inset,
  loaded, notationBadge, note, number, paged, pager, pages, readable, span, table,
} from './parts.js';
import { taskOf } from './tasks.js';

/**
 * @import {FailedAttempt, Job, Outcome, Queue, Target} from './api.js'
 */

/** @type {Record<string, string>} */
const TONES = { retrying: 'warn', dead: 'bad', completed: 'good' };
/** @type {Outcome[]} */
const OUTCOMES = ['pending', 'completed', 'dead', 'cancelled', 'removed'];
const JOB_ID = /^\d{13}-\d+$/;

/** @param {string} id */
export const jobLink = (id) => h('a', { href: hrefWith({ id }) }, id);

/** @param {Target} target @param {Job[]} rows */
export function jobList(target, rows, isAlone = false) {
  const notes = new Set(rows.flatMap((row) => row.task?.note ?? []));
  return h('div', {}, h('div', {}, [...notes].map((text) => note(text, 'plain'))),
    h('ol.records', { 'aria-label': 'Jobs', class: isAlone && 'alone' },
      rows.map((row) => item(target, row, isAlone))));
}

/**
 * @param {Target} target @param {string} id The id or the ref of a job, or the id of a task.
 * @param {Queue} queue
 */
export function oneJob(target, id, { celery, options: { keep_completed_ms: kept } }) {
  const result = read('job', { target, id, unescaped: hexOf(id.trim()) });
  const isJobId = JOB_ID.test(id.trim());
  if (celery && !isJobId && result.data?.rows.length === 0) return ofTask(target, id, celery.gone);
  const none = 'The queue now has no job with this id or ref. It may have completed, '
    + (kept ? `since completed jobs are kept for at most ${span(kept)}, `
      : 'since this queue keeps no completed jobs (see `--keep-completed`), ')
    + `or been removed. ${isJobId ? celery?.gone ?? '' : 'An id looks like `1767225600000-7`.'}`;
  return paged(result, [], none, ([job]) => [
    jobList(target, [job], true),
    job.failures.length > 0 && h('section.part', { 'aria-label': 'Failures' },
      h('h3', {}, 'Latest failures'),
      h('ol.records', {}, job.failures.map(failure).reverse())),
    job.children && children(target, job.id),
  ]);
}

/**
 * One step of the search for a task, with what it has not searched.
 * @param {Target} target @param {string} id @param {string} gone
 */
function ofTask(target, id, gone) {
  const positions = pages('task_jobs', target, id);
  const result = read('task_jobs', { target, id }, { from: positions.at(-1) });
  return loaded(result, ({ rows, next, examined, opaque }) => {
    const isWhole = next === null && !positions.length;
    const none = `None of the searched jobs has this task. ${isWhole ? gone : ''}`;
    const extent = [
      `Searched ${isWhole ? 'the whole queue: ' : ''}${count(examined, 'job')}, oldest first.`,
      positions.length > 0 && 'Older jobs are on the previous pages.',
      next !== null && 'Newer jobs have not been searched.',
      opaque > 0 && `The later tasks of chains and chords were not searched in ${
        count(opaque, 'job')} whose body is not JSON.`,
      !rows.length && 'Other queues were not searched.',
    ];
    return [
      rows.length ? jobList(target, rows, rows.length === 1) : absent(result, none),
      result.isCurrent && h('p.caption', {}, extent.filter(Boolean).join(' ')),
      pager(positions, next, !result.isCurrent, 'Search further'),
    ];
  });
}

/** @param {Target} target @param {Job} job @param {boolean} isAlone */
function item(target, job, isAlone) {
  const { id, task, headers, last_error: error } = job;
  const details = [
    job.ref !== null && `ref ${job.ref}`,
    job.key !== null && `key ${job.key}`,
    job.priority !== 0 && `priority ${job.priority}`,
    job.attempts > 0 && `failed attempts ${number(job.attempts)}`,
    job.due_ms !== null && `due ${date(job.due_ms)}`,
    job.schedule !== null && `schedule ${job.schedule}`,
    job.parent !== null && ['parent ', jobLink(job.parent)],
    job.children !== null && `children: ${outcomes(job.children)}`,
  ];
  const isLastFailure = job.failures.at(-1)?.error === error;
  return h('li', { key: id },
    h('p', {}, state(job), h('span.mono', {}, jobLink(id)), h('time', {}, date(job.ms)),
      details.map((text) => text && h('span', {}, text)), actions(target, job)),
    task ? taskOf(target, job, task, isAlone) : payloadOf(target, job, isAlone),
    headerList(headers),
    (job.started_ms ?? job.ended_ms) !== null && h('p', {}, attempt(job)),
    job.progress && inset('Progress', job.progress),
    job.result && inset('Result', job.result),
    error !== null && !isLastFailure && h('pre.alarm', {}, error));
}

/** @param {Target} target @param {Job} job @param {boolean} isAlone */
function payloadOf(target, { id, payload }, isAlone) {
  const args = { target, id, is_task_body: false };
  const rest = isAlone ? h('span.buttons', {}, download('Download payload', id, 'payload', args))
    : h('a', { href: hrefWith({ id }) }, 'Show more');
  return [
    (payload.is_cut || payload.text === undefined)
      && h('p', {}, notationBadge(payload), cutBadge(payload), payload.is_cut && rest),
    h('pre', {}, readable(payload)),
  ];
}

/** @param {Job} job */
function state(job) {
  if (job.cancelled) return badge(job.state === 'running' ? 'cancelling' : 'cancelled');
  if (job.task && job.state === 'completed') return badge('acknowledged');
  if (job.task && job.state === 'running') return badge('with a worker');
  if (awaitsEta(job)) return badge('waits for its ETA');
  return isBlocked(job) ? badge('waits for children') : badge(job.state, TONES[job.state]);
}

/** @param {Job} job */
const isBlocked = (job) => job.state === 'delayed' && Boolean(job.children?.pending);

/** @param {Job} job */
const awaitsEta = ({ state, task }) => ['delayed', 'retrying'].includes(state) && task?.awaits_eta;

/** @param {Record<Outcome, number>} counts */
function outcomes(counts) {
  const present = OUTCOMES.filter((outcome) => counts[outcome] > 0);
  return present.map((outcome) => `${counts[outcome]} ${outcome}`).join(', ') || 'none';
}

/** @param {Target} target @param {Job} job */
function actions(target, job) {
  const { id, state, cancelled } = job;
  const args = { target, id };
  const [verb, label] = state === 'dead' ? ['Retry', `Retry job ${id}`]
    : ['Run now', `Run now: job ${id}`];
  const canStart = ['delayed', 'retrying', 'dead'].includes(state) && !cancelled && !isBlocked(job)
    && !awaitsEta(job);
  const wait = job.children?.pending ? 'its children' : job.task?.awaits_eta && 'its ETA';
  const question = job.task
    ? 'No worker will receive the task. One that has it already drops it within seconds, unless it '
      + 'has started by then. A task that has started runs to its end.'
    : `The job${isBlocked(job) ? ' and its unfinished children' : ''} will never complete. A `
      + 'worker that has it is notified, but work that it has begun may continue.';
  return h('span.buttons', {},
    canStart && action({
      verb, label, call: 'retry_job', args,
      done: () => `Job ${id} is ${wait ? `waiting for ${wait}` : 'due now'}.`,
    }),
    !['dead', 'completed'].includes(state) && !cancelled && action({
      verb: 'Cancel job', label: `Cancel job ${id}`, call: 'cancel_job', args, decline: 'Keep job',
      question: `${question} This cannot be undone.`,
      done: ({ task }) => `Job ${id} is cancelled. ${task ?? ''}`,
    }),
    state !== 'running' && action({
      verb: 'Remove', label: `Remove job ${id}`, call: 'remove_job', args,
      question: `The job will never start again${isBlocked(job) ? ', but its children run' : ''}. `
        + 'This cannot be undone.',
      done: () => `Job ${id} is removed.`,
    }));
}

/** Where and when an attempt ran. @param {Job | FailedAttempt} attempt */
function attempt({ worker, started_ms: started, ended_ms: ended }) {
  return [
    worker !== null && `worker ${worker}`,
    started !== null && `started ${date(started)}`,
    ended !== null && (started === null ? `ended ${date(ended)}` : `ran ${span(ended - started)}`),
  ].map((text) => text && h('span', {}, text));
}

/** @param {FailedAttempt} failed */
function failure(failed) {
  return h('li', {},
    h('p', {}, badge(`attempt ${failed.attempt}`, 'bad'),
      failed.type !== null && h('span.mono', {}, failed.type), attempt(failed)),
    h('pre.alarm', {}, failed.error),
    failed.stack !== null && !failed.error.includes(failed.stack)
      && h('pre.inset', {}, failed.stack));
}

/** @param {Target} target @param {string} id */
function children(target, id) {
  const positions = pages('children', target, id);
  const result = read('children', { target, id }, { from: positions.at(-1) });
  return h('section.part', { 'aria-label': 'Children' }, h('h3', {}, 'Children'),
    paged(result, positions, 'This job has no children.', (rows) => table(rows, (row) => row.id, [
      ['Job', 'mono', (row) => jobLink(row.id)],
      ['Outcome', 'status', (row) => badge(row.outcome, TONES[row.outcome])],
      ['Result', 'mono wide', (row) => row.result ?? '–'],
    ])));
}
