// @ts-check
// Topics with their latest records, and procs.

import { read } from './api.js';
import { h } from './dom.js';
import {
  action, badge, card, choice, count, date, download, empty, facts, headerList, href, notationBadge,
  number, paged, pages, readable, route, search, size, span, table,
} from './parts.js';

/** @import {Proc, Replay, TopicRecord} from './api.js' */

/** The label and the tone of a dead letter. @type {Record<Replay['state'], [string, string]>} */
const REPLAYS = {
  waiting: ['not replayed', 'warn'],
  replayed: ['replayed', 'good'],
  copied: ['superseded', ''],
  passed: ['replayed or superseded', ''],
};

export function topics() {
  const { topic } = route().params;
  const prefix = route().params.prefix?.trim() ?? '';
  const positions = pages('topics', prefix);
  const result = read('topics', {}, { prefix, after: positions.at(-1) });
  const none = prefix ? 'No topic has this prefix.' : 'There are no topics yet.';
  const start = 'Select a topic, or create one with `ring topic commit orders hello`.';
  return h('div.split', {},
    card('Topics', search('prefix', 'Topic prefix'), paged(result, positions, none, (rows) => (
      h('ul.list', {}, rows.map((row) => h('li', { key: row.topic },
        choice(row.topic, 'topic', row.topic), h('span', {}, number(row.length)))))))),
    topic ? records(topic) : card('Records', null, empty(start)));
}

/** @param {string} topic */
function records(topic) {
  const positions = pages('records', topic);
  const result = read('records', { topic }, { before: positions.at(-1) });
  const { topic: info, dead_letters: dead } = result.data ?? {};
  const tools = h('div.buttons', {},
    dead ? replayButton({ topic }, count(dead, 'dead letter')) : null,
    h('a', { href: href('procs', { topic }) }, 'Show its procs'));
  return card(h('span.name', {}, topic), tools,
    info && facts([
      ['Records', number(info.length)], ['Size', size(info.bytes)], ['Last id', info.last],
      ...optional('Scheduled', info.scheduled || null), ...optional('Not replayed', dead),
    ]),
    paged(result, positions, info ? 'This topic has no records.' : 'This topic does not exist.',
      (rows) => h('ol.records', { 'aria-label': 'Records, newest first' },
        rows.map((row) => record(topic, row)))));
}

/**
 * @param {string} name
 * @param {number | null | undefined} value
 * @returns {[string, string][]}
 */
function optional(name, value) {
  return value == null ? [] : [[name, number(value)]];
}

/** @param {string} topic @param {TopicRecord} record */
function record(topic, { id, ms, body, headers, replay }) {
  const seq = Number(id.split('-')[1]);
  const title = [
    replay && badge(...REPLAYS[replay.state]), h('time', {}, date(ms)), h('span.mono', {}, id),
  ];
  if (replay?.copy) {
    return h('li', { key: id }, h('p', {}, title),
      h('p', {}, `The replay of another proc kept this letter as ${replay.copy}.`));
  }
  return h('li', { key: id },
    h('p', {}, title, h('span', {}, size(body.bytes)), notationBadge(body),
      body.is_cut && badge('only the start is shown', 'warn'),
      body.is_cut && h('span.buttons', {}, download('Download', id, 'record', { topic, seq }))),
    h('pre', {}, readable(body)),
    headerList(headers));
}

/** @param {{topic: string, proc?: string}} args @param {string} letters */
function replayButton(args, letters) {
  const { topic, proc } = args;
  const label = proc ? `Replay the dead letters of ${proc}` : `Replay ${topic}`;
  const others = proc ? ` The letters of other procs stay in ${topic}, and may get new ids.` : '';
  return action({
    verb: 'Replay', label, call: 'replay', args,
    question: `This moves ${letters} back to the source topics. `
      + `Every proc of those topics receives them as new records.${others}`,
    done: ({ moved }) => `Replayed ${count(moved, 'dead letter')}.`,
  });
}

export function procs() {
  const { topic = '', show } = route().params;
  const isWorst = show === 'behind';
  const tabs = h('nav.tabs', { 'aria-label': 'Filter' },
    h('a', { href: href('procs'), 'aria-current': !isWorst }, 'All'),
    h('a', { href: href('procs', { show: 'behind' }), 'aria-current': isWorst },
      'Disabled or behind'));
  const tools = h('div.buttons', {}, !isWorst && search('topic', 'Exact topic name'), tabs);
  return card('Procs', tools, isWorst ? worstProcs() : allProcs(topic.trim()));
}

/** @param {string} topic */
function allProcs(topic) {
  const positions = pages('procs', topic);
  const result = read('procs', {}, { topic: topic || null, after: positions.at(-1) });
  const none = topic ? 'No topic with this name has procs.'
    : 'There are no procs yet. Create one with `ring topic configure TOPIC PROC`.';
  return paged(result, positions, none, procTable);
}

function worstProcs() {
  const result = read('worst_procs');
  const { total = 0, rows = [] } = result.data ?? {};
  const more = `${rows.length} of ${number(total)}: disabled procs first, then the largest lag.`;
  return h('div', {}, paged(result, [], 'No proc is disabled or behind.', procTable),
    total > rows.length && h('p.caption', {}, more));
}

/** @param {Proc[]} rows */
function procTable(rows) {
  /** @param {string} topic */
  const link = (topic, text = topic) => (
    h('a', { href: href('topics', { topic }), title: topic }, text));
  /** @param {Proc} proc */
  const dead = ({ dead_letter: topic, dead_letters: letters, has_more_letters: hasMore }) => {
    if (topic === null) return '–';
    return link(topic, letters === null ? 'unknown' : `${number(letters)}${hasMore ? '+' : ''}`);
  };
  /** @param {Proc} proc */
  const actions = ({
    topic, name, status, dead_letter: deadTopic, dead_letters: letters, has_more_letters: hasMore,
  }) => [
    status === 'disabled' && action({
      verb: 'Resume', label: `Resume ${name}`, call: 'resume', args: { topic, proc: name },
      done: () => `${name} is active again.`,
    }),
    deadTopic && letters ? replayButton({ topic: deadTopic, proc: name },
      `${hasMore ? 'at least ' : ''}${count(letters, 'dead letter')}`) : null,
  ];
  return table(rows, (proc) => JSON.stringify([proc.topic, proc.name]), [
    ['Proc', 'mono whole', (proc) => proc.name],
    ['Topic', 'mono whole', (proc) => link(proc.topic)],
    ['State', 'status', (proc) => badge(proc.status, proc.status === 'active' ? 'good' : 'bad')],
    ['Kind', 'soft', (proc) => (proc.shared ? 'shared' : 'serial')],
    ['Lag', 'number', (proc) => number(proc.lag)],
    ['Oldest', 'number', ({ oldest_age_ms: age }) => (age === null ? '–' : span(age))],
    ['Claimed', 'number', (proc) => number(proc.pending)],
    ['Retries', 'number', (proc) => number(proc.shared ? proc.retries : proc.reclaims)],
    ['Dead letters', 'number', dead],
    ['', 'actions', actions],
  ], ({ last_error: error }) => error !== null && h('pre.alarm', {}, error));
}
