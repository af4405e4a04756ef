// @ts-check
'use strict';
// The adapter for Socket.IO. Its parts are in socket.io/, each above those that it uses:
//
//   adapter.js    what Socket.IO calls, for one namespace
//   recovery.js   connection state recovery, for one namespace
//   rooms.js      the rooms of one socket, and their recent changes
//   peers.js      the other servers of one namespace
//   channel.js    a server's tail of the topic, and its messages that wait for their offsets
//   roster.js     the other servers of all namespaces
//   outbox.js     a server's commits to the topic
//   codec.js      the format of records and sessions

const check = require('../lib/check.js');
const { adapterClassOf } = require('./socket.io/adapter.js');
const { Channel } = require('./socket.io/channel.js');
const { Source, isNode } = require('./source.js');

/** @typedef {import('./socket.io.js').RingAdapterOptions} Options */
/** @typedef {import('./socket.io/channel.js').Settings} Settings */

/** @type {Settings} */
const DEFAULTS = {
  streamName: 'socket.io',
  maxLen: 100_000,
  maxBytes: 256 << 20,
  sessionKeyPrefix: 'sio:session:',
  heartbeatInterval: 5000,
  heartbeatTimeout: 10_000,
};
const TOPIC_NAME = /^(\{[^{}]+\})?[\w.:-]+$/;
const TIMER_MAX = 2 ** 31 - 1;

/**
 * @param {import('./types.js').NodeSource} source
 * @param {Options} [options]
 */
function createAdapter(source, options) {
  const settings = settingsOf(options);
  const nodeSource = new Source(source);
  /** @type {import('socket.io').Server | undefined} */
  let server;
  /** @type {Channel | undefined} */
  let channel;

  // Socket.IO calls this with `new`, so it cannot be an arrow function.
  return function (/** @type {import('socket.io').Namespace} */ namespace) {
    server ??= namespace.server;
    if (namespace.server !== server)
      throw check.invalid('adapter: another server uses it; call `createAdapter` for each server');
    const RingAdapter = adapterClassOf(namespace);
    channel ??= new Channel(nodeSource, settings);
    return new RingAdapter(namespace, channel, settings);
  };
}

/** @param {Options | undefined} options @returns {Settings} */
function settingsOf(options) {
  if (isNode(options)) throw check.invalid('options: pass only one node, which also subscribes');
  const given = Object.entries(check.options(options, Object.keys(DEFAULTS)));
  const defined = given.filter(([, value]) => value !== undefined);
  const settings = { ...DEFAULTS, ...Object.fromEntries(defined) };
  const { streamName, heartbeatInterval, heartbeatTimeout } = settings;
  if (!TOPIC_NAME.test(check.name('options.streamName', streamName)))
    throw check.wrong('options.streamName', 'letters, digits, `_`, `-`, `.` and `:`', streamName);
  check.positive('options.maxLen', settings.maxLen, Number.MAX_SAFE_INTEGER);
  check.positive('options.maxBytes', settings.maxBytes, Number.MAX_SAFE_INTEGER);
  check.text('options.sessionKeyPrefix', settings.sessionKeyPrefix);
  check.positive('options.heartbeatInterval', heartbeatInterval, TIMER_MAX);
  check.positive('options.heartbeatTimeout', heartbeatTimeout, TIMER_MAX);
  if (heartbeatTimeout <= heartbeatInterval) {
    const expected = `more than the \`heartbeatInterval\` of ${heartbeatInterval} ms`;
    throw check.wrong('options.heartbeatTimeout', expected, heartbeatTimeout);
  }
  return settings;
}

exports.createAdapter = createAdapter;
