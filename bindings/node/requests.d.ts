import { Duplex, Readable, Writable } from 'node:stream';
import type { RingNode } from './node.js';
import type { Partition } from './partitions.js';
import type { Bytes, CallOptions, Headers, JsonOptions, JsonValue, MemberId } from './values.js';

/** Bytes, text, a stream or any JSON value. */
export type Body = Bytes | AsyncIterable<Uint8Array | string> | JsonValue | object | undefined;
/** The direction of a stream: caller to handler (`up`), handler to caller (`down`), or both. */
export type Ways = 'up' | 'down' | 'both';

/** The delivery, the headers and the streams of a request. */
export interface RequestOptions extends CallOptions {
  /** At most 64 headers, by default with 64 KiB in total. */
  headers?: Headers | undefined;
  /**
   * At-most-once delivery: a request that may have been handled is not sent again. The call fails
   * with `RING_OUTCOME_UNKNOWN` instead.
   */
  once?: boolean | undefined;
  /**
   * Streams the response body: the caller reads it from the response while the handler writes it.
   */
  stream?: boolean | undefined;
  /**
   * Named streams to open with the request, such as `{ text: 'both' }`, 64 at most. They are
   * available at once, in `streams` of the returned promise.
   */
  streams?: { [name: string]: Ways } | undefined;
  /** Accepts the streams that the handler adds with `response.addStream`. */
  takeStreams?: boolean | undefined;
}

/** The properties common to requests and responses. `for await` reads the body in chunks. */
export interface Message extends AsyncIterable<Buffer> {
  /** The headers as strings. If a name occurs several times, the last value wins. */
  readonly headers: { [name: string]: string };
  /** All headers in order, with their values as bytes. */
  readonly rawHeaders: [name: string, value: Buffer][];
  /** The body, unless it is streamed. */
  readonly body: Buffer;
  /** The body as a stream, whether or not it was sent as one. */
  readonly readable: Readable;
  /** The named streams of the request and of its response. */
  readonly streams: { [name: string]: Duplex };
  /**
   * Reads the whole body, whether or not it is streamed. It fails with `RING_RESET` if the stream
   * breaks.
   */
  bytes(): Promise<Buffer>;
  /** Reads the whole body as UTF-8 text. */
  text(): Promise<string>;
  /** Reads the whole body, and parses it as JSON. */
  json(options?: JsonOptions): Promise<any>;
  /** Reads the whole body as JSON, and casts it to `T`. The type is not checked at run time. */
  json<T>(options?: JsonOptions): Promise<T>;
}

/** A promise of a response, with the streams that the request opened. */
export interface PendingResponse extends Promise<Message> {
  /** The streams of the option `streams`, which work before the response has arrived. */
  readonly streams: { [name: string]: Duplex };
}

/** A request as passed to its handler. */
export interface Incoming extends Message {
  /** The node that handles the request. */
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
  /** Returns a handle to any partition, as `node.partition` does. */
  otherPartition(name: string): Partition;
}

/** The response to a request. Data written to it forms the body. */
export interface Answer extends Writable {
  /** The headers of the response. Set them before the response is sent. */
  headers: { [name: string]: Bytes };
  /** Adds a stream to the response. The caller must have set `takeStreams`. */
  addStream(name: string, ways: Ways): Duplex;
  /**
   * Responds with an error: the caller's call fails with `RING_HANDLER_ERROR`. If the response was
   * already sent, this breaks its streamed body instead.
   */
  fail(error: unknown): void;
}

/**
 * Handles a request. It returns the body of the response, which may be a stream or a generator, or
 * writes to `response`. If it throws, the caller's call fails with `RING_HANDLER_ERROR`. Throw a
 * {@link HandlerError} to give the caller a code.
 */
export type Handler = (request: Incoming, response: Answer) => unknown;
/**
 * Fields that a request must have in its headers, or in a JSON body that is not streamed, such as
 * `{ cmd: 'add', type: /^user/ }`. A RegExp matches strings.
 */
export type Pattern = {
  [field: string]: string | number | bigint | boolean | null | RegExp | Pattern;
};
