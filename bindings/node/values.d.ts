/** A key or a value: bytes, or a string encoded as UTF-8. */
export type Bytes = string | Uint8Array | ArrayBuffer | ArrayBufferView;
/** A 64-bit member id. `JSON.stringify` writes the ids in results as strings. */
export type MemberId = bigint;
/** The sequence number of a change in a shard, starting at 1. */
export type Revision = number;

/** The deadline and the cancellation of a call. */
export interface CallOptions {
  /** Milliseconds until the call fails. Default: the node's `timeout`. */
  timeout?: number | undefined;
  /** Cancels the call, which rejects with an `AbortError`. A write may still take effect. */
  signal?: AbortSignal | undefined;
}

/** Controls how `json()` parses a value. */
export interface JsonOptions {
  /**
   * Whether integers beyond 2^53 become bigints, or are rounded to numbers. By default they become
   * bigints, unless JavaScript can have written all of them from numbers.
   */
  bigint?: boolean | undefined;
}

/** Non-enumerable methods that decode a value. */
export interface Decodable {
  /** The value as UTF-8 text. */
  text(): string;
  /** The value, parsed as JSON. */
  json(options?: JsonOptions): any;
  /** The value, parsed as JSON and cast to `T`. The type is not checked at run time. */
  json<T>(options?: JsonOptions): T;
}

/** A value that is sent or stored as JSON. */
export type JsonValue =
  | string
  | number
  | bigint
  | boolean
  | null
  | readonly JsonValue[]
  | { readonly [name: string]: unknown };

/** The headers of a request, a record or a job. An array or a map fixes their order. */
export type Headers =
  | { [name: string]: Bytes }
  | [name: string, value: Bytes][]
  | ReadonlyMap<string, Bytes>;
