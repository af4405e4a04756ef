// @ts-check
'use strict';
// Converts the addon's packed event records to the events that a `RingNode` emits.

const addon = require('./addon.js');
const { RingError, withCause } = require('./error.js');

const constants = addon.constants;

/** @typedef {import('./record.js').Record} Record */

/**
 * Returns a member id, or undefined for 0.
 * @param {bigint} id
 * @returns {bigint | undefined}
 */
function some(id) {
  return id === 0n ? undefined : id;
}

/** The member state changes that RING_EV_STATE reports. */
const CHANGES = {
  [constants.RING_MEMBER_JOINED]: 'joined',
  [constants.RING_MEMBER_SUSPECT]: 'suspect',
  [constants.RING_MEMBER_RECOVERED]: 'recovered',
  [constants.RING_MEMBER_FAILED]: 'failed',
  [constants.RING_MEMBER_LEFT]: 'left',
  [constants.RING_MEMBER_UPDATED]: 'updated',
};

/**
 * The ranges of hash ring slots in a record, each from a start (inclusive) to an end (exclusive).
 * @param {Record} record
 * @returns {[start: number, end: number][]}
 */
function slotsOf(record) {
  const ends = new Uint32Array(Uint8Array.from(record.bytes()).buffer);
  return Array.from({ length: ends.length / 2 }, (_, place) => [
    ends[2 * place],
    ends[2 * place + 1],
  ]);
}

/**
 * Splits a record's data into an address and the text that follows it.
 * @param {Record} record
 */
function peerOf(record) {
  const data = record.bytes();
  const address = data.toString('utf8', 0, record.b) || undefined;
  return { member: some(record.aId), address, reason: data.toString('utf8', record.b) };
}

/**
 * @param {Record} record
 * @param {boolean} byUs
 */
function refusalOf(record, byUs) {
  return withCause({ ...peerOf(record), byUs }, Number(record.id));
}

/**
 * For each kind, a function that returns the event's name and payload.
 * @type {{ [kind: number]: (record: Record) => [string, unknown] }}
 */
const EVENTS = {
  [constants.RING_EV_MEMBER]: (record) => [
    record.b === 1 ? 'connect' : 'disconnect',
    { member: record.aId, address: record.text() || undefined },
  ],
  [constants.RING_EV_LEADER]: (record) => ['leader', { shard: record.a, leader: some(record.bId) }],
  [constants.RING_EV_MOVE]: (record) => ['move', { to: some(record.aId), slots: slotsOf(record) }],
  [constants.RING_EV_STEAL]: (record) => [
    'steal',
    { from: some(record.aId), slots: slotsOf(record) },
  ],
  [constants.RING_EV_LEFT]: () => ['left', undefined],
  [constants.RING_EV_STATE]: (record) => [
    'member',
    { member: record.aId, name: record.text(), change: CHANGES[record.b] },
  ],
  [constants.RING_EV_HALTED]: (record) => [
    'halt',
    withCause(new RingError(record.status, record.text()), record.b),
  ],
  [constants.RING_EV_READY]: (record) => [record.b === 1 ? 'ready' : 'notReady', undefined],
  [constants.RING_EV_RECONNECTING]: (record) => [
    'reconnecting',
    { member: record.aId, address: record.text() },
  ],
  [constants.RING_EV_UNREACHABLE]: (record) => [
    'unreachable',
    { member: some(record.aId), address: record.text() },
  ],
  [constants.RING_EV_REFUSED]: (record) => ['refused', refusalOf(record, true)],
  [constants.RING_EV_REFUSED_BY]: (record) => ['refused', refusalOf(record, false)],
  [constants.RING_EV_FAULT]: (record) => ['fault', peerOf(record)],
  [constants.RING_EV_STAYS]: (record) => ['stays', { reason: record.text() }],
  [constants.RING_EV_LEASE_LOST]: (record) => {
    const data = record.bytes();
    const name = data.toString('utf8', 0, record.b) || undefined;
    return ['leaseLost', { name, holder: data.toString('utf8', record.b), token: record.a }];
  },
  [constants.RING_EV_TOPIC_AHEAD]: (record) => [
    'topicAhead',
    { topic: record.text(), ms: record.a },
  ],
  [constants.RING_EV_PROC_DISABLED]: (record) => {
    const data = record.bytes();
    const name = data.toString('utf8', 0, record.b);
    return ['procDisabled', { name, topic: data.toString('utf8', record.b) }];
  },
  [constants.RING_EV_SCHEDULE_STALLED]: (record) => ['scheduleStalled', JSON.parse(record.text())],
  [constants.RING_EV_GATHERING]: (record) => [
    'gathering',
    { found: JSON.parse(record.text()), expect: record.b },
  ],
  [constants.RING_EV_LOST]: (record) => [
    'lost',
    { member: some(record.aId), shards: record.b, reason: record.text() },
  ],
};

/**
 * @param {Record} record
 * @returns {[name: string, event: unknown] | undefined} undefined for an unknown kind
 */
function toEvent(record) {
  return EVENTS[record.kind]?.(record);
}

exports.toEvent = toEvent;
