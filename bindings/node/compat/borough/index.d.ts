import type * as types from './types.js';

/** Creates a node, with or without `new`. */
declare const Borough: {
  (options?: types.Options): types.Instance;
  new (options?: types.Options): types.Instance;
};
type Borough = types.Instance;

declare namespace Borough {
  type Info = types.Info;
  type Instance = types.Instance;
  type Iterator = types.Iterator;
  type Options = types.Options;
  type Partition = types.Partition;
  type Reply = types.Reply;
  type Request = types.Request;
}

export = Borough;
