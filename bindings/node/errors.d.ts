import type { Revision } from './index.js';

// `make header` writes this list.
/** The names of the error statuses in ring.h. */
export type ErrorCode =
  | 'RING_AGAIN'
  | 'RING_CLOSED'
  | 'RING_CANCELLED'
  | 'RING_TIMEOUT'
  | 'RING_INVALID'
  | 'RING_MISUSE'
  | 'RING_NOT_LEADER'
  | 'RING_CONFLICT'
  | 'RING_OUTCOME_UNKNOWN'
  | 'RING_IO'
  | 'RING_FORKED'
  | 'RING_PANICKED'
  | 'RING_TOO_SMALL'
  | 'RING_NOT_FOUND'
  | 'RING_HALTED'
  | 'RING_INTERRUPTED'
  | 'RING_HANDLER_ERROR'
  | 'RING_NO_HANDLER'
  | 'RING_COMPACTED'
  | 'RING_RESET'
  | 'RING_UNSUPPORTED'
  | 'RING_TAKEN'
  | 'RING_FENCED'
  | 'RING_NOT_HELD'
  | 'RING_OLD_CLUSTER'
  | 'RING_LOCKED'
  | 'RING_NO_TOPIC'
  | 'RING_NO_PROC'
  | 'RING_NAME_TAKEN'
  | 'RING_DISABLED'
  | 'RING_ACKED'
  | 'RING_NO_CLAIM'
  | 'RING_COLLECTED'
  | 'RING_DENIED'
  | 'RING_BAD_BACKUP'
  | 'RING_EXISTS'
  | 'RING_DELETED'
  | 'RING_IN_USE'
  | 'RING_WRONG_KIND'
  | 'RING_NOT_INTEGER'
  | 'RING_OVERFLOW'
  | 'RING_TOO_LARGE'
  | 'RING_OUT_OF_BOUNDS'
  | 'RING_DISK_FULL'
  | 'RING_RUNNING'
  | 'RING_HAS_WORKERS'
  | 'RING_DIRECTORY_LOST';

/**
 * The error of a failed call. Branch on `code`, and check `outcomeUnknown` before you repeat a
 * write.
 */
export class RingError extends Error {
  private constructor();
  /** The name of the status in ring.h, such as `RING_TIMEOUT`. */
  readonly code: ErrorCode;
  /** True if the operation may have taken effect, or still may. If false, it never will. */
  readonly outcomeUnknown: boolean;
  /** For some failed opens, halts and calls of mirrors: the name of a `RING_CAUSE_*` in ring.h. */
  readonly causeCode?: string;
  /** RING_HANDLER_ERROR: the handler's code. */
  readonly handlerCode: number | undefined;
  /**
   * RING_HANDLER_ERROR: the `code` of the `RingError` that the handler has thrown, if any. It
   * describes the handler's call, so it is no reason to repeat the request.
   */
  readonly handlerKind?: ErrorCode;
  /**
   * RING_INTERRUPTED: the key at which to resume. Pass it as `from`, or as `to` in a reverse scan.
   */
  readonly resume: Buffer | undefined;
  /** RING_COMPACTED: changes before this revision are no longer available. */
  readonly first: Revision | undefined;
  /** RING_CONFLICT: the semaphore's actual number of permits. */
  readonly permits: number | undefined;
  /** RING_CONFLICT or a failed increment of a transaction: the partition. */
  readonly partition: string | undefined;
  /** The key in that partition, or the first key of a range. */
  readonly key: Buffer | undefined;
}

/** An error for a handler to respond with. The caller receives its code and message. */
export class HandlerError extends Error {
  /** `code` is an integer below 0xFFFFFFF0. The message is cut off after 4 KiB. */
  constructor(code: number, message: string);
  /** The caller receives this number as {@link RingError.handlerCode}. */
  readonly code: number;
}
