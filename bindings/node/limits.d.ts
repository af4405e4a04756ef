/**
 * Limits of a node. Sizes are in bytes, times in milliseconds. The manual's page on configuration
 * has the ranges. Those from `cursors` on have an effect only on members.
 */
export interface Limits {
  /** Longest value or record that this node writes. Default: 8 MiB. */
  valueBytes?: number | undefined;
  /** Most operations in a batch. Default: 4,096. */
  batchOps?: number | undefined;
  /** Most bytes in a batch, a transaction or a commit of records. Default: 12 MiB. */
  batchBytes?: number | undefined;
  /** Most calls under way, and most leases and claims held. Default: 65,536. */
  calls?: number | undefined;
  /** Most bytes of keys and values in calls under way. Default: 64 MiB. */
  callsBytes?: number | undefined;
  /** Most requests that wait for a response. Default: 65,536. */
  requests?: number | undefined;
  /** Most bytes in requests that wait for a response. Default: 64 MiB. */
  requestsBytes?: number | undefined;
  /** Most tracked keys. Default: 65,536. */
  tracks?: number | undefined;
  /** Longest body of a request or a response. Default: 8 MiB. */
  bodyBytes?: number | undefined;
  /** Most bytes of headers in a request or a response. Default: 64 KiB. */
  headersBytes?: number | undefined;
  /** Most open ends of streams. Default: 1,024. */
  streams?: number | undefined;
  /** Time after which an idle scan is interrupted. Default: 30,000. */
  cursorTtl?: number | undefined;
  /** Most open scans. Default: 1,024. */
  cursors?: number | undefined;
  /** Most pending reads, and most waiting watches. Default: 65,536. */
  reads?: number | undefined;
  /** Most bytes of responses queued on a connection. Default: 8 MiB. */
  responseBytes?: number | undefined;
  /** Bytes of changes kept in memory for watches, for each shard. Default: 1 MiB. */
  historyBytes?: number | undefined;
  /** How long changes are kept for watches. Default: 600,000. */
  historyTime?: number | undefined;
  /** Bytes of changes that open watches have yet to fetch, over all shards. Default: 64 MiB. */
  watchBytes?: number | undefined;
  /** Most requests handled at once. Default: 16,384. */
  handlers?: number | undefined;
  /** Most bytes in requests being handled and in their responses. Default: 64 MiB. */
  handlersBytes?: number | undefined;
  /** Most connected clients. Default: 1,024. */
  clients?: number | undefined;
  /** Most members of the cluster. Default: 255. */
  members?: number | undefined;
  /** Size of the WAL at which it is compacted. Default: 256 MiB. */
  logBytes?: number | undefined;
  /** Bytes per second sent to replicas that move. Default: 16 MiB. */
  transferBytes?: number | undefined;
}
