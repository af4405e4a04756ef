/** The severity of a line of log output, from the least verbose level to the most verbose. */
export type LogLevel = 'error' | 'warn' | 'info' | 'debug' | 'trace';

/**
 * Options for opening a node. Times are in milliseconds. The defaults give a one-member cluster
 * with its data in `ring-data`.
 */
export interface Options {
  /**
   * This member's name: unique in its cluster, and one of `members` if that is given. Default:
   * `one`. A client may have any name, by default its host name and process id.
   */
  name?: string | undefined;
  /** The cluster's name. Default: `ring`. */
  cluster?: string | undefined;
  /** Opens a client, which routes calls to members but stores no data and owns no keys. */
  client?: boolean | undefined;
  /**
   * The name and address of every initial member, including this one. All of them must use the same
   * list.
   */
  members?: { [name: string]: string } | undefined;
  /** Seed addresses, for a client or for a member that joins a cluster. */
  join?: string[] | undefined;
  /** The number of initial members that bootstrap the cluster, if `members` is not set. */
  expect?: number | undefined;
  /** The address at which other nodes reach this member. */
  advertise?: string | undefined;
  /** This member's relative share of keys and shards, 0 to 65,535. Default: 1. */
  weight?: number | undefined;
  /** A name for the members that may fail together. Replicas are spread over the zones. */
  zone?: string | undefined;
  /** Application metadata about this member. */
  tags?: { [name: string]: string } | undefined;
  /** Enables failure detection by gossip (SWIM). Default: true. */
  gossip?: boolean | undefined;
  /** The listen address: `host:port` or `unix:/path`. */
  listen?: string | undefined;
  /** Replaces the node's sockets for all connections. Addresses can then be any strings. */
  transport?: import('./transport.js').Transport | undefined;
  /** The address of the Prometheus metrics endpoint: `host:port`. */
  metrics?: string | undefined;
  /** The data directory. Default: `ring-data`. */
  data?: string | undefined;
  /** Keeps the data in memory only. */
  memory?: boolean | undefined;
  /**
   * `close` first tries for this long to leave the cluster, in addition to its own `timeout`. With
   * 0, the member stays registered, as after a crash. Default: 8,000 for a member in memory, which
   * cannot return, and otherwise 0.
   */
  leaveOnClose?: number | undefined;
  /** The directory with this node's TLS keys, as created by `ring keys`. */
  keys?: string | undefined;
  /** A secret that all members and clients share, in place of `keys`: 16 to 4,096 bytes. */
  secret?: string | Uint8Array | undefined;
  /** A second secret that peers may use while the secret is rotated, or empty. Needs `secret`. */
  acceptSecret?: string | Uint8Array | undefined;
  /** Admits other machines and users without keys or a secret, and allows a weak secret. */
  insecure?: boolean | undefined;
  /**
   * Until `serve()` is called, a request that has no handler is rejected with a retryable error.
   */
  holdRequests?: boolean | undefined;
  /** With `client`: connects to only one member, which forwards messages to the other members. */
  singleConnection?: boolean | undefined;
  /** Number of shards. Default: 0, which means the cluster's number, or 16 for a new cluster. */
  shards?: number | undefined;
  /** Replicas of each shard of a new cluster. Default: 3. */
  replication?: number | undefined;
  /** Maximum number of calls in flight. Default: 65,536. */
  maxInflight?: number | undefined;
  /** Limits by name, such as `{ historyBytes: 16 << 20 }`. They override `maxInflight`. */
  limits?: import('./limits.js').Limits | undefined;
  /** The timeout of calls that do not set their own. Default: 10,000. */
  timeout?: number | undefined;
  /** The timeout of `open`. Default: none for a member, `timeout` for a client. */
  openTimeout?: number | undefined;
  /** Downtime after which a member's replicas move to other members. Default: 300,000. */
  replaceAfter?: number | undefined;
  /**
   * A follower starts an election after one to two times this long without a message from its
   * leader: 100 to 5,000. Members may differ by a factor of at most 2. Default: 500.
   */
  electionTimeout?: number | undefined;
  /** Gossip: time between two probes. Default: 1,000. */
  probeInterval?: number | undefined;
  /** Gossip: timeout of a probe. Default: three quarters of `probeInterval`. */
  probeTimeout?: number | undefined;
  /** Gossip: time between two full state exchanges. Default: 30,000. */
  syncInterval?: number | undefined;
  /**
   * Gossip: the suspicion timeout, in probe intervals, once several members confirm the suspicion.
   * Default: 5.
   */
  suspicionMin?: number | undefined;
  /**
   * Gossip: multiplier for the suspicion timeout while no other member confirms the suspicion.
   * Default: 6.
   */
  suspicionMax?: number | undefined;
  /**
   * A function that receives each line of log output, or the most verbose level to write to stderr.
   * By default, warnings and errors go to `process.emitWarning`.
   */
  log?: LogLevel | ((level: LogLevel, line: string) => void) | undefined;
  /** The most verbose level passed to a `log` function. Default: `info`. */
  logLevel?: LogLevel | undefined;
  /** Called with the members discovered so far, while the initial members wait for each other. */
  onGathering?: ((event: { found: string[]; expect: number }) => void) | undefined;
  /** Cancels opening. A joining member in memory first tries for up to 10 s to leave. */
  signal?: AbortSignal | undefined;
}

/** The options of `open`. Here `join` may also be one address or a readonly array. */
export interface OpenOptions extends Omit<Options, 'join'> {
  /** Seed addresses, for a client or for a member that joins a cluster. */
  join?: string | readonly string[] | undefined;
  /**
   * All processes and threads that open `data` with this option share one member. Each gets a
   * client, and one of them also runs the member; when that one ends, another takes over. With
   * `client`, the process never runs it, and `open` fails if no other one does. The option
   * conflicts with `memory`, `transport`, `leaveOnClose` and request handlers.
   */
  shared?: boolean | undefined;
  /**
   * A member that cannot start on its damaged files replaces itself, at most once a day, if every
   * shard commits without it. Default: the value of `shared`.
   */
  replaceIfDamaged?: boolean | undefined;
  /** `signal` and `openTimeout` have no effect once the cluster has admitted the node. */
  keepAdmitted?: boolean | undefined;
  /**
   * A cluster that this node creates starts with the data format of the previous release, so that
   * members of that release can join it. Set it on every initial member.
   */
  previousFormat?: boolean | undefined;
  /**
   * An initial member creates its cluster at once, and keeps serving it although members of
   * another cluster of the same name dial its address. Only for a program that merges clusters
   * itself, as the drop-in modules do.
   */
  startAlone?: boolean | undefined;
}
