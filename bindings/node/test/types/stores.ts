// The stores have the types that their frameworks expect.

import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Keyv, type KeyvStoreAdapter } from 'keyv';
import { RingStore as RateStore } from '../../adapters/express-rate-limit.js';
import { RingStore as SessionStore } from '../../adapters/express-session.js';
import { RingStore as KeyvStore } from '../../adapters/keyv.js';
import { open } from '../../index.js';

session({ store: new SessionStore(open(), { ttl: () => 60 }), secret: 'secret' });
rateLimit({ store: new RateStore({ data: 'ring-data', shared: true }, { prefix: 'logins' }) });
const store: KeyvStoreAdapter = new KeyvStore({ memory: true }, { maxBytes: Infinity });
new Keyv({ store });

// @ts-expect-error: a source is not a URL
new KeyvStore('redis://localhost');
// @ts-expect-error: the node is the first argument
new SessionStore(open(), { client: open() });
