import type { RingError } from './errors.js';
import type { MemberId } from './values.js';

export interface Member {
  id: MemberId;
  name: string;
  address: string;
  weight: number;
  zone: string | null;
  standing: 'Active' | 'Leaving' | 'Lost';
  state: 'alive' | 'suspect' | 'failed' | 'left' | null;
  tags: { [name: string]: string };
  connected: boolean;
}

export interface ConnectedClient {
  id: MemberId;
  client: true;
}

export interface MemberStatus {
  member: MemberId;
  name: string;
  boot: bigint;
  /** Milliseconds since the member started. */
  uptime: number;
  connected: MemberId[];
  clients: number;
  logBytes: number;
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

/** The events of a node, by name. */
export interface Events {
  connect: [{ member: MemberId; address: string | undefined }];
  disconnect: [{ member: MemberId; address: string | undefined }];
  reconnecting: [{ member: MemberId; address: string }];
  unreachable: [{ member: MemberId | undefined; address: string }];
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
  fault: [{ member: MemberId | undefined; address: string | undefined; reason: string }];
  member: [
    {
      member: MemberId;
      name: string;
      change: 'joined' | 'suspect' | 'recovered' | 'failed' | 'left' | 'updated';
    },
  ];
  leader: [{ shard: number; leader: MemberId | undefined }];
  move: [{ to: MemberId | undefined; slots: Slots }];
  steal: [{ from: MemberId | undefined; slots: Slots }];
  ready: [];
  notReady: [];
  gathering: [{ found: string[]; expect: number }];
  lost: [{ member: MemberId | undefined; shards: number; reason: string }];
  leaseLost: [{ name: string | undefined; holder: string; token: number }];
  topicAhead: [{ topic: string; ms: number }];
  procDisabled: [{ name: string; topic: string }];
  scheduleStalled: [{ queue: string; name: string; problem: string }];
  stays: [{ reason: string }];
  left: [];
  halt: [RingError];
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
