import type * as types from './types.js';

/** Creates a node and starts it, with or without `new`. It emits `up` once it is ready. */
declare const UpRing: {
  (options?: types.Options): types.Instance;
  new (options?: types.Options): types.Instance;
};
type UpRing = types.Instance;

declare namespace UpRing {
  type Handler = types.Handler;
  type Instance = types.Instance;
  type Key = types.Key;
  type Logger = types.Logger;
  type Options = types.Options;
  type Peer = types.Peer;
  type PeerConnection = types.PeerConnection;
  type Reply = types.Reply;
  type Request = types.Request;
  type Tracker = types.Tracker;
}

export = UpRing;
