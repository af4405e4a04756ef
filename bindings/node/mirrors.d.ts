import type { Bytes, CallOptions, Decodable, Found, Item, Revision } from './index.js';
import type { RangeOptions, ScanOptions } from './index.js';

/**
 * The options of `partition.mirror`. `timeout` applies to each page of the load, and `signal`
 * cancels the load. Neither ends a mirror that is loaded.
 */
export interface MirrorOptions extends RangeOptions {
  /**
   * The mirror ends with `RING_TOO_LARGE` when its keys and values, plus 128 bytes for each key,
   * exceed this size. Default: 64 MiB.
   */
  maxBytes?: number | undefined;
  /**
   * `get`, `scan` and `size` fail with `RING_TIMEOUT` while `staleness` exceeds this many
   * milliseconds, at least 1,000. Set it for data that must not outlive its removal, such as
   * tokens that can be revoked. Default: no bound, so the mirror serves through an outage, and
   * hides only the keys that expire.
   */
  maxStaleness?: number | undefined;
}

/** Selects among the mirrored keys. Default: all of them, in ascending order. */
export type MirrorScanOptions = Omit<ScanOptions, 'local' | keyof CallOptions>;

/** The revision that `mirror.changed` waits to pass, and the limits of the wait. */
export interface MirrorChangedOptions {
  /** Waits for a revision above this one. */
  after?: Revision | undefined;
  /** Milliseconds. Default: no limit. */
  timeout?: number | undefined;
  /** Cancels the wait. No change is lost. */
  signal?: AbortSignal | undefined;
}

/**
 * Yields the keys of one state of a mirror, even if the mirror changes or ends meanwhile. That
 * state stays in memory until the iterator is exhausted, is ended as by `break`, or is garbage
 * collected.
 */
export interface MirrorScan extends IterableIterator<Item & Decodable, undefined>, Disposable {
  /** The revision of the state. */
  readonly revision: Revision;
  /** Returns all remaining items. */
  toArray(): (Item & Decodable)[];
  /** Ends the iteration and releases its state, as `break` does. */
  return(): IteratorReturnResult<undefined>;
  /** Returns this iterator, so that `for…of` continues at its position. */
  [Symbol.iterator](): MirrorScan;
}

/**
 * A copy of a key range in this process's memory, which follows the changes of its partition.
 * Created by `partition.mirror()`. Reads are synchronous, and never wait for I/O.
 *
 * A mirror is always one committed state of its range. It never shows part of a batch or of a
 * transaction, and never returns to an earlier state. It lags behind the partition, also behind
 * this program's own writes: see `refresh`. Other threads update it, so two successive gets may see
 * different states, whereas a scan sees one.
 *
 * An open mirror keeps the process alive. Once it has ended, each call except `close` fails with
 * the same `RingError`, whose `causeCode` gives the reason.
 *
 * A mirror counts as one call towards `maxInflight`. Its results inherit `text()` and `json()` from
 * a class, so spread one before a strict comparison with a plain object.
 */
export class Mirror implements Disposable, Iterable<Item & Decodable> {
  private constructor();
  /**
   * Returns a copy of a key's value, or undefined if the key does not exist. A key outside the
   * mirrored range fails with `RING_INVALID`.
   */
  get(key: Bytes): (Found & Decodable) | undefined;
  /**
   * Iterates over the present state, in the order of its keys. A range outside the mirrored one
   * fails with `RING_INVALID`.
   */
  scan(options?: MirrorScanOptions): MirrorScan;
  /** Iterates over all mirrored keys, as `scan()` does. */
  [Symbol.iterator](): MirrorScan;
  /** The number of keys. */
  readonly size: number;
  /** The revision of the present state: that of its last change, or of its load. */
  readonly revision: Revision;
  /**
   * A bound in milliseconds: the mirror has every write that was acknowledged longer ago. On a
   * healthy cluster it stays below about 5,000, or a third of `maxStaleness`, although changes
   * arrive within a round trip. It grows during an outage.
   */
  readonly staleness: number;
  /**
   * Waits until the mirror has every write that was acknowledged before this call. After a timeout,
   * the mirror still works.
   */
  refresh(options?: CallOptions): Promise<void>;
  /**
   * Waits for a state that is newer than `after`, and returns its revision. By default, `after` is
   * the last result of a call without it, or the revision of the load. A loop that reads the mirror
   * after each call therefore never misses the last change. Several such loops each pass `after`.
   */
  changed(options?: MirrorChangedOptions): Promise<Revision>;
  /**
   * Ends the mirror and releases its memory, as closing its node or garbage collection does.
   * Pending calls reject, and open scans continue. In a simulation, garbage collection ends no
   * mirror.
   */
  close(): void;
  /** Closes the mirror at the end of a `using` block. */
  [Symbol.dispose](): void;
}
