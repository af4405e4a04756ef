/**
 * Limits of a node. Sizes are in bytes, times in milliseconds. The manual's page on configuration
 * gives the ranges. `cursors` and the limits listed after it apply only to members.
 */
export interface Limits {
  /** Maximum size of a value or record that this node writes. Default: 8 MiB. */
  valueBytes?: number | undefined;
  /** Maximum operations in a batch. Default: 4,096. */
  batchOps?: number | undefined;
  /** Maximum bytes in a batch, a transaction or a commit of records. Default: 12 MiB. */
  batchBytes?: number | undefined;
  /** Maximum calls in flight, and maximum leases and claims held. Default: 65,536. */
  calls?: number | undefined;
  /** Maximum bytes of keys and values in calls in flight. Default: 64 MiB. */
  callsBytes?: number | undefined;
  /** Maximum bytes in the read cache; 0 turns it off. Default: 32 MiB. */
  cacheBytes?: number | undefined;
  /** Maximum requests awaiting a response. Default: 65,536. */
  requests?: number | undefined;
  /** Maximum bytes in requests awaiting a response. Default: 64 MiB. */
  requestsBytes?: number | undefined;
  /** Maximum keys whose owner is watched with `track`. Default: 65,536. */
  tracks?: number | undefined;
  /** Maximum size of a request or response body. Default: 8 MiB. */
  bodyBytes?: number | undefined;
  /** Maximum bytes of headers in a request or a response. Default: 64 KiB. */
  headersBytes?: number | undefined;
  /** Maximum open stream ends. Default: 1,024. */
  streams?: number | undefined;
  /** Time after which an idle scan is interrupted. Default: 30,000. */
  cursorTtl?: number | undefined;
  /** Maximum open scans. Default: 1,024. */
  cursors?: number | undefined;
  /** Maximum pending reads, and maximum waiting watches. Default: 65,536. */
  reads?: number | undefined;
  /** Maximum bytes of responses queued on a connection. Default: 8 MiB. */
  responseBytes?: number | undefined;
  /** Bytes of changes kept in memory for watches, for each shard. Default: 1 MiB. */
  historyBytes?: number | undefined;
  /** How long changes are kept for watches. Default: 600,000. */
  historyTime?: number | undefined;
  /** Bytes of changes that open watches have yet to fetch, over all shards. Default: 64 MiB. */
  watchBytes?: number | undefined;
  /** Maximum requests handled at once. Default: 16,384. */
  handlers?: number | undefined;
  /** Maximum bytes in requests being handled and in their responses. Default: 64 MiB. */
  handlersBytes?: number | undefined;
  /** Maximum connected clients. Default: 1,024. */
  clients?: number | undefined;
  /** Maximum members of the cluster. Default: 255. */
  members?: number | undefined;
  /** Size of the WAL at which it is compacted. Default: 256 MiB. */
  logBytes?: number | undefined;
  /** Bytes per second sent to replicas that are being moved. Default: 16 MiB. */
  transferBytes?: number | undefined;
}
