import { Duplex, Readable, Writable } from 'node:stream';
import type { RingNode } from './node.js';
import type { Partition } from './partitions.js';
import type { Bytes, CallOptions, Headers, JsonOptions, JsonValue, MemberId } from './values.js';

/** Bytes, text, a stream or any JSON value. */
export type Body = Bytes | AsyncIterable<Uint8Array | string> | JsonValue | object | undefined;
/** The direction of a stream: caller to handler (`up`), handler to caller (`down`), or both. */
export type Ways = 'up' | 'down' | 'both';

export interface RequestOptions extends CallOptions {
  headers?: Headers | undefined;
  /** At-most-once delivery: the request is not resent when a member is lost. */
  once?: boolean | undefined;
  /**
   * Streams the response body: the caller reads it from the response while the handler writes it.
   */
  stream?: boolean | undefined;
  /** Additional streams to open with the request. */
  streams?: { [name: string]: Ways } | undefined;
  /** Accepts streams that the handler adds to the response. */
  takeStreams?: boolean | undefined;
}

/** The properties common to requests and responses. */
export interface Message extends AsyncIterable<Buffer> {
  /** The headers as strings. */
  readonly headers: { [name: string]: string };
  /** All headers in order, with their values as bytes. */
  readonly rawHeaders: [name: string, value: Buffer][];
  /** The body, unless it is streamed. */
  readonly body: Buffer;
  /** The body as a stream, whether or not it was sent as one. */
  readonly readable: Readable;
  readonly streams: { [name: string]: Duplex };
  bytes(): Promise<Buffer>;
  text(): Promise<string>;
  json(options?: JsonOptions): Promise<any>;
  json<T>(options?: JsonOptions): Promise<T>;
}

/** A promise of a response, with the streams that the request opened. */
export interface PendingResponse extends Promise<Message> {
  readonly streams: { [name: string]: Duplex };
}

/** A request as passed to its handler. */
export interface Incoming extends Message {
  readonly node: RingNode;
  readonly route: string;
  /** The key by which the request was routed, if it was sent to a key's owner. */
  readonly key: Buffer | undefined;
  /** The partition by which the request was routed, if it was sent to a partition's leader. */
  readonly partition: Partition | undefined;
  /** The node that sent the request. */
  readonly caller: MemberId;
  /** A cluster-wide unique id, identical in all attempts of the request. */
  readonly id: string;
  /** The attempt number. If it is above 1, the request may have been handled before. */
  readonly attempt: number;
  /** True if the caller expects no response. */
  readonly oneWay: boolean;
  /** Milliseconds until the caller times out. */
  readonly timeLeft: number;
  /** Aborted when the caller no longer waits for the response. */
  readonly signal: AbortSignal;
  otherPartition(name: string): Partition;
}

/** The response to a request. Data written to it forms the body. */
export interface Answer extends Writable {
  headers: { [name: string]: Bytes };
  /** Adds a stream to the response. The caller must have set `takeStreams`. */
  addStream(name: string, ways: Ways): Duplex;
  /** Responds with an error. */
  fail(error: unknown): void;
}

/** Handles a request. It responds by returning a value or by writing to `response`. */
export type Handler = (request: Incoming, response: Answer) => unknown;
/** Fields that a request must have in its JSON body or its headers. A RegExp matches strings. */
export type Pattern = { [field: string]: string | number | boolean | null | RegExp | Pattern };
