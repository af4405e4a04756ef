import type { RingError } from './errors.js';
import type { MemberId } from './values.js';

/** A registered member, as this node sees it. */
export interface Member {
  id: MemberId;
  name: string;
  /** The address at which other nodes dial the member. */
  address: string;
  /** The member's relative share of keys and shards. */
  weight: number;
  zone: string | null;
  /** The member's status in the registry. */
  standing: 'Active' | 'Leaving' | 'Lost';
  /** The failure detector's view of the member, if it has one. */
  state: 'alive' | 'suspect' | 'failed' | 'left' | null;
  /** The application's metadata about the member. */
  tags: { [name: string]: string };
  /** Whether this node is connected to the member. */
  connected: boolean;
}

/** A client that is connected to this member, from `node.members({ clients: true })`. */
export interface ConnectedClient {
  id: MemberId;
  client: true;
}

/** The status that a member reports about itself. */
export interface MemberStatus {
  member: MemberId;
  name: string;
  /** A counter of the member's starts. */
  boot: bigint;
  /** Milliseconds since the member started. */
  uptime: number;
  /** The other members that it is connected to. */
  connected: MemberId[];
  /** The number of clients that are connected to it. */
  clients: number;
  /** The size of its WAL. */
  logBytes: number;
  /** The status of each of its replicas. `last`, `commit` and `applied` are Raft log indexes. */
  groups: {
    group: number;
    replica: bigint;
    term: number;
    role: 'Follower' | 'PreCandidate' | 'Candidate' | 'Leader';
    leader: MemberId | undefined;
    last: number;
    commit: number;
    applied: number;
  }[];
  /** Its view of the other registered members. */
  members: { id: MemberId; state: string }[];
  tags: [name: string, value: string][];
  /** The reason why the member's last request to leave was refused. */
  stays: unknown;
}

/**
 * Ranges of slots (the 65,536 parts of the hash ring), each from a start (inclusive) to an end
 * (exclusive).
 */
export type Slots = [start: number, end: number][];

/** The events of a node, by name, with the arguments of their listeners. */
export interface Events {
  /** A connection to a member was established. */
  connect: [{ member: MemberId; address: string | undefined }];
  /** A connection to a member was lost. */
  disconnect: [{ member: MemberId; address: string | undefined }];
  /** The first attempt to reconnect has begun. */
  reconnecting: [{ member: MemberId; address: string }];
  /** An address does not respond. It is emitted once per outage, while dialling continues. */
  unreachable: [{ member: MemberId | undefined; address: string }];
  /** This node (`byUs`) or the peer refused a connection. */
  refused: [
    {
      member: MemberId | undefined;
      address: string | undefined;
      reason: string;
      byUs: boolean;
      /** The name of a `RING_CAUSE_*` in ring.h, if one applies. */
      causeCode?: string;
    },
  ];
  /** A peer's invalid message was dropped. */
  fault: [{ member: MemberId | undefined; address: string | undefined; reason: string }];
  /** A member has joined or left, or its state or its metadata has changed. */
  member: [
    {
      member: MemberId;
      name: string;
      change: 'joined' | 'suspect' | 'recovered' | 'failed' | 'left' | 'updated';
    },
  ];
  /** A shard on this member has a new leader, or none. */
  leader: [{ shard: number; leader: MemberId | undefined }];
  /** Slots moved away from this member. */
  move: [{ to: MemberId | undefined; slots: Slots }];
  /** Slots moved to this member. */
  steal: [{ from: MemberId | undefined; slots: Slots }];
  /** A majority of the members is connected. */
  ready: [];
  /** A majority of the members is no longer connected. */
  notReady: [];
  /** Peer discovery has progressed. */
  gathering: [{ found: string[]; expect: number }];
  /** A disk has lost acknowledged writes. */
  lost: [{ member: MemberId | undefined; shards: number; reason: string }];
  /**
   * This node has lost a lease, or is about to: stop the work. Without a name, its ephemeral keys
   * have expired.
   */
  leaseLost: [{ name: string | undefined; holder: string; token: number }];
  /** A topic's record ids are `ms` ahead of the leader's clock, a minute or more. */
  topicAhead: [{ topic: string; ms: number }];
  /** A processor, a subscription or `available` found a disabled proc. */
  procDisabled: [{ name: string; topic: string }];
  /**
   * This member cannot compute a schedule's next occurrence, or finds the schedule ahead of its
   * clock. It retries each minute.
   */
  scheduleStalled: [{ queue: string; name: string; problem: string }];
  /** This member's request to leave or register was refused. */
  stays: [{ reason: string }];
  /** This member has left, and holds no replicas. */
  left: [];
  /** This node has halted, because it cannot uphold a guarantee. */
  halt: [RingError];
  /** This node has closed. */
  close: [];
}

/** The reason why a node is not ready, or not live. */
export type Unready =
  | 'starting'
  | 'no_majority'
  | 'no_leader'
  | 'catching_up'
  | 'quarantined'
  | 'left'
  | 'stopping'
  | 'halted'
  | 'stalled';

/** The result of a health check. `message` is a sentence for an operator. */
export type Health =
  | { ok: true; reason?: undefined; message?: undefined }
  | { ok: false; reason: Unready; message: string };

/** The health of a whole cluster. The texts are for people, and may change between releases. */
export interface Verdict {
  /** `at risk`: all data can be read and written, but there are problems. */
  level: 'healthy' | 'at risk' | 'not working';
  /** One sentence with the level, the members that respond, and the worst problem. */
  summary: string;
  /** Each problem with its remedy, the worst first. */
  problems: string[];
  /** Advice that does not affect the level, such as an upgrade that is not finalized. */
  notes: string[];
}
