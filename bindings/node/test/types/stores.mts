// The stores have types in ES modules.

import { RingStore as RateStore } from '../../adapters/express-rate-limit.mjs';
import { RingStore as SessionStore } from '../../adapters/express-session.mjs';
import { RingStore as KeyvStore } from '../../adapters/keyv.mjs';

await new RateStore({ memory: true }).shutdown();
await new SessionStore({ memory: true }).close();
await new KeyvStore({ memory: true }).disconnect();
