// @ts-check
'use strict';
// Reads the jobs, keys, schedules and queues in the data of events.

const { constants } = require('../addon.js');
const { WORD, prefixEnd, readFields, readHeader, readRecords } = require('../fields.js');
const { readId, readNumber, readWord, textsOf } = require('../fields.js');
const { toCamel } = require('../json.js');
const { decodeReport } = require('./codec.js');

const { RING_FIELD_HEADER, RING_FIELD_KEY, RING_FIELD_JOB, RING_FIELD_STATE } = constants;
const { RING_FIELD_ERROR, RING_FIELD_SCHEDULE, RING_FIELD_JSON } = constants;
const { RING_FIELD_REF, RING_FIELD_PARENT, RING_FIELD_CHILDREN } = constants;
const { RING_FIELD_CANCELLED, RING_FIELD_PROGRESS, RING_FIELD_RESULT } = constants;
const { RING_FIELD_RUN, RING_FIELD_QUEUE, RING_FIELD_TOKEN, RING_FIELD_WAS_DELIVERED } = constants;

/** @typedef {import('./codec.js').Codec} Codec */

/** The counts in RING_FIELD_CHILDREN. */
const OUTCOMES = ['pending', 'completed', 'dead', 'cancelled', 'removed'];

/** One record of a run or a page, with its fields. */
class Item {
  attempts = 0;
  priority = 0;
  json = '';
  cancelled = false;
  wasDelivered = false;
  /** Only a taken job has a run, the index of its queue, and a token. */
  run = 0n;
  queue = 0;
  token = '';
  /** @type {string | undefined} */
  state = undefined;
  /** @type {string | undefined} */
  key = undefined;
  /** @type {string | undefined} */
  lastError = undefined;
  /** @type {number | undefined} */
  dueAt = undefined;
  /** @type {string | undefined} */
  schedule = undefined;
  /** @type {number | undefined} */
  scheduledAt = undefined;
  /** @type {{ ref?: string, parent?: string, children?: object } | undefined} */
  relations = undefined;
  /** @type {Buffer | undefined} */
  progress = undefined;
  /** @type {Buffer | undefined} */
  result = undefined;
  /** @type {import('../fields.js').Header[] | undefined} */
  #headers = undefined;

  /**
   * @param {string} id
   * @param {Buffer} payload
   */
  constructor(id, payload) {
    this.id = id;
    this.payload = payload;
  }

  get headers() {
    return this.#headers ? textsOf(this.#headers) : {};
  }

  /**
   * @param {number} kind
   * @param {Buffer} value
   */
  onField(kind, value) {
    if (kind === RING_FIELD_JOB) {
      this.attempts = readNumber(value, 0);
      this.priority = readNumber(value, 4) | 0;
      this.dueAt = readWord(value, WORD) || undefined;
      this.scheduledAt = readWord(value, 2 * WORD) || undefined;
    } else if (kind === RING_FIELD_KEY) this.key = value.toString();
    else if (kind === RING_FIELD_HEADER) (this.#headers ??= []).push(readHeader(value));
    else if (kind === RING_FIELD_STATE) this.state = value.toString();
    else if (kind === RING_FIELD_ERROR) this.lastError = value.toString();
    else if (kind === RING_FIELD_SCHEDULE) this.schedule = value.toString();
    else if (kind === RING_FIELD_JSON) this.json = value.toString();
    else if (kind === RING_FIELD_REF) (this.relations ??= {}).ref = value.toString();
    else if (kind === RING_FIELD_PARENT) (this.relations ??= {}).parent = value.toString();
    else if (kind === RING_FIELD_CHILDREN) (this.relations ??= {}).children = readCounts(value);
    else if (kind === RING_FIELD_CANCELLED) this.cancelled = true;
    else if (kind === RING_FIELD_PROGRESS) this.progress = value;
    else if (kind === RING_FIELD_RESULT) this.result = value;
    else if (kind === RING_FIELD_WAS_DELIVERED) this.wasDelivered = true;
    else if (kind === RING_FIELD_RUN) this.run = readId(value, 0);
    else if (kind === RING_FIELD_QUEUE) this.queue = readNumber(value, 0);
    else if (kind === RING_FIELD_TOKEN) this.token = value.toString();
  }
}

/** @param {Buffer} value */
function readCounts(value) {
  return Object.fromEntries(OUTCOMES.map((outcome, at) => [outcome, readNumber(value, 4 * at)]));
}

/** @param {Buffer} data a run or a page */
function readItems(data) {
  return readRecords(data, (ms, seq, payload, at, size) => {
    const item = new Item(`${ms}-${seq}`, payload);
    readFields(data, at + size, (kind, value) => item.onField(kind, value), at);
    return item;
  });
}

/**
 * The cursor of the last page is empty.
 * @param {import('../record.js').Record} record
 */
function readPage(record) {
  const data = record.bytes();
  return { cursor: data.subarray(WORD, prefixEnd(data)), items: readItems(data) };
}

/**
 * @param {Item} item
 * @param {Codec} codec
 */
function toJobInfo(item, codec) {
  const { id, state, attempts, lastError, key, priority, dueAt, schedule, scheduledAt } = item;
  const info = { id, state, attempts, lastError, key, priority, dueAt, schedule, scheduledAt };
  return {
    ...info,
    headers: item.headers,
    ...decoded(item, codec),
    ...item.relations,
    cancelled: item.cancelled,
    ...toCamel(item.json),
    ...(item.progress && { progress: decodeReport(item.progress), rawProgress: item.progress }),
    ...(item.result && { result: decodeReport(item.result), rawResult: item.result }),
  };
}

/** @param {Item} item */
function toChild({ id, state, result }) {
  return { id, outcome: state, result: decodeReport(result), rawResult: result };
}

/** @param {Item} item */
function toKeyStatus({ key, json }) {
  const status = { key, ...toCamel(json) };
  // Here null has a meaning: the key has no rate, whatever `perKey` is.
  if (JSON.parse(json).overrides.rate === null) status.overrides.rate = null;
  return status;
}

/**
 * @param {Item} item
 * @param {Codec} codec
 */
function toScheduleStatus(item, codec) {
  return { ...toCamel(item.json), key: item.key, ...decoded(item, codec) };
}

/**
 * Parses the status of one queue, a list of statuses, or null.
 * @param {import('../record.js').Record} record
 */
function readStatus(record) {
  const parsed = toCamel(record.text());
  for (const { options } of [parsed ?? []].flat()) options.attempts ??= Infinity;
  return parsed;
}

/**
 * A payload that cannot be decoded must not hide its job, or end a list.
 * @param {Item} item
 * @param {Codec} codec
 */
function decoded({ payload }, codec) {
  try {
    return { data: codec.decode(payload), payload, decodeError: undefined };
  } catch (error) {
    return { data: undefined, payload, decodeError: error };
  }
}

exports.Item = Item;
exports.readItems = readItems;
exports.readPage = readPage;
exports.readStatus = readStatus;
exports.toChild = toChild;
exports.toJobInfo = toJobInfo;
exports.toKeyStatus = toKeyStatus;
exports.toScheduleStatus = toScheduleStatus;
