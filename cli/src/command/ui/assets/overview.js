// @ts-check
// The overview: health, members, the hash ring, shards and charts.

import { read } from './api.js';
import { WINDOW_MS, chart, colour, ring, share } from './charts.js';
import { h } from './dom.js';
import { transfers } from './load.js';
import {
  action, badge, card, clock, count, empty, href, number, prose, size, sliced, span, table,
} from './parts.js';

/** @import {Counters, Member, Overview, Placed, Shard} from './api.js' */

export const TONES = { healthy: 'good', 'at risk': 'warn', 'not working': 'bad' };
/** The time for which a change stays highlighted. */
const RECENT_MS = 5000;
const CHANGES_MAX = 6;
/** The longest IPv4 address with a port. A longer address gets only the width that is left. */
const ADDRESS_CHARS_MAX = 21;

/** @type {Overview | undefined} */
let last;
/** @type {({at: number} & ReturnType<typeof measure>)[]} */
let samples = [];
/** The changes that the page has seen, newest first. @type {{at: number, text: string}[]} */
let changes = [];
/** When each displayed slot of the hash ring last changed its owner. @type {number[]} */
const movedAt = [];
/** Each shard's leader, and when it took over. @type {Map<number, {id: number, at: number}>} */
const leaders = new Map();

/** Records a sample for the charts, and what has changed. @param {Overview} now */
export function observe(now) {
  const [before, at] = [last, now.at_ms];
  if (before?.at_ms === at) return;
  last = now;
  samples = samples.filter((sample) => sample.at >= at - WINDOW_MS && sample.at < at);
  samples.push({ at, ...measure(before, now) });
  now.ring.forEach((owner, mark) => {
    if (before && before.ring[mark] !== owner) movedAt[mark] = at;
  });
  const news = [...(before ? memberChanges(before, now) : []), ...leaderChanges(now)];
  changes = [...news.reverse().map((text) => ({ at, text })), ...changes].slice(0, CHANGES_MAX);
}

/**
 * The rates and latencies between two samples; null where they are unknown.
 * @param {Overview | undefined} before @param {Overview} now
 */
function measure(before, now) {
  /** @param {Overview | undefined} sample @param {number} id */
  const boot = (sample, id) => sample?.members.find((member) => member.id === id)?.boot;
  // A member's counters start at zero when it restarts.
  const pairs = now.counters.flatMap((late) => {
    const early = before?.counters.find(({ member }) => member === late.member);
    return early && boot(before, late.member) === boot(now, late.member) ? [{ early, late }] : [];
  });
  /** @param {keyof Counters} name */
  const added = (name) => (
    pairs.reduce((sum, { early, late }) => sum + Math.max(0, late[name] - early[name]), 0));
  const ms = now.at_ms - (before?.at_ms ?? 0);
  const isKnown = pairs.length > 0 && ms > 0 && ms < WINDOW_MS;
  return {
    writes: isKnown ? (added('writes') * 1000) / ms : null,
    reads: isKnown ? (added('reads') * 1000) / ms : null,
    commit: isKnown && added('commits') ? added('commit_ms') / added('commits') : null,
    probe: now.probe.median_ms,
  };
}

/** @param {Overview} before @param {Overview} now */
function memberChanges(before, now) {
  const old = new Map(before.members.map((member) => [member.id, member]));
  const news = now.members.flatMap(({ id, name, up }) => {
    const was = old.get(id);
    old.delete(id);
    if (!was) return [`${name} joined`];
    return was.up === up ? [] : [up ? `${name} is back` : `${name} stopped responding`];
  });
  return [...news, ...[...old.values()].map(({ name }) => `${name} left`)];
}

/** @param {Overview} now */
function leaderChanges({ shards, members, at_ms: at }) {
  /** @type {Map<number, number>} */
  const won = new Map();
  for (const { shard, leader: id } of shards) {
    const known = leaders.get(shard);
    if (id === null || known?.id === id) continue;
    leaders.set(shard, { id, at: known ? at : 0 });
    if (known) won.set(id, (won.get(id) ?? 0) + 1);
  }
  return members.filter(({ id }) => won.has(id)).map(({ id, name }) => (
    `${name} took over ${count(won.get(id) ?? 0, 'shard')}`));
}

export function overview() {
  const { data, error } = read('overview');
  if (!data) return !error && h('p.empty.loading', {}, 'Connecting to the cluster…');
  const hasMoved = (/** @type {number} */ mark) => movedAt[mark] > data.at_ms - RECENT_MS;
  return [
    health(data),
    h('div.pictures', {},
      card('Hash ring', null, ring(data, hasMoved),
        h('p.caption', {}, `The owners of ${data.ring.length} of the 65,536 slots.`)),
      ...charts(data)),
    members(data),
    transfers(data),
    h('div.lower', {}, shards(data), card('Recent changes', null, recent())),
  ];
}

/** @param {Overview} overview */
function health({ state, summary, problems, problems_omitted: omitted, zones, queues, notes }) {
  const items = [...problems, ...(omitted ? [`and ${omitted} more: see \`ring status\``] : [])];
  return h('section.health', { class: TONES[state], 'aria-label': 'Health' },
    h('p', {}, h('strong.state', {}, state), prose(summary.slice(state.length))),
    zones && h('p', {}, prose(zones.summary)),
    queues && queues.count > 0 && jobs(queues),
    items.length > 0 && h('details', {},
      h('summary', {}, count(problems.length + omitted, 'problem')),
      h('ul', {}, items.map((text) => h('li', {}, prose(text))))),
    notes?.map((text) => h('p.remark', {}, prose(text))));
}

/** @param {NonNullable<Overview['queues']>} sums */
function jobs({ count: queues, waiting, dead, cancelled, unanswered_shards: silent }) {
  const failed = dead - cancelled;
  return h('p.jobs', {}, h('a', { href: href('queues') }, count(queues, 'queue')),
    `: ${count(waiting, 'waiting job')}, `,
    h('span', { class: failed > 0 && 'alarm' }, count(failed, 'dead job')),
    cancelled > 0 && `, ${count(cancelled, 'cancelled job')}`,
    silent.length > 0 && `, without ${count(silent.length, 'shard')} that did not respond`);
}

/** @param {Overview} overview */
function charts({ probe, counters, members: all }) {
  const times = samples.map((sample) => sample.at);
  /**
   * @param {string} title @param {number} digits @param {string} caption
   * @param {[string, 'writes' | 'reads' | 'commit' | 'probe'][]} lines
   */
  const panel = (title, digits, caption, ...lines) => {
    const series = lines.map(([, name]) => samples.map((sample) => sample[name]));
    const figures = lines.map(([label], at) => {
      const value = series[at][times.length - 1];
      const text = value === null ? 'n/a' : number(Number(value.toFixed(digits)));
      return h('p.figure', { class: at > 0 && 'second' }, h('strong', {}, text), ` ${label}`);
    });
    return card(title, null, h('div.figures', {}, figures), chart(title, times, series),
      h('p.caption', {}, caption));
  };
  const silent = all.filter((member) => member.up).length - counters.length;
  const rate = silent ? `Without ${count(silent, 'member')} that sent no counters.`
    : 'All members. Reads include the console’s own.';
  const latency = probe.failure ? 'Some of the console’s probe reads are failing.'
    : 'Mean commit; median of the console’s own reads.';
  return [
    panel('Rate', 0, rate, ['writes/s', 'writes'], ['reads/s', 'reads']),
    panel('Latency', 1, latency, ['ms commit', 'commit'], ['ms probe read', 'probe']),
  ];
}

/** @param {Member} member */
function nameOf({ id, name, up }) {
  return h('span.member', { ...colour(id), class: !up && 'down' }, name);
}

/** @param {Overview} overview */
function members({ members: all, dev, state: level }) {
  /** @param {number | null | undefined} value @param {(value: number) => string} format */
  const known = (value, format = number) => (value == null ? '–' : format(value));
  /** @param {Member} member */
  const state = ({ name, up, sickness, integrity }) => {
    if (dev?.states[name] === 'stopped') return badge('stopped');
    if (sickness) return badge(`sick: ${sickness.replace('_', ' ')}`, 'warn');
    const defects = integrity?.defects ?? [];
    const lasting = defects.find(({ defect, obstacle }) => obstacle || defect === 'diverged');
    if (lasting) return badge(`${lasting.defect} data`, 'bad');
    if (defects.length > 0) return badge('repairing', 'warn');
    return up ? badge('up', 'good') : badge('no response', 'bad');
  };
  /** @param {Member} member */
  const control = ({ name, up }) => {
    if (!up && !(dev && Object.hasOwn(dev.states, name))) {
      // Only working shards can move the member's replicas.
      return level !== 'not working' && action({
        verb: 'Remove', label: `Remove ${name}`, call: 'remove', args: { name },
        question: 'This moves the replicas of this member to the other members. '
          + 'Keep its data until it is no longer listed.',
        done: () => `${name} is being removed.`,
      });
    }
    if (!dev?.is_durable || !Object.hasOwn(dev.states, name)) return null;
    const runs = dev.states[name] === 'stopped';
    const verb = runs ? 'Start' : 'Stop';
    return action({
      verb, label: `${verb} ${name}`, call: 'member', args: { name }, toggle: { runs },
      done: () => `${name} has ${runs ? 'started' : 'stopped'}.`,
      isBusy: dev.states[name] === 'switching',
    });
  };
  const hint = dev?.is_durable ? 'Stop a member to watch a failover.'
    : dev && 'To stop and start members here, run `ring dev` without `--memory`.';
  const isLong = all.some(({ address }) => address.length > ADDRESS_CHARS_MAX);
  const tools = hint && h('p.hint', {}, prose(hint));
  return card('Members', tools, sliced('members', all, 30, (rows) => h('div.dense', {},
    table(rows, (member) => member.id, [
      ['Name', '', nameOf],
      ['State', 'status', state],
      ['Address', isLong ? 'mono wide' : 'mono',
        ({ address }) => h('span', { title: address }, address)],
      ['Zone', '', (member) => member.zone ?? '–'],
      ['Uptime', 'number', (member) => known(member.uptime_ms, span)],
      ['Leads', 'number', (member) => known(member.leads)],
      ['Replicas', 'number', (member) => known(member.holds)],
      ['Ring share', 'number', (member) => (member.up ? `${share(member).toFixed(1)} %` : '–')],
      ['Clients', 'number', (member) => known(member.clients)],
      ['Disk', 'number', (member) => known(member.disk_bytes, size)],
      ['Free', 'number', (member) => known(member.free_bytes, size)],
      ['Scrubbed', 'number', ({ integrity }) => (
        integrity?.scrubbing ? 'running'
          : known(integrity?.scrub_age_ms, (ms) => `${span(ms)} ago`))],
      ['', 'actions', control],
    ]))));
}

/** @param {Overview} overview */
function shards({ members: all, shards: reported, placement, moves, directory, at_ms: at }) {
  const statuses = new Map(reported.map((shard) => [shard.shard, shard]));
  const legend = h('p.legend', {}, ['leader', 'follower', 'moving', 'unreachable'].map((role) => (
    h('span', {}, h('span.cell', { class: role }), role))));
  /** @param {Placed[]} columns */
  const matrix = (columns) => {
    const holds = (/** @type {Member} */ { id }) => (
      columns.some(({ target, retiring }) => target.includes(id) || retiring.includes(id)));
    const head = columns.map(({ shard }) => {
      const isLed = statuses.get(shard)?.leader != null;
      return h('th', { scope: 'col', class: !isLed && 'bad', title: !isLed && 'no leader' }, shard);
    });
    const rows = all.filter(holds).map((member) => h('tr', { key: member.id, ...colour(member.id) },
      h('th', { scope: 'row' }, nameOf(member)),
      columns.map((placed) => h('td', {}, cell(member, placed, statuses.get(placed.shard), at)))));
    return h('div.scroll', {}, h('table.matrix', {},
      h('thead', {}, h('tr', {}, h('th', { scope: 'col' }, 'Shard'), head)), h('tbody', {}, rows)));
  };
  return card('Shards', legend, sliced('shards', placement, 16, matrix),
    moves.length > 0 && h('details.moves', {},
      h('summary', {}, `${count(directory?.moving ?? 0, 'move')} in progress`),
      h('ul', {}, moves.map((move) => h('li', {}, move)))));
}

/**
 * A member's replica of a shard, if it has one.
 * @param {Member} member @param {Placed} placed @param {Shard | undefined} status
 * @param {number} at
 */
function cell({ id, name, up }, { shard, target, retiring, is_moving: isMoving }, status, at) {
  if (!target.includes(id) && !retiring.includes(id)) return h('span.cell.absent');
  const lag = status?.replicas.find((replica) => replica.member === id)?.lag;
  const isLeader = status?.leader === id;
  const moves = isMoving && (retiring.includes(id) || lag !== 0);
  const role = !up ? 'unreachable' : isLeader ? 'leader' : moves ? 'moving' : 'follower';
  const isNew = isLeader && (leaders.get(shard)?.at ?? 0) > at - RECENT_MS;
  const title = `Shard ${shard} on ${name}: ${role}${lag ? `, lag ${number(lag)}` : ''}`;
  return h('span.cell', { class: isNew ? `${role} new` : role, role: 'img', title });
}

function recent() {
  if (!changes.length) return empty('No member or leader has changed since this page was opened.');
  return h('ol.changes', {}, changes.map(({ at, text }) => (
    h('li', { key: at + text }, h('time', {}, clock(at)), h('span', {}, text)))));
}
