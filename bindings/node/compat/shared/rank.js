// @ts-check
'use strict';
// Ranks two clusters that meet, to decide which one moves into the other.
//
// One replicated key, the *fate* of a cluster, resolves the race between a first write and a move.
// The write sets the key to `data`, the move sets it to the destination, and only one of the two
// updates can succeed. A cluster whose data cannot be carried over therefore never moves after it
// has acknowledged a write.

/** @typedef {import('../../index.js').RingNode} RingNode */
/** @typedef {'data' | { to: string[], into: string }} Fate */
/**
 * @typedef {object} Rank
 * @property {string} id the cluster's id
 * @property {string} address the address of the member that reports this rank
 * @property {string[]} addresses the addresses of the cluster's live members
 * @property {'none' | 'movable' | 'fixed' | 'unknown'} data whether the cluster holds data, and
 *   whether the data can be carried over; `unknown` may turn out to be `fixed`
 * @property {boolean} hasMajority whether the cluster can admit members
 * @property {boolean} isUp whether the member has finished starting
 * @property {string[]} dissolved clusters that merged into another and left no data behind
 * @property {string[]} left clusters that the member has left on purpose
 */

const PARTITION = 'libring.meeting';
/** Milliseconds after which a cluster that does not answer counts as having no majority. */
const QUORUM_TIMEOUT = 1500;

/**
 * @param {RingNode} node
 * @returns {Promise<Fate | undefined>}
 */
async function readFate(node) {
  const found = await node.partition(PARTITION).get('fate', { timeout: QUORUM_TIMEOUT });
  return found && JSON.parse(found.value.toString());
}

/**
 * Sets the fate unless it is already set.
 * @param {RingNode} node
 * @param {Fate} fate
 * @param {import('../../index.js').CallOptions} [options]
 * @returns {Promise<Fate>} the fate that is in force
 */
async function decideFate(node, fate, options = { timeout: QUORUM_TIMEOUT }) {
  const { swapped } = await node
    .partition(PARTITION)
    .compareAndSet('fate', { absent: true }, JSON.stringify(fate), options);
  return swapped ? fate : /** @type {Fate} */ (await readFate(node));
}

/**
 * Decides which of two clusters moves. Both sides reach the same decision from the same ranks.
 * @param {Rank} ours
 * @param {Rank} theirs
 * @returns {'we move' | 'they move' | 'conflict' | 'no majority'}
 */
function judge(ours, theirs) {
  const [ourScore, theirScore] = [score(ours, theirs), score(theirs, ours)];
  const place = ourScore.findIndex((value, i) => value !== theirScore[i]);
  const weWin = place < 0 ? ours.id > theirs.id : ourScore[place] > theirScore[place];
  const [winner, loser] = weWin ? [ours, theirs] : [theirs, ours];
  if (ours.data === 'fixed' && theirs.data === 'fixed') return 'conflict';
  if (!winner.hasMajority || isPinned(loser, winner)) return 'no majority';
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

module.exports = { PARTITION, QUORUM_TIMEOUT, decideFate, judge, readFate };
