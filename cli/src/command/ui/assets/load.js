// @ts-check
// Where the data and the calls are, and the transfers to replicas that are catching up.

import { read } from './api.js';
import { h } from './dom.js';
import {
  badge, card, hrefWith, loaded, note, number, route, size, sliced, table,
} from './parts.js';

/** @import {Overview, ShardLoad, Transfer} from './api.js' */

export function load() {
  const result = read('load');
  const overview = read('overview').data;
  const bySize = route().params.order === 'size';
  const rank = (/** @type {ShardLoad} */ row) => (bySize ? row.bytes : row.calls_per_second) ?? -1;
  const order = h('a', { href: hrefWith({ order: bySize ? 'calls' : 'size' }) },
    bySize ? 'Busiest first' : 'Largest first');
  /** @param {ShardLoad[]} rows */
  const list = (rows) => table(rows, (row) => row.shard, [
    ['Shard', '', (row) => row.shard],
    ['Leader', '', (row) => row.leader ?? '–'],
    ['Calls/s', 'number', ({ calls_per_second: rate }) => (rate === null ? '–' : number(rate))],
    ['Approximate size', 'number', ({ bytes }) => (bytes === null ? '–' : size(bytes))],
  ]);
  return [
    overview && transfers(overview, result.data?.shards),
    card('Shards', order, loaded(result, ({ shards, unanswered_members: missing }) => [
      missing.length > 0
        && note(`Without ${missing.join(', ')}: no response.`, 'warn'),
      ...sliced(`load ${bySize}`, [...shards].sort((a, b) => rank(b) - rank(a)), 32, list),
    ])),
  ];
}

/** @param {Overview} overview @param {ShardLoad[]} sizes */
export function transfers({ transfers: all }, sizes = []) {
  /** @param {Transfer} transfer */
  const progress = ({ shard, phase, snapshot_bytes: sent }) => {
    const total = phase === 'snapshot' && sizes.find((row) => row.shard === shard)?.bytes;
    return total ? `${size(sent)} of about ${size(total)}` : size(sent);
  };
  return all.length > 0 && card('Transfers', null, sliced('transfers', all, 8, (rows) => (
    table(rows, ({ shard, from, to }) => `${shard} ${from} ${to}`, [
      ['Shard', '', (row) => row.shard || 'registry'],
      ['From', '', (row) => row.from],
      ['To', '', (row) => row.to],
      ['Phase', 'status', ({ phase, restarts }) => (
        restarts ? badge(`${phase}: cannot keep up`, 'warn') : badge(phase))],
      ['Snapshot', 'number', progress],
      ['Behind', 'number', (row) => size(row.behind_bytes)],
      ['Receives', 'number', (row) => `${size(row.receive_rate)}/s`],
      ['Writes', 'number', (row) => `${size(row.write_rate)}/s`],
    ]))));
}
