// @ts-check
'use strict';
// Loads the compiled addon.

const path = require('node:path');
const { REBUILD, findBinaries } = require('./binaries.js');

/**
 * A completion queue of the addon.
 * @typedef {{ readonly queue: unique symbol }} Handle
 */
/** @typedef {number | [status: number, text: string]} Outcome */
/** @typedef {{ readonly mirror: unique symbol }} MirrorHandle */
/** @typedef {{ readonly iteration: unique symbol }} IterationHandle */
/** @typedef {[status: number, text: string, cause: number]} Failure */
/**
 * The functions of src/simulation.c.
 * @typedef {object} Simulation
 * @property {(seeds: number, seed: number, start: number, limit: number, command: string,
 *   causes: string) => Outcome} open
 * @property {() => [status: number, seed: number, report: string]} next
 * @property {() => void} end
 * @property {() => void} free
 * @property {(count: number, numbers: Float64Array, texts: string[], members: string[],
 *   join: string[], tags: string[], limits: Float64Array) => Outcome} cluster
 * @property {(name: string) => Outcome} host
 * @property {(zone: string, host: string) => Outcome} zone
 * @property {(host: string) => Outcome} enter
 * @property {(until: number) => Outcome} run
 * @property {(kind: number, host: string, others: string, time: number) => Outcome} fault
 * @property {() => [host: string, life: number, isRunning: number, resumes: number] |
 *   undefined} changed
 * @property {(text: string) => Outcome} note
 * @property {(text: string) => Outcome} fail
 * @property {() => number} random
 * @property {(host: string) => number} wall
 * @property {(host: string, probability: number) => Outcome} loseResponses
 * @property {(text: string) => Outcome} explainLimit
 * @property {() => bigint} digest
 * @property {(callback: (kind: number, number: number, ...line: any[]) => void) => void} messages
 * @property {(queue: Handle) => number} pending
 */
/**
 * The exports of src/addon.c. Each function is documented in the C source.
 * @typedef {object} Addon
 * @property {(onMessage: (kind: number, number: number, ...line: any[]) => void,
 *   resource: object) => [slate: ArrayBuffer, records: ArrayBuffer, asked: number]} start
 * @property {(change: number) => number} hold
 * @property {(number: number, numbers: Float64Array, texts: string[],
 *   members: string[], join: string[], tags: string[], limits: Float64Array,
 *   hasTransport?: boolean) => Handle | [status: number, text: string]} openNode
 * @property {(queue: Handle) => void} cancelOpen
 * @property {(queue: Handle) => number} withdraw
 * @property {(queue: Handle, timeout: number) => number} closeNode
 * @property {(queue: Handle) => void} freeNode
 * @property {(queue: Handle | undefined, number: number) => Handle | undefined} openQueue
 * @property {(queue: Handle) => void} freeQueue
 * @property {(queue: Handle, bodies: Buffer[]) => number} drain
 * @property {(queue: Handle, ...args: unknown[]) =>
 *   number | [status: number, text: string, isNamed?: number]} submit
 * @property {(queue: Handle, key: string | Uint8Array | undefined, bodies: Buffer[]) => number} ask
 * @property {(queue: Handle, partition: string, key: string | Uint8Array, bodies: Buffer[]) =>
 *   boolean} cached
 * @property {(queue: Handle, partition: string, keys: (string | Uint8Array)[]) =>
 *   Buffer | undefined} cachedMany
 * @property {(queue: Handle, id: bigint) => number} cancel
 * @property {(queue: Handle, holder: string) => number} leaseLeft
 * @property {(queue: Handle, run: bigint, json: string, isResult: boolean) => Outcome} report
 * @property {(queue: Handle, run: bigint) => boolean} isHeld
 * @property {(queue: Handle, isReadiness: boolean) => [number, string] | undefined} health
 * @property {(queue: Handle) => void} attachLoop
 * @property {(queue: Handle) => boolean} isHost
 * @property {(queue: Handle) => boolean} isClusterReplaced
 * @property {(queue: Handle) => number} format
 * @property {(queue: Handle, id: bigint, chunk: Uint8Array, fin: boolean) => number} write
 * @property {(queue: Handle, id: bigint, bytes: number) => number} credit
 * @property {(queue: Handle, id: bigint, ways: number) => number} reset
 * @property {(queue: Handle, node: Handle | undefined, kind: number, flags: number,
 *   replication: number, shards: number, texts: (string | undefined)[]) =>
 *   number | [status: number, text: string]} startJob
 * @property {(queue: Handle, id: number) => void} cancelJob
 * @property {(queue: Handle, id: number) => number} connected
 * @property {(queue: Handle, id: number, reason: string) => void} connectFailed
 * @property {(queue: Handle, from: string) => number} accept
 * @property {(queue: Handle) => MirrorHandle | Failure} mirrorNew
 * @property {(mirror: MirrorHandle) => void} mirrorClose
 * @property {(mirror: MirrorHandle, key: string | Uint8Array, bodies: Buffer[]) =>
 *   boolean | Failure} mirrorGet
 * @property {(mirror: MirrorHandle) => number | Failure} mirrorSize
 * @property {(mirror: MirrorHandle) => number | Failure} mirrorRevision
 * @property {(mirror: MirrorHandle) => number | Failure} mirrorStaleness
 * @property {(mirror: MirrorHandle, from: string | Uint8Array, to: string | Uint8Array,
 *   flags: number, limit: number) => IterationHandle | Failure} mirrorScan
 * @property {(iteration: IterationHandle) => Buffer | undefined | Failure} mirrorNext
 * @property {(iteration: IterationHandle) => void} mirrorEndScan
 * @property {(key: string | Uint8Array) => number} slot
 * @property {(status: number) => string} statusName
 * @property {{ readonly [name: string]: number }} constants
 * @property {[name: string, unit: number, lowest: number, highest: number][]} limits
 * @property {[name: string, link: string][]} operations by their codes
 * @property {Simulation} simulation
 * @property {number} abi
 * @property {string} version
 */

/** @returns {Addon} */
function load() {
  // jest and hot reloaders evaluate this package again, but `require` would return the cached
  // addon. Use `dlopen` instead, which makes an instance with its own state.
  const instance = { exports: /** @type {Addon} */ ({}) };
  process.dlopen(instance, path.join(findBinaries(), 'libring.node'));
  const addon = instance.exports;
  if (addon.abi !== addon.constants.RING_ABI) {
    throw new Error(
      `libring: the addon was built for ABI ${addon.constants.RING_ABI}, but the C library ` +
        `has ${addon.abi}: to build it again, ${REBUILD}`,
    );
  }
  return addon;
}

module.exports = load();
