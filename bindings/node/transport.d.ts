/// <reference types="node" />

/** A stream of bytes in both directions: a `Duplex`, a socket, or one of `readable-stream`. */
export type TransportStream = NodeJS.ReadWriteStream;

/**
 * Makes a connection to an address. A throw or a rejection is one failed attempt, and the node
 * tries again. `signal` aborts when the node gives the attempt up: after 5 s, or when it closes.
 */
export type Connect = (
  address: string,
  options: { signal: AbortSignal },
) => TransportStream | Promise<TransportStream>;

/**
 * Carries a node's connections over streams of yours. It serves one node at a time, and owns each
 * stream that it is given: it listens for its errors, calls its `unref`, and destroys it.
 */
export class Transport {
  constructor(connect: Connect);
  /**
   * Hands an incoming connection to the node, also while `open` still waits. Returns false, and
   * destroys the stream, if no node is opening or open, or if the node cannot take it.
   */
  accept(stream: TransportStream): boolean;
}
