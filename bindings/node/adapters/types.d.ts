/**
 * What the adapters for frameworks have in common.
 *
 * @module adapters
 */

import type { OpenOptions, RingNode } from '../index.js';

/**
 * The node of an adapter: a node, a promise of one, or the options of `open`. Options are opened at
 * the first call, and a member with `listen` or `metrics` once a server of the process listens.
 * Adapters with the same options share one node, which is also that of `openOnce`.
 */
export type NodeSource = RingNode | PromiseLike<RingNode> | OpenOptions;
