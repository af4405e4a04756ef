// @ts-check
'use strict';
// The checks of a trial's journal. Each returns its violations.

/** @typedef {import('./journal.js').Entry} Entry */

/**
 * @template {Entry['kind']} K
 * @param {Entry[]} journal
 * @param {K} kind
 */
function only(journal, kind) {
  return /** @type {(Entry & { kind: K })[]} */ (journal.filter((entry) => entry.kind === kind));
}

/**
 * @template T
 * @param {T[]} entries
 * @param {(entry: T) => string} keyOf
 */
function groups(entries, keyOf) {
  /** @type {Map<string, T[]>} */
  const all = new Map();
  for (const entry of entries) all.set(keyOf(entry), [...(all.get(keyOf(entry)) ?? []), entry]);
  return all;
}

/**
 * Whether two acknowledged additions have the same result, or one is missing from the stored value.
 * @param {number[]} results
 * @param {number} stored
 */
function hasLoss(results, stored) {
  return new Set(results).size < results.length || results.some((result) => result > stored);
}

/** Each process has its own counter, so a killed one's open calls cannot hide another's repeat. */
function counters(/** @type {Entry[]} */ journal) {
  return [...groups(journal, (entry) => entry.process)].flatMap(([name, own]) => {
    const stored = only(own, 'stored')[0]?.sum ?? 0;
    const sums = only(own, 'counted').map(({ sum }) => sum);
    if (hasLoss(sums, stored)) return [`lost: an increment of ${name}`];
    return stored > only(own, 'began').length ? [`repeated: an increment of ${name}`] : [];
  });
}

/** @param {Entry[]} journal */
function locks(journal) {
  const stored = new Map(only(journal, 'storedGuarded').map(({ lock, value }) => [lock, value]));
  return [...groups(only(journal, 'guarded'), ({ lock }) => lock)].flatMap(([lock, writes]) => {
    const values = writes.map(({ value }) => value);
    return hasLoss(values, stored.get(lock) ?? 0) ? [`lost: a write under ${lock}`] : [];
  });
}

/** A job may run again only after the process that ran it was killed. @param {Entry[]} journal */
function jobs(journal) {
  const killed = new Set(only(journal, 'killed').map((entry) => entry.process));
  const runs = groups(only(journal, 'ran'), ({ data }) => data);
  const lost = only(journal, 'added').filter(({ data }) => !runs.has(data));
  const repeated = [...runs].filter(([, all]) =>
    all.slice(1).some((run, k) => run.id !== all[k].id || !killed.has(all[k].process)),
  );
  return [
    ...lost.map(({ data }) => `lost: the job ${data}`),
    ...repeated.map(([data]) => `repeated: the job ${data}`),
  ];
}

/** @param {Entry[]} journal @returns {string[]} */
function violations(journal) {
  const stale = only(journal, 'mirrored').filter(({ written, found }) => found < written);
  return [
    ...only(journal, 'failed').map((entry) => `failed: ${entry.what}, in ${entry.process}`),
    ...only(journal, 'leaseLost').map((entry) => `lease lost: ${entry.what}, in ${entry.process}`),
    ...stale.map((entry) => `stale: the mirror of ${entry.process}`),
    ...counters(journal),
    ...locks(journal),
    ...jobs(journal),
  ];
}

exports.only = only;
exports.violations = violations;
