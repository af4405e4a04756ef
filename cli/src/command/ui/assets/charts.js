// @ts-check
// The pictures of the overview: the hash ring, and charts over time.

import { h } from './dom.js';

/** @import {Member, Overview} from './api.js' */

const SLOTS = 65_536;
const HUES = [258, 175, 68, 310, 215, 130, 355, 100];
/** The time that a chart covers. */
export const WINDOW_MS = 60_000;
/** A chart leaves a gap where two samples are further apart than this. */
const GAP_MS = 8000;

/** The CSS variable that selects a member's colour. @param {number} id */
export function colour(id) {
  return { '--hue': HUES[id - 1] ?? Math.round((id * 137.508) % 360) };
}

/** A member's share of the hash ring, in percent. @param {Member} member */
export const share = (member) => ((member.slots ?? 0) * 100) / SLOTS;

/**
 * The hash ring. The outer marks show evenly spaced slots, each in the colour of its owner. The
 * inner arcs are the members' shares.
 * @param {Overview} overview @param {(mark: number) => boolean} hasMoved
 */
export function ring({ ring: owners, members }, hasMoved) {
  const marks = owners.map((owner, at) => h('line.mark', {
    y1: -84, y2: -95, '--turn': `${at / owners.length}turn`, ...colour(owner ?? 0),
    class: owner === null ? 'none' : hasMoved(at) && 'moved',
  }));
  const owning = members.filter(share).length;
  const gap = owning > 1 ? 0.6 : 0;
  let start = 0;
  const arcs = members.map((member) => {
    const props = { '--start': -start, '--length': Math.max(0, share(member) - gap) };
    start += share(member);
    const { id } = member;
    return h('circle.arc', { key: id, r: 70, pathLength: 100, ...props, ...colour(id) });
  });
  const label = `The hash ring, divided among ${owning} of ${members.length} members`;
  return h('svg.ring', { viewBox: '-106 -106 212 212', role: 'img', 'aria-label': label },
    h('g', {}, marks), h('g', { transform: 'rotate(-90)' }, arcs),
    h('text.big', { y: 4 }, `${owning} of ${members.length}`),
    h('text', { y: 22 }, 'members own slots'));
}

/**
 * A chart of the latest minute. The first series is filled. A null value leaves a gap.
 * @param {string} label @param {number[]} times @param {(number | null)[][]} series
 */
export function chart(label, times, series) {
  const most = Math.max(1, ...series.flat().map((value) => value ?? 0));
  const power = 10 ** Math.floor(Math.log10(most));
  const top = power * ([1, 2, 4, 6, 8].find((step) => step * power >= most) ?? 10);
  const xs = times.map((time) => 100 - ((times[times.length - 1] - time) * 100) / WINDOW_MS);
  const paths = series.flatMap((values, number) => {
    /** @type {[number, number][][]} */
    const runs = [];
    values.forEach((value, at) => {
      if (value === null) return;
      if (!at || values[at - 1] === null || times[at] - times[at - 1] > GAP_MS) runs.push([]);
      runs[runs.length - 1].push([xs[at], 100 - (value * 100) / top]);
    });
    const line = runs.map((run) => `M${run.join('L')}h0`).join('');
    const area = runs.map((run) => `M${run[0][0]},100L${run.join('L')}V100z`).join('');
    if (number) return [h('path.line.second', { d: line })];
    return [h('path.area', { d: area }), h('path.line', { d: line })];
  });
  const short = new Intl.NumberFormat('en-US', { notation: 'compact' });
  const box = { viewBox: '0 0 100 100', preserveAspectRatio: 'none' };
  return h('div.chart', { role: 'img', 'aria-label': `${label}, over the latest minute` },
    h('div.y', {}, [top, top / 2, 0].map((value) => h('span', {}, short.format(value)))),
    h('svg', box, h('path.grid', { d: 'M0 0H100M0 50H100M0 100H100' }), paths),
    h('div.x', {}, ['60 s ago', '30 s', 'now'].map((text) => h('span', {}, text))));
}
