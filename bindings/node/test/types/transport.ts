// A transport takes sockets and other duplex streams, directly or from a promise.
import { connect, createServer } from 'node:net';
import { PassThrough, Readable } from 'node:stream';
import { open, Transport } from '../../index.js';

const transport = new Transport((path, { signal }) => connect({ path, signal }));
createServer((socket) => transport.accept(socket));
void open({ memory: true, listen: 'a', transport });
void open({ client: true, join: 'a', transport: new Transport(async () => new PassThrough()) });

// @ts-expect-error: the stream is not writable
transport.accept(new Readable());
