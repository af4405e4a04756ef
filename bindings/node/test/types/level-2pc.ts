import net = require('node:net');
import Replicator = require('../../compat/level-2pc/index.js');

declare const db: { isOpen(): boolean; put(key: string, value: string): Promise<void> };

const options: Replicator.Options = {
  peers: [{ host: 'localhost', port: 3001 }],
  minConsensus: 1,
  transport: (port, host) => net.connect(port, host),
  ring: { secret: 'a secret', timeout: 5000 },
  strategy: 'fibonacci',
};
const replicator: Replicator = Replicator(db, options);
new Replicator(db).close();

net.createServer((socket) => socket.pipe(replicator.createServer()).pipe(socket));
replicator.on('connect', (host, port) => host.length + port);
replicator.on('error', (error) => error.message);
(db as Replicator.Replicated<typeof db>).addPeer({ host: 'localhost', port: 3002 });

// @ts-expect-error: a peer needs a port
Replicator(db, { peers: [{ host: 'localhost' }] });
// @ts-expect-error: `notready` has no argument
replicator.on('notready', (reason: string) => reason);
