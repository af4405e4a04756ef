// @ts-check
'use strict';
// Node streams of bytes or objects, carried by the byte streams of a request.

const { Duplex, Readable, Writable, finished } = require('node:stream');
const { failure, toError } = require('./callbacks.js');

/** @typedef {'bytes' | 'objects' | null} Mode null: the stream is not readable, or not writable */
/** @typedef {{ read: Mode, write: Mode }} Kind */
/** @typedef {(error?: Error | null) => void} Done */
/** @typedef {{ objectMode?: boolean, readable?: boolean, writable?: boolean }} State */
/**
 * A stream that the program supplies. Streams of readable-stream 1 have no `destroy`.
 * @typedef {Omit<Duplex, 'destroy'> & Partial<Pick<Duplex, 'destroy'>>
 *   & { _readableState?: State, _writableState?: State }} UserStream
 */

const ignore = () => {};

/**
 * @param {unknown} value
 * @returns {Kind | undefined} undefined if the value is not a stream
 */
function kindOf(value) {
  const stream = /** @type {UserStream} */ (Object(value));
  if (typeof stream.on !== 'function') return undefined;
  const read = modeOf(stream._readableState, 'readable', stream.readable);
  const write = modeOf(stream._writableState, 'writable', stream.writable);
  return read || write ? { read, write } : undefined;
}

/**
 * @param {State | undefined} state
 * @param {'readable' | 'writable'} side
 * @param {boolean} flag used if the stream has no state object, as with an HTTP response
 * @returns {Mode}
 */
function modeOf(state, side, flag) {
  if (state ? state[side] === false : !flag) return null;
  return state?.objectMode ? 'objects' : 'bytes';
}

/**
 * A stream of the given kind that reads from and writes to `wire`.
 * @param {Duplex} wire
 * @param {Kind} kind
 * @returns {Duplex} only a `Readable` or a `Writable` if the kind has one side
 */
function wrap(wire, { read, write }) {
  /** @type {import('node:stream').DuplexOptions} */
  const options = {
    read: () => void wire.resume(),
    writev: (chunks, done) => send(wire, write, chunks, done),
    final: (done) => void wire.end(done),
    destroy(error, done) {
      wire.destroy();
      done(error);
    },
  };
  const Type = read && write ? Duplex : read ? Readable : Writable;
  const modes = { readableObjectMode: read === 'objects', writableObjectMode: write === 'objects' };
  const mode = Type === Duplex ? modes : { objectMode: (read ?? write) === 'objects' };
  const stream = /** @type {Duplex} */ (Reflect.construct(Type, [{ ...options, ...mode }]));
  // The other end can break at any time, which must not end this process.
  stream.on('error', ignore);
  finished(wire, { readable: read !== null, writable: write !== null }, (error) => {
    if (error) stream.destroy(failure('RING_RESET', 'the other end closed the stream', error));
  });
  if (read) receive(wire, read, stream);
  return stream;
}

/**
 * @param {Duplex} wire
 * @param {Mode} mode
 * @param {{ chunk: Buffer }[]} chunks
 * @param {Done} done
 */
function send(wire, mode, chunks, done) {
  let data;
  try {
    const values = chunks.map(({ chunk }) => chunk);
    if (mode === 'objects') data = values.map(toLine).join('');
    else data = values.length === 1 ? values[0] : Buffer.concat(values);
  } catch (error) {
    return done(toError(error));
  }
  wire.write(data, done);
}

/**
 * @param {unknown} value
 * @returns {string}
 */
function toLine(value) {
  const json = JSON.stringify(value);
  // The reader would take `null` for the end of the stream.
  if (json === undefined || json === 'null')
    throw failure('RING_INVALID', `an object stream carries JSON values, not ${String(value)}`);
  return `${json}\n`;
}

/**
 * @param {Duplex} wire
 * @param {Mode} mode
 * @param {Readable} stream
 */
function receive(wire, mode, stream) {
  const push = (/** @type {unknown} */ value) => stream.push(value) || wire.pause();
  wire.on('end', () => stream.push(null));
  if (mode === 'bytes') return void wire.on('data', push);
  let partial = '';
  wire.setEncoding('utf8').on('data', (/** @type {string} */ text) => {
    const lines = text.split('\n');
    let values;
    try {
      lines[0] = partial + lines[0];
      partial = lines.pop() ?? '';
      values = lines.map((line) => JSON.parse(line));
    } catch (error) {
      return void stream.destroy(toError(error));
    }
    for (const value of values) push(value);
  });
}

/**
 * Connects a stream of the program to `wire`, whose other end then acts as that stream. An error or
 * an early close on either stream destroys the other stream.
 * @param {UserStream} stream
 * @param {Kind} kind the kind of `stream`
 * @param {Duplex} wire
 */
function connect(stream, { read, write }, wire) {
  const remote = wrap(wire, { read: write, write: read });
  const own = /** @type {Duplex} */ (stream);
  finished(remote, (error) => error && abandon(stream, error));
  finished(own, { readable: read !== null, writable: write !== null }, (error) => {
    if (error) return void remote.destroy();
    if (!write || remote.readableEnded) return;
    // The program itself ended the stream's writable side. A duplex stream still delivers the data
    // that it has produced, unless the other end writes more.
    if (read) remote.on('data', () => remote.destroy()).resume();
    else remote.destroy();
  });
  if (read) own.pipe(remote);
  if (write) remote.pipe(own);
}

/**
 * Destroys a stream of the program whose other end is gone.
 * @param {UserStream} stream
 * @param {Error} error
 */
function abandon(stream, error) {
  stream.on('error', ignore);
  if (stream.destroy) {
    stream.destroy(error);
  } else {
    stream.emit('error', error);
    stream.emit('close');
  }
}

module.exports = { abandon, connect, kindOf, wrap };
