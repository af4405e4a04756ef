// @ts-check
// The Celery task in a job: its name, its arguments and the tasks that follow it.

import { h } from './dom.js';
import { count, cutBadge, download, inset, number, readable, table, textOf } from './parts.js';

/** @import {Job, Target, Task} from './api.js' */

/**
 * What a job shows in place of its payload.
 * @param {Target} target @param {Job} job @param {Task} task
 */
export function taskOf(target, { id, payload }, task, isAlone = false) {
  const { summary, call, successors } = task;
  const details = [
    task.eta !== null && `ETA ${task.eta}`,
    task.retries > 0 && `retry ${number(task.retries)}`,
    successors && `followed by ${count(successors, 'task')}`,
  ];
  const title = h('p', {}, h('strong.name', {}, task.name ?? 'unknown task'),
    h('span.mono', {}, task.id), details.map((text) => (text ? h('span', {}, text) : null)));
  if (!isAlone) {
    const parts = summary ? [summary] : [call?.args, call?.kwargs].filter((part) => !!part);
    const texts = parts.map((part) => textOf(part) + (part.is_cut ? '…' : ''));
    return [title, h('pre', {}, texts.join(' '))];
  }
  /** @param {string} text @param {boolean} isBody */
  const save = (text, isBody) => download(text, `${id}${isBody ? '.body' : '.json'}`, 'payload',
    { target, id, is_task_body: isBody });
  return [
    title,
    call && inset('Arguments', call.args),
    call && inset('Keyword arguments', call.kwargs),
    !call && summary && inset('Arguments', summary),
    !call && h('p', {}, `The body (${task.format}) is not JSON. ${summary
      ? 'These arguments are the sender’s summary.' : 'Download it to see the arguments.'}`),
    call && laterTasks(call.successors, successors ?? 0),
    h('details', {}, h('summary', {}, 'Stored message'), cutBadge(payload),
      h('pre', {}, readable(payload))),
    h('div.buttons', {}, save('Download arguments', true), save('Download message', false)),
  ];
}

/** @param {NonNullable<Task['call']>['successors']} rows @param {number} total */
function laterTasks(rows, total) {
  return total > 0 && h('section', { 'aria-label': 'Later tasks' },
    table(rows, (row) => rows.indexOf(row), [
      ['Then', 'soft', (row) => row.relation],
      ['Task', 'mono whole', (row) => row.name],
      ['Id', 'mono whole', (row) => row.id ?? '–'],
      ['Arguments', 'mono whole', (row) => [textOf(row.arguments), cutBadge(row.arguments)]],
    ]),
    total > rows.length && h('p', {},
      `The first ${rows.length} of ${number(total)}. “Download arguments” has all of them.`));
}
