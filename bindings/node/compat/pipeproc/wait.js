// @ts-check
'use strict';
// PipeProc's wait for procs, in which a disabled or missing proc counts as done. The native wait
// fails for those, so it is repeated without them.

const { setTimeout: sleep } = require('node:timers/promises');
const { isDeepStrictEqual } = require('node:util');
const { codeOf, isTransient } = require('./errors.js');

/** The pause in milliseconds after a wait that has failed for the same procs as before. */
const PAUSE = 50;

/**
 * @param {import('../../index.js').RingNode} node
 * @param {string[]} names the stored names; none for all procs
 * @param {AbortSignal} signal
 */
async function waitForActiveProcs(node, names, signal) {
  let awaited = names;
  for (;;) {
    try {
      return await node.waitForProcs(awaited, { signal });
    } catch (error) {
      if (!['RING_DISABLED', 'RING_NO_PROC'].includes(codeOf(error))) throw error;
    }
    const all = await node.procs({ signal }).catch((error) => {
      if (!isTransient(error)) throw error;
    });
    if (!all) continue;
    const active = all.filter((proc) => !proc.disabled && isNamed(proc, names));
    if (active.length === 0) return;
    const before = awaited;
    awaited = active.map((proc) => proc.name);
    // The name of an active proc can also stand for a disabled one, `NAME__TOPIC`.
    if (!isDeepStrictEqual(awaited, before)) continue;
    if (active.every((proc) => proc.lag === 0)) return;
    await sleep(PAUSE, undefined, { signal });
  }
}

/**
 * @param {import('../../index.js').ProcInfo} proc
 * @param {string[]} names
 */
function isNamed({ name, topic }, names) {
  if (names.length === 0) return name !== `replay:${topic}`;
  return names.some((given) => name === given || name === `${given}__${topic}`);
}

exports.waitForActiveProcs = waitForActiveProcs;
