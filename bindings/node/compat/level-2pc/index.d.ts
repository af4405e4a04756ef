/// <reference types="node" />

/**
 * The API of the package level-2pc. The module exports one function, `Replicator(db, options)`.
 *
 * @module libring/level-2pc
 */

import { EventEmitter } from 'node:events';
import { Duplex } from 'node:stream';
import type { OpenOptions } from '../../index.js';

/** Replicates one levelup database. */
interface Replicator extends EventEmitter<Replicator.Events> {
  /** A new stream for one incoming connection. Pipe it to and from the socket. */
  createServer(): Duplex;
  /** Ends all connections and stops dialling. Afterwards reads are local, and writes fail. */
  close(): void;
}

/** Changes `db`, a database of `level` 1 to 6, in place. */
declare const Replicator: {
  /** Makes the reads and writes of `db` replicated, and begins to dial the peers. */
  (db: Replicator.Database, options?: Replicator.Options): Replicator;
  /** The same as a call without `new`. */
  new (db: Replicator.Database, options?: Replicator.Options): Replicator;
};

declare namespace Replicator {
  /** A levelup database. */
  interface Database {
    /** Returns whether levelup has opened the database. */
    isOpen(): boolean;
  }

  /** A database that has a replicator: `db as Replicated<typeof db>`. */
  type Replicated<D> = D & {
    /** Dials one more peer. */
    addPeer(peer: PeerOptions): void;
  };

  /** The address at which to dial a peer. */
  interface PeerOptions {
    /** Default: `localhost`. */
    host?: string | undefined;
    port: number | string;
  }

  /** The address of a peer, with its host filled in. */
  interface Peer extends PeerOptions {
    host: string;
  }

  /** A duplex stream that emits `connect`. */
  interface Connection extends NodeJS.ReadWriteStream {
    /** Closes the connection at once, if the stream supports that. */
    destroy?(): unknown;
  }

  /** Times are in milliseconds. Unknown options are ignored. */
  interface Options {
    peers?: readonly PeerOptions[] | undefined;
    /** This node's address. Default: the address at which a peer first dials this node. */
    host?: string | undefined;
    port?: number | string | undefined;
    /** Makes every outgoing connection. Default: `net.connect`. */
    transport?: ((port: number, host: string) => Connection) | undefined;
    /**
     * The number of peers needed for `ready` and for a write. A write also needs a majority. By
     * default, `ready` needs all listed peers, and a write needs all connected ones.
     */
    minConsensus?: number | undefined;
    /** `fail` is emitted after every `failAfter + 1` failed attempts in a row. Default: never. */
    failAfter?: number | undefined;
    /** First delay between two attempts to dial. Default: 100. */
    initialDelay?: number | undefined;
    /** Longest delay between two attempts to dial. Default: 10,000. */
    maxDelay?: number | undefined;
    /** Options of the libring node, such as `secret`, `keys` or `timeout`. */
    ring?: OpenOptions | undefined;
    [ignored: string]: unknown;
  }

  /** Events report a peer's host and port exactly as the program listed them. */
  interface Events {
    ready: [];
    notready: [];
    connect: [host: string, port: number];
    disconnect: [host: string, port: number];
    reconnect: [host: string, port: number];
    fail: [host: string, port: number];
    /** Emitted only if there is a listener. */
    error: [error: Error];
  }
}

export = Replicator;
