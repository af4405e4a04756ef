import type { Namespace } from 'socket.io';
import type { NodeSource } from './types.js';

/** The options of {@link createAdapter}. Give all servers the same ones. */
export interface RingAdapterOptions {
  /** The topic for messages, and the partition for sessions. Default: `socket.io`. */
  streamName?: string | undefined;
  /** The number of records that the topic retains. Default: 100,000. */
  maxLen?: number | undefined;
  /** The number of bytes that the topic retains. Default: 256 MiB. */
  maxBytes?: number | undefined;
  /** The prefix of the keys of sessions. Default: `sio:session:`. */
  sessionKeyPrefix?: string | undefined;
  /** The milliseconds between two heartbeats of a server. Default: 5,000. */
  heartbeatInterval?: number | undefined;
  /** The milliseconds without a message after which a server counts as down. Default: 10,000. */
  heartbeatTimeout?: number | undefined;
}

/**
 * Returns the adapter for one Socket.IO server, for `io.adapter` or the option `adapter`.
 * `io.close()` ends it, and closes a node that it has opened from options.
 *
 * @throws TypeError if the source or an option is invalid.
 */
export function createAdapter(
  source: NodeSource,
  options?: RingAdapterOptions,
): (namespace: Namespace) => Namespace['adapter'];
