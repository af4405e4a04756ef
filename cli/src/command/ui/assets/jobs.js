// @ts-check
// Jobs: their list, and one job with its result, failures and children.

import { read } from './api.js';
import { h } from './dom.js';
import {
  action, badge, date, headerList, hrefWith, notationBadge, number, paged, pages, readable, size,
  span, table,
} from './parts.js';

/**
 * @import {Content, FailedAttempt, Job, Outcome, Queue, Target} from './api.js'
 */

/** @type {Record<string, string>} */
const TONES = { retrying: 'warn', dead: 'bad', completed: 'good' };
/** @type {Outcome[]} */
const OUTCOMES = ['pending', 'completed', 'dead', 'cancelled', 'removed'];

/** @param {string} id */
export const jobLink = (id) => h('a', { href: hrefWith({ id }) }, id);

/** @param {Target} target @param {Job[]} rows */
export function jobList(target, rows) {
  return h('ol.records', { 'aria-label': 'Jobs' }, rows.map((row) => item(target, row)));
}

/** @param {Target} target @param {string} id An id or a ref. @param {Queue} queue */
export function oneJob(target, id, { options: { keep_completed_ms: kept } }) {
  const none = 'The queue now has no job with this id or ref. It may have completed, '
    + (kept ? `since completed jobs are kept for at most ${span(kept)}, `
      : 'since this queue keeps no completed jobs (see `--keep-completed`), ')
    + `or been removed.${/^\d+-\d+$/.test(id) ? '' : ' An id looks like `1767225600000-7`.'}`;
  return paged(read('job', { target, id }), [], none, ([job]) => [
    jobList(target, [job]),
    job.failures.length > 0 && h('section.part', { 'aria-label': 'Failures' },
      h('h3', {}, 'Latest failures'),
      h('ol.records', {}, job.failures.map(failure).reverse())),
    job.children && children(target, job.id),
  ]);
}

/** @param {Target} target @param {Job} job */
function item(target, job) {
  const { id, payload, headers, last_error: error } = job;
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
      details.map((text) => text && h('span', {}, text)), marks(payload), actions(target, job)),
    h('pre', {}, readable(payload)),
    headerList(headers),
    (job.started_ms ?? job.ended_ms) !== null && h('p', {}, attempt(job)),
    job.progress && value('Progress', job.progress),
    job.result && value('Result', job.result),
    error !== null && !isLastFailure && h('pre.alarm', {}, error));
}

/** @param {Job} job */
function state(job) {
  if (job.cancelled) return badge(job.state === 'running' ? 'cancelling' : 'cancelled');
  return isBlocked(job) ? badge('waits for children') : badge(job.state, TONES[job.state]);
}

/** @param {Job} job */
const isBlocked = (job) => job.state === 'delayed' && Boolean(job.children?.pending);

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
  return h('span.buttons', {},
    ['delayed', 'retrying', 'dead'].includes(state) && !cancelled && !isBlocked(job) && action({
      verb, label, call: 'retry_job', args,
      done: () => `Job ${id} is ${job.children?.pending ? 'waiting for its children' : 'due now'}.`,
    }),
    !['dead', 'completed'].includes(state) && !cancelled && action({
      verb: 'Cancel job', label: `Cancel job ${id}`, call: 'cancel_job', args, decline: 'Keep job',
      question: `The job${isBlocked(job) ? ' and its unfinished children' : ''} will be stopped, `
        + 'and will never complete. This cannot be undone.',
      done: () => `Job ${id} is cancelled.`,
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

/** @param {Content} content */
function marks(content) {
  return [
    notationBadge(content),
    content.is_cut && badge(`only the start of ${size(content.bytes)} is shown`, 'warn'),
  ];
}

/** @param {string} title @param {Content} content */
function value(title, content) {
  return h('section.inset', { 'aria-label': title },
    h('p', {}, h('span', {}, title), marks(content)), h('pre', {}, readable(content)));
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
