// @ts-check
'use strict';
// PipeProc's wait for procs, in which a disabled or missing proc counts as done. The native wait
// fails for those, so it is repeated without them.

const { setTimeout: sleep } = require('node:timers/promises');
const { isDeepStrictEqual } = require('node:util');
const { codeOf, isTransient, warn } = require('./errors.js');

/** The pause in milliseconds after a wait that has failed for the same procs as before. */
const PAUSE = 50;

/**
 * @param {import('../../index.js').RingNode} node
 * @param {string[]} names the stored names; none for all procs
 * @param {AbortSignal} signal
 */
async function waitForActiveProcs(node, names, signal) {
  let awaited = names;
  const skipped = new Set();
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
    const named = all.filter((proc) => isNamed(proc, names));
    for (const { name, disabled, lag } of named) {
      if (!disabled || lag === 0 || skipped.has(name)) continue;
      skipped.add(name);
      warn(`proc "${name}" is disabled and has unfinished logs: fix the cause, then call resumeProc`);
    }
    const active = named.filter((proc) => !proc.disabled);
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
