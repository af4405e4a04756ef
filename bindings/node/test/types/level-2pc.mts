import Replicator, { Replicator as Named } from '../../compat/level-2pc/index.mjs';

declare const db: Replicator.Database;

const replicator: Replicator = Named(db, { peers: [] });
replicator.close();
