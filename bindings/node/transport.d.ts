/// <reference types="node" />

/** A bidirectional byte stream: a `Duplex`, a socket, or a stream of `readable-stream`. */
export type TransportStream = NodeJS.ReadWriteStream;

/**
 * Connects to an address. A throw or a rejection counts as one failed attempt, and the node
 * retries. `signal` aborts when the node cancels the attempt: after 5 s, or when it closes.
 */
export type Connect = (
  address: string,
  options: { signal: AbortSignal },
) => TransportStream | Promise<TransportStream>;

/**
 * Carries a node's connections over streams that the application provides. It serves one node at a
 * time and owns each stream passed to it: it listens for the stream's errors, calls its `unref`,
 * and destroys it.
 */
export class Transport {
  constructor(connect: Connect);
  /**
   * Hands an incoming connection to the node, also while `open` still waits. Returns false, and
   * destroys the stream, if no node is opening or open, or if the node cannot take it.
   */
  accept(stream: TransportStream): boolean;
}
