// @ts-check
'use strict';
// Describes a call and its subject (such as a partition or a topic) as the library would. Used for
// errors that come without a message.

const { constants } = require('./addon.js');

/** For each operation: its name, and the words that precede its subject. */
const WORDS = {
  GET: ['get', 'in'],
  PUT: ['put', 'in'],
  DELETE: ['delete', 'in'],
  CAS: ['compare-and-set', 'in'],
  BATCH: ['batch', 'in'],
  SCAN: ['scan', 'of'],
  WATCH: ['watch', 'of'],
  INFO: ['info', 'of'],
  STATUS: ['status'],
  OWNERS: ['owners'],
  SLOT_OWNERS: ['owners of a slot'],
  CLUSTER_ID: ['id of the cluster'],
  MEMBERS: ['list of members'],
  LEAVE: ['leave'],
  REQUEST: ['request', 'to route'],
  HANDLE: ['handler', 'of route'],
  RESPOND: ['response to a request'],
  TRACK: ['track', 'of key'],
  REPLICA: ['replica', 'of key'],
  METRICS: ['metrics'],
  JOIN: ['join'],
  SERVE: ['serve'],
  DRAIN: ['drain'],
  ACQUIRE: ['acquire', 'of'],
  RENEW: ['renew', 'of a lease on'],
  RELEASE: ['release', 'of a lease on'],
  CREATE: ['create', 'of semaphore'],
  DESTROY: ['destroy', 'of semaphore'],
  HOLDERS: ['read of the holders', 'of'],
  OBSERVE: ['observe', 'of election'],
  TRANSACT: ['transaction', 'on'],
  REPLICATION: ['read of the number of replicas'],
  SET_REPLICATION: ['change of the number of replicas'],
  COMMIT: ['commit', 'to topic'],
  RANGE: ['range', 'of topic'],
  TAIL: ['tail', 'of topic'],
  TOPICS: ['info', 'of topic'],
  GC: ['gc', 'of topic'],
  RETAIN: ['retain', 'of topic'],
  PROC_CREATE: ['create', 'of proc'],
  SUBSCRIBE: ['subscribe', 'to topic'],
  CLAIM: ['claim', 'from proc'],
  ACK: ['ack', 'of claim'],
  RECLAIM: ['reclaim', 'of claim'],
  GIVE_BACK: ['give-back', 'of claim'],
  PROC_INSPECT: ['inspect', 'of proc'],
  PROC_DISABLE: ['disable', 'of proc'],
  PROC_RESUME: ['resume', 'of proc'],
  PROC_DESTROY: ['destroy', 'of proc'],
  PROCS: ['list of procs', 'of topic'],
  WAIT_FOR_PROCS: ['wait', 'for proc'],
  UNSCHEDULE: ['cancel', 'in topic'],
  SCHEDULED: ['schedule', 'of topic'],
  TOPIC_DELETE: ['delete', 'of topic'],
  REPLAY: ['replay', 'of topic'],
  EXTEND: ['extend', 'of claim'],
  PROC_UPDATE: ['update', 'of proc'],
  PROC_SEEK: ['seek', 'of proc'],
  TTL: ['ttl', 'in'],
  INCREMENT: ['increment', 'in'],
  GET_MANY: ['get of many keys', 'in'],
  DELETE_RANGE: ['delete of a range', 'in'],
  PARTITIONS: ['list of partitions'],
};
const BY_OP = new Map(Object.entries(WORDS).map(([op, all]) => [constants[`RING_OP_${op}`], all]));

/** @param {number} op */
function nameOf(op) {
  return BY_OP.get(op)?.[0] ?? 'call';
}

/**
 * Describes a call and its subject, for example `put in "users"`.
 * @param {number} op
 * @param {string} [partition]
 * @param {string | Uint8Array} [key]
 * @param {import('./calls.js').More} [more]
 */
function describe(op, partition, key, more) {
  const link = BY_OP.get(op)?.[1];
  const named = more?.route || more?.procs?.[2] || more?.procs?.[1] || more?.steps?.[1];
  const subject = named || (link === 'of proc' ? key : partition || key) || more?.logs?.[0];
  if (!link || !subject) return nameOf(op);
  return `${nameOf(op)} ${link} ${JSON.stringify(String(Buffer.from(subject)).slice(0, 255))}`;
}

/** Whether a library message already names the call and its subject. @param {string} text */
function isNamed(text) {
  return /^[a-z -]+ ".*"( and others)?: /.test(text);
}

/**
 * Returns an error handler for a call that is made of other operations. It replaces the name of the
 * failed operation with the name of the call, and throws the error again.
 * @param {string} name
 * @returns {(error: any) => never}
 */
function failAs(name) {
  return (error) => {
    if (error?.outcomeUnknown !== undefined && isNamed(error.message)) {
      const message = error.message.replace(/^(list of procs|[a-z-]+)/, name);
      error.stack = error.stack?.replace(error.message, () => message);
      error.message = message;
    }
    throw error;
  };
}

exports.describe = describe;
exports.failAs = failAs;
exports.isNamed = isNamed;
exports.nameOf = nameOf;
