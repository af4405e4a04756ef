import { Server } from 'socket.io';
import { open } from '../../index.js';
import { createAdapter, type RingAdapterOptions } from '../../adapters/socket.io.js';

const options: RingAdapterOptions = { streamName: 'chat', maxLen: undefined };
const io = new Server({ adapter: createAdapter(open({ memory: true }), options) });
io.adapter(createAdapter({ data: 'ring-data', shared: true }));
// @ts-expect-error: an option of the Redis client
createAdapter({ memory: true }, { readCount: 1 });
