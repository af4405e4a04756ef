/** A key or a value: bytes, or a string encoded as UTF-8. */
export type Bytes = string | Uint8Array | ArrayBuffer | ArrayBufferView;
/** A 64-bit member id. `JSON.stringify` writes the ids in results as strings. */
export type MemberId = bigint;
/** The sequence number of a change in a shard, starting at 1. */
export type Revision = number;

/** Options of every call. */
export interface CallOptions {
  /** Milliseconds. Default: the node's `timeout`. */
  timeout?: number | undefined;
  /** Cancels the call. */
  signal?: AbortSignal | undefined;
}

export interface JsonOptions {
  /** Returns integers beyond 2^53 as bigints. By default they are rounded, with a warning. */
  bigint?: boolean | undefined;
}

/** Non-enumerable methods that decode a value. */
export interface Decodable {
  /** The value as UTF-8 text. */
  text(): string;
  /** The value, parsed as JSON. A type argument is not checked at run time. */
  json(options?: JsonOptions): any;
  json<T>(options?: JsonOptions): T;
}

export type JsonValue =
  string | number | boolean | null | readonly JsonValue[] | { readonly [name: string]: unknown };

export type Headers =
  | { [name: string]: Bytes }
  | [name: string, value: Bytes][]
  | ReadonlyMap<string, Bytes>;
