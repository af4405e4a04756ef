// @ts-check
'use strict';
// The replicated state of a cluster that meetings use, and the ranking that decides which of two
// clusters moves into the other. docs/internals/meetings.md defines the terms.

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {{ to: string[], into: string, isFenced?: boolean }} Destination */
/** @typedef {'data' | Destination} Fate */
/**
 * @typedef {object} Rank
 * @property {string} id the cluster's id
 * @property {string} address the address of the member that reports this rank
 * @property {string[]} addresses the addresses of the cluster's live members
 * @property {'none' | 'movable' | 'fixed' | 'unknown'} data whether the cluster holds data, and
 *   whether the data can be carried over; `unknown` may turn out to be `fixed`
 * @property {boolean} hasMajority whether the cluster can admit members
 * @property {boolean} isUp whether the member has finished starting
 * @property {boolean} [isStranded] whether the member awaits former peers
 * @property {boolean} [hasCargo] whether the member has data that is not restored yet
 * @property {string[]} dissolved clusters that merged into this one and left no data behind
 * @property {string[]} left clusters that the member has left on purpose
 */

const PARTITION = 'libring.meeting';
/** Milliseconds after which a cluster that does not answer counts as having no majority. */
const QUORUM_TIMEOUT = 1500;

/** @type {(node: RingNode, key: string, timeout?: number) => Promise<any>} */
async function read(node, key, timeout) {
  const found = await node.partition(PARTITION).get(key, { timeout });
  return found && JSON.parse(found.value.toString());
}

/**
 * Sets a key unless it is already set, and returns the value that is in force.
 * @type {(node: RingNode, key: string, value: Fate, timeout: number) => Promise<any>}
 */
async function decide(node, key, value, timeout) {
  const partition = node.partition(PARTITION);
  const set = partition.compareAndSet(key, { absent: true }, JSON.stringify(value), { timeout });
  return (await set).swapped ? value : read(node, key, timeout);
}

/** @type {(node: RingNode) => Promise<Fate | undefined>} */
async function readFate(node) {
  const keys = ['fate', 'fence'];
  const [fate, fence] = await Promise.all(keys.map((key) => read(node, key, QUORUM_TIMEOUT)));
  return typeof fate === 'object' ? fate : (fence ?? fate);
}

/** @type {(node: RingNode, fate: Fate) => Promise<Fate>} */
const decideFate = (node, fate) => decide(node, 'fate', fate, QUORUM_TIMEOUT);

/** @type {(node: RingNode, timeout?: number) => Promise<Destination | undefined>} */
const readFence = (node, timeout) => read(node, 'fence', timeout);

/** @type {(node: RingNode, destination?: Destination) => Promise<Destination>} */
const raiseFence = (node, destination = { to: [], into: '' }) =>
  decide(node, 'fence', { ...destination, isFenced: true }, QUORUM_TIMEOUT);

/**
 * Decides which of two clusters moves. Both sides reach the same decision from the same ranks.
 * @param {Rank} ours
 * @param {Rank} theirs
 * @returns {'we move' | 'they move' | 'conflict' | 'no majority'}
 */
function compareRanks(ours, theirs) {
  const [ourScore, theirScore] = [score(ours, theirs), score(theirs, ours)];
  const place = ourScore.findIndex((value, i) => value !== theirScore[i]);
  const weWin = place < 0 ? ours.id > theirs.id : ourScore[place] > theirScore[place];
  const [winner, loser] = weWin ? [ours, theirs] : [theirs, ours];
  if (ours.data === 'fixed' && theirs.data === 'fixed') return 'conflict';
  if (!winner.hasMajority || isPinned(loser, winner)) return 'no majority';
  // A cluster that has moved can still admit members if a straggler alone holds its registry. Data
  // that moved into it could never be restored.
  if (winner.data === 'unknown' && loser.data === 'movable') return 'no majority';
  return weWin ? 'they move' : 'we move';
}

/**
 * @param {Rank} rank
 * @param {Rank} other
 * @returns {number[]} the criteria of the comparison, most significant first
 */
function score(rank, other) {
  const isValid = !other.dissolved.includes(rank.id);
  const flags = [isValid, isPinned(rank, other), rank.data === 'movable', rank.hasMajority];
  return [...flags.map(Number), Number(rank.isUp), rank.addresses.length];
}

/**
 * @param {Rank} rank
 * @param {Rank} other
 * @returns {boolean} whether a move of `rank` could lose data
 */
function isPinned({ id, data }, other) {
  return data === 'fixed' || (data === 'unknown' && !other.dissolved.includes(id));
}

module.exports = {
  PARTITION,
  QUORUM_TIMEOUT,
  compareRanks,
  decideFate,
  raiseFence,
  readFate,
  readFence,
};
